// The dialog that blocks a connection.

import { find, make, stateChip } from "../dom.js";
import { fetchNow } from "../fetched_page.js";
import { call, failureWords } from "../rest.js";
import { reveal } from "../tabs.js";

/** @type {HTMLDialogElement} */
const dialog = find("#confirm-block");
/** @type {HTMLFormElement} */
const form = find("#confirm-block form");
/** @type {HTMLElement} */
const failure = find("#block-failure");

/** @param {SubmitEvent} event */
async function block(event) {
  event.preventDefault();
  const fields = new FormData(form);
  try {
    await call("POST", "/api/v1/mptcp/block-rules/", {
      connection: Number(fields.get("connection")),
      reason: fields.get("reason"),
      expires_in_s: Number(fields.get("expires_in_s")),
      force: fields.has("force"),
    });
  } catch (error) {
    failure.replaceChildren(make("div", { class: "notice", "data-level": "error" }, stateChip("error", "not blocked"), make("span", null, failureWords(error))));
    return;
  }
  dialog.close();
  reveal(find("#block-rules"));
  await fetchNow();
}

find("#block").addEventListener("click", () => {
  form.reset();
  failure.replaceChildren();
  dialog.showModal();
});
find("#block-close").addEventListener("click", () => dialog.close());
form.addEventListener("submit", block);
