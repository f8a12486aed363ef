// The range control: its fields are in the reader's time zone, and so is "Yesterday".

import "./utc_fields.js";

/**
 * Open the page of a range control with another range.
 * @param {HTMLFormElement} form
 * @param {number} sinceS
 * @param {number} untilS
 */
export function showRange(form, sinceS, untilS) {
  const query = new URLSearchParams({ since: String(Math.floor(sinceS)), until: String(Math.ceil(untilS)) });
  for (const address of new FormData(form).getAll("address")) query.append("address", String(address));
  location.assign(`${new URL(form.action).pathname}?${query}`);
}

/**
 * Open the range that the user drags across a Plotly chart.
 * @param {HTMLElement} holder
 */
export function zoomInto(holder) {
  const form = document.querySelector("[data-time-range]");
  const plot = /** @type {any} */ (holder);
  if (!(form instanceof HTMLFormElement) || !plot.on) return;
  plot.removeAllListeners("plotly_relayout");
  plot.on("plotly_relayout", (/** @type {Record<string, string>} */ change) => {
    const ends = [change["xaxis.range[0]"], change["xaxis.range[1]"]];
    // Plotly writes local times with a space, and leaves out the time of midnight.
    const [sinceS, untilS] = ends.map((end) => new Date(end?.includes(" ") ? end.replace(" ", "T") : `${end}T00:00`).getTime() / 1000);
    if (sinceS && untilS) showRange(form, sinceS, Math.max(untilS, sinceS + 60));
  });
}

for (const button of document.querySelectorAll("button[data-yesterday]")) {
  button.addEventListener("click", () => {
    const form = button.closest("form");
    const now = new Date();
    const midnightS = (/** @type {number} */ days) => new Date(now.getFullYear(), now.getMonth(), now.getDate() - days).getTime() / 1000;
    if (form) showRange(form, midnightS(1), midnightS(0));
  });
}
