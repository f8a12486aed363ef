// What the scripts of chain pages share: fragments that the server renders for `?part=`, buttons, dialogs and failures.

import { make, stateChip } from "../dom.js";
import { showTimes } from "../page.js";
import { ProblemError, failureWords } from "../rest.js";

/** @typedef {{field?: string, limit: string, line?: string}} FieldError */

/**
 * Fetch a fragment. Throws ProblemError when the portal rejects the request, TypeError when it is unreachable.
 * @param {Record<string, string>} query
 * @param {RequestInit & {path?: string}} [options] by default, a GET of the page's own path
 * @returns {Promise<Element[]>}
 */
export async function fetchPart(query, { path = location.pathname, ...options } = {}) {
  const response = await fetch(`${path}?${new URLSearchParams(query)}`, { redirect: "error", ...options });
  if (!response.ok) throw new ProblemError(response.status, await response.json().catch(() => null));
  const parsed = new DOMParser().parseFromString(await response.text(), "text/html");
  showTimes(parsed);
  return [...parsed.body.children];
}

/**
 * Return the element with an id that the page's template always has.
 * @param {string} id
 */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Call `run` with the value of each pressed button with that data-chain-action, also of those that are rendered later.
 * @param {string} action
 * @param {(value: string) => unknown} run
 */
export function onAction(action, run) {
  document.addEventListener("click", ({ target }) => {
    const button = target instanceof Element && target.closest(`[data-chain-action="${action}"]`);
    if (button instanceof HTMLButtonElement) run(button.value);
  });
}

/**
 * Show a dialog, and resolve to whether its button "yes" closed it.
 * @param {HTMLElement} element
 * @returns {Promise<boolean>}
 */
export function isConfirmed(element) {
  const dialog = /** @type {HTMLDialogElement} */ (element);
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => resolve(dialog.returnValue === "yes");
  });
}

/**
 * @param {Element} holder
 * @param {string} level
 * @param {string} title
 * @param {...(Node | string)} content
 */
export function showNotice(holder, level, title, ...content) {
  holder.replaceChildren(make("div", { class: "notice", "data-level": level }, stateChip(level, title), ...content));
}

/** @param {FieldError} error */
const errorItem = ({ field, limit, line }) => make("li", null, line ? `line ${line}: ` : "", field ? make("code", null, field) : "", ` ${limit}`);

/**
 * Show why a request failed, with a line for each field that the portal rejected.
 * @param {Element} holder
 * @param {string} title
 * @param {unknown} error
 */
export function showFailure(holder, title, error) {
  /** @type {FieldError[]} */
  const errors = (error instanceof ProblemError && error.problem?.errors) || [];
  const details = errors.length ? make("ul", { class: "errorlist" }, errors.map(errorItem)) : make("span", null, failureWords(error));
  showNotice(holder, "error", title, details);
}
