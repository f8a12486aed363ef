// A site's page. A fragment of its address may name the tab of a plugin.

import "../fetched_page.js";

/** @type {Record<string, string>} */
const fragments = JSON.parse(document.getElementById("site-fragments")?.textContent ?? "{}");

function followFragment() {
  const name = location.hash.slice(1);
  if (!Object.hasOwn(fragments, name)) return;
  const target = new URL(fragments[name], location.href);
  target.search = location.search;
  location.replace(target);
}

// After a form was sent to another address, updates and reloads must ask for the tab.
const address = document.querySelector("[data-address]")?.getAttribute("data-address");
if (address) history.replaceState(null, "", address);

followFragment();
addEventListener("hashchange", followFragment);
