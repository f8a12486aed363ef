// The dialog that imports a chain from YAML.

import { make } from "../dom.js";
import { fileText } from "../text_input.js";
import { chainImport } from "./api.js";
import { byId, showFailure, showNotice } from "./parts.js";

const FILE_MAX_BYTES = 262_144;
const dialog = /** @type {HTMLDialogElement} */ (byId("import"));
const textBox = /** @type {HTMLTextAreaElement} */ (byId("import-text"));
const fileBox = /** @type {HTMLInputElement} */ (byId("import-file"));
const notice = byId("import-failure");

/** @param {boolean} isDryRun */
async function send(isDryRun) {
  notice.replaceChildren();
  try {
    /** @type {{name: string, nfs: {name: string}[]}} */
    const chain = await chainImport({ text: textBox.value, dry_run: isDryRun });
    if (isDryRun) showNotice(notice, "ok", "valid", make("span", null, `${chain.name}: ${chain.nfs.map((nf) => nf.name).join(" → ")}`));
    else location.assign(`/chains/${encodeURIComponent(chain.name)}/`);
  } catch (error) {
    showFailure(notice, "not imported", error);
  }
}

async function readFile() {
  const file = fileBox.files?.[0];
  notice.replaceChildren();
  try {
    if (file) textBox.value = await fileText(file, FILE_MAX_BYTES);
  } catch (error) {
    textBox.value = "";
    showFailure(notice, "not imported", error);
  }
}

byId("import-open").addEventListener("click", () => dialog.showModal());
byId("import-close").addEventListener("click", () => dialog.close());
byId("import-check").addEventListener("click", () => send(true));
fileBox.addEventListener("change", readFile);
dialog.addEventListener("submit", (event) => {
  event.preventDefault();
  send(false);
});
