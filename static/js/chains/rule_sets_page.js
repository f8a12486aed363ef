// Starts the upload, fetch or rollout of a rule set, and goes to its job.

import { find, make, stateChip } from "../dom.js";
import { call, failureWords } from "../rest.js";

async function start(button, path, body) {
  button.disabled = true;
  try {
    const job = await call("POST", `/api/v1/chains/${path}`, body);
    location.assign(`/jobs/${job.id}/`);
  } catch (error) {
    find("#failure").replaceChildren(make("p", { class: "notice", "data-level": "error" }, stateChip("error", "not started"), make("span", null, failureWords(error))));
    find("#failure").scrollIntoView({ block: "nearest" });
  } finally {
    button.disabled = false;
  }
}

for (const button of document.querySelectorAll("[data-start]")) button.addEventListener("click", () => start(button, button.dataset.start));
for (const form of document.querySelectorAll("[data-upload]")) {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    start(form.querySelector("button"), "rule-set-versions/", new FormData(form));
  });
}
