// Updates the banner of running kernel builds, and removes it when they have ended.

import { find, make } from "./dom.js";
import { call } from "./rest.js";

const POLL_MS = 2000;
const RETRIES_MAX = 15;

function row({ title, done, total }) {
  // Without a value, the bar is indeterminate.
  const bar = make("progress", { "aria-label": title, max: total || null, value: total ? done : null });
  return make("li", {}, title, bar, total ? `${done} of ${total}` : "starting");
}

async function follow(banner) {
  for (let failures = 0; failures < RETRIES_MAX; ) {
    try {
      const { builds } = await call("GET", banner.dataset.url);
      if (!builds.length) break;
      find("ul", banner).replaceChildren(...builds.map(row));
      failures = 0;
    } catch {
      failures += 1; // the portal restarts, or the session has ended
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  banner.remove();
}

follow(find("#kernel-builds"));
