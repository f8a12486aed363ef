// The pages of rule sets and block lists: uploads, fetches or selects a version, and goes to the job if there is one.

import { find, make, stateChip } from "./dom.js";
import { call, failureWords } from "./rest.js";

/** @param {HTMLButtonElement} button @param {string | undefined} path @param {FormData} [body] */
async function start(button, path, body) {
  button.disabled = true;
  try {
    const result = await call("POST", `/api/v1/${path}`, body);
    if (result.state) location.assign(`/jobs/${result.id}/`);
    else location.reload();
  } catch (error) {
    find("#failure").replaceChildren(make("p", { class: "notice", "data-level": "error" }, stateChip("error", "not started"), make("span", null, failureWords(error))));
    find("#failure").scrollIntoView({ block: "nearest" });
  } finally {
    button.disabled = false;
  }
}

for (const button of document.querySelectorAll("button")) {
  if (button.dataset.start) button.addEventListener("click", () => start(button, button.dataset.start));
  const form = button.form;
  if (!form?.dataset.upload || button.type !== "submit") continue;
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    start(button, form.dataset.upload, new FormData(form));
  });
}
