// The dialog that deletes a capture.

import { find, make } from "../dom.js";
import { call, failureWords } from "../rest.js";

/** @type {HTMLDialogElement} */
const dialog = find("#confirm-delete");

find("#delete").addEventListener("click", () => {
  dialog.returnValue = "";
  dialog.showModal();
});
dialog.addEventListener("close", async () => {
  if (dialog.returnValue !== "yes") return;
  try {
    await call("DELETE", dialog.dataset.capture);
    location.assign("/mptcp/captures/");
  } catch (error) {
    find("#failure").replaceChildren(make("p", { class: "notice", "data-level": "error" }, failureWords(error)));
  }
});
