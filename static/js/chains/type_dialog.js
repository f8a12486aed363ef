// The dialog that adds or changes an NF type. The server renders its form.

import { make } from "../dom.js";
import { fetchNow } from "../fetched_page.js";
import { ProblemError } from "../rest.js";
import { nfTypeChange, nfTypeCreate } from "./api.js";
import { numberOf } from "./model.js";
import { byId, fetchPart, onAction, showFailure, showNotice } from "./parts.js";

const dialog = /** @type {HTMLDialogElement} */ (byId("type-dialog"));

/** @param {string} slug empty for a new type */
async function open(slug) {
  try {
    dialog.replaceChildren(...(await fetchPart({ part: "form", type: slug })));
    dialog.showModal();
  } catch (error) {
    dialog.close();
    showFailure(byId("failure"), "Not loaded", error);
  }
}

/** @param {FormData} data */
function bodyOf(data) {
  const text = (/** @type {string} */ name) => String(data.get(name)).trim();
  const lists = ["reads", "writes", "drop_reads", "flags"].map((name) => [name, data.getAll(name)]);
  const switches = ["drops", "adds_header", "removes_header"].map((name) => [name, data.has(name)]);
  return {
    ...(data.has("slug") ? { slug: text("slug") } : {}),
    title: text("title"),
    description: text("description"),
    provenance: text("provenance"),
    profile: { ...Object.fromEntries([...lists, ...switches]), state: text("state"), shared_state: text("shared_state") },
    service: { mean_us: numberOf(text("mean_us")), scv: numberOf(text("scv")), is_waiting: data.has("is_waiting") },
  };
}

/**
 * @param {HTMLFormElement} form
 * @param {{slug: string, version: number, updated_by: string}} current
 */
function showConflict(form, current) {
  const button = (/** @type {string} */ text, /** @type {() => unknown} */ onclick) => make("button", { class: "button button-small", type: "button", onclick }, text);
  const text = make("span", null, `${current.updated_by || "Another user"} saved version ${current.version}. Your changes are kept.`);
  const load = button("Load their version", () => open(current.slug));
  const overwrite = button("Overwrite", () => save(form, String(current.version)));
  showNotice(byId("type-failure"), "warning", "edit conflict", text, load, overwrite);
}

/** @param {HTMLFormElement} form */
async function save(form, version = form.dataset.version) {
  const body = bodyOf(new FormData(form));
  try {
    await (form.dataset.slug ? nfTypeChange(form.dataset.slug, version, body) : nfTypeCreate(body));
    dialog.close();
    await fetchNow();
  } catch (error) {
    if (error instanceof ProblemError && error.status === 412 && error.problem.current) showConflict(form, error.problem.current);
    else showFailure(byId("type-failure"), "Type not saved", error);
  }
}

onAction("edit", open);
onAction("close", () => dialog.close());
dialog.addEventListener("submit", (event) => {
  event.preventDefault();
  save(/** @type {HTMLFormElement} */ (event.target));
});
