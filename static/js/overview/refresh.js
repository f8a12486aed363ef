// Rates and latencies change without an event, so these pages are also fetched at an interval while they are visible.

import "../fetched_page.js";

const EVERY_MS = 5000;

/** Keep the page fresh; onRequest is called with each request. */
export function refreshRegularly(onRequest = () => {}) {
  const refresh = () => {
    if (document.hidden) return;
    onRequest();
    dispatchEvent(new CustomEvent("alarmschange")); // fetched_page.js fetches the page on this event
  };
  setInterval(refresh, EVERY_MS);
  document.addEventListener("visibilitychange", refresh);
}
