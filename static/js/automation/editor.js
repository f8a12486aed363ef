// The rule editor's page: save, delete and dry run, with each error next to its field.

import { find, findAll, make } from "../dom.js";
import { showTimes } from "../page.js";
import { call, failureWords } from "../rest.js";
import { showForm, state } from "./form.js";

const RULES = "/api/v1/automation/rules/";
const READ_ONLY = ["id", "owner", "runs_as_portal"];
const ruleUrl = `${RULES}${state.rule.id}/`;
const ifUnchanged = { headers: { "If-Match": state.etag } };
const definition = () => Object.fromEntries(Object.entries(state.rule).filter(([name]) => !READ_ONLY.includes(name)));
let saved = JSON.stringify(definition());
let isBusy = false;

/** Show an error at its field; return false if the form has no such field. */
function showAtField({ field, limit }) {
  const path = `${field.replace(/^rule\./, "")}.`;
  const holder = findAll("[data-path]").find(({ dataset }) => path.startsWith(`${dataset.path}.`) || path.startsWith(`${dataset.path}[`));
  if (!holder) return false;
  const inner = field.includes("arguments.") ? path.slice(holder.dataset.path.length, -1) : "";
  holder.append(make("p", { class: "field-error", role: "alert" }, inner ? `${inner}: ${limit}` : limit));
  findAll("input, select", holder).at(-1)?.setAttribute("aria-invalid", "true");
  return true;
}

function showFailure(error) {
  const placed = (error.problem?.errors ?? []).map(showAtField);
  find("#rule [aria-invalid]")?.focus();
  if (placed.length && placed.every(Boolean)) return;
  const message = error.status === 412 ? "The rule has changed since you opened it. Reload the page to see the current version." : failureWords(error);
  find("#failure").append(make("div", { class: "notice", "data-level": "error" }, message));
}

const handled = (request) => async (event) => {
  event.preventDefault();
  if (isBusy) return;
  isBusy = true;
  for (const message of findAll("#rule .field-error, #failure > *")) message.remove();
  for (const input of findAll("#rule [aria-invalid]")) input.removeAttribute("aria-invalid");
  await request().catch(showFailure);
  isBusy = false;
};

function leave() {
  saved = JSON.stringify(definition());
  location.assign("/automation/");
}

async function save() {
  await (state.rule.id ? call("PUT", ruleUrl, definition(), ifUnchanged) : call("POST", RULES, definition()));
  leave();
}

async function remove() {
  if (!confirm(`Delete the rule ${state.rule.name}? Its history is kept.`)) return;
  await call("DELETE", ruleUrl, undefined, ifUnchanged);
  leave();
}

async function dryRun() {
  const hours = Number(find("#hours").value);
  const holder = find("#dry-run-result");
  holder.replaceChildren("Replaying events…");
  const { html } = await call("POST", "/automation/rules/dry-run/", { rule: definition(), hours }).finally(() => holder.replaceChildren());
  holder.append(...new DOMParser().parseFromString(html, "text/html").body.children);
  showTimes(holder);
}

showForm();
find("#rule").addEventListener("submit", handled(save));
find("#rule").addEventListener("input", ({ target }) => {
  if (target.id !== "is_enabled") find("#dry-run-result").replaceChildren();
});
find("#delete")?.addEventListener("click", handled(remove));
find("#dry-run").addEventListener("click", handled(dryRun));
addEventListener("beforeunload", (event) => {
  if (find("#rule [type=submit]") && JSON.stringify(definition()) !== saved) event.preventDefault();
});
