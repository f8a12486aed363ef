// Fragments that the server renders at the page's own address, for `?part=`.

import { showTimes } from "../page.js";
import { ProblemError } from "../rest.js";

/**
 * Fetch a fragment. Throws ProblemError when the portal rejects the request, TypeError when it is unreachable.
 * @param {Record<string, string>} query
 * @param {RequestInit} [options]
 * @returns {Promise<Element[]>}
 */
export async function fetchPart(query, options = {}) {
  const response = await fetch(`${location.pathname}?${new URLSearchParams(query)}`, { redirect: "error", ...options });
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
