// Rates and latencies change without an event, so these pages are also fetched at an interval while they are visible.

import { ask } from "../fetched_page.js";

const EVERY_MS = 5000;

/** Keep the page fresh; onRequest is called with each request. */
export function refreshRegularly(onRequest = () => {}) {
  const refresh = () => {
    if (document.hidden) return;
    onRequest();
    ask();
  };
  setInterval(refresh, EVERY_MS);
  document.addEventListener("visibilitychange", refresh);
}
