// Tabs: <div data-tabs="LABEL"> holds <section id="..." data-tab="TITLE"> panels. Without JavaScript all panels show.
// The URL's fragment names the open panel, or any element in it.

import { find, findAll, make } from "./dom.js";

const panelsOf = (holder) => findAll(":scope > [data-tab]", holder);
const tabOf = (panel) => document.getElementById(`tab-${panel.id}`);

function select(panel) {
  if (tabOf(panel).ariaSelected === "true") return;
  for (const other of panelsOf(panel.parentElement)) {
    other.hidden = other !== panel;
    Object.assign(tabOf(other), { ariaSelected: String(other === panel), tabIndex: other === panel ? 0 : -1 });
  }
  // A chart that was drawn while hidden has no width yet.
  for (const chart of findAll(".js-plotly-plot", panel)) globalThis.Plotly.Plots.resize(chart).catch(() => {});
  panel.dispatchEvent(new CustomEvent("tabshown", { bubbles: true }));
}

function choose(panel) {
  select(panel);
  history.replaceState(null, "", `#${panel.id}`);
  tabOf(panel).focus({ preventScroll: true });
}

/** Open the tab that holds an element, if it is in one. */
export function reveal(element) {
  const panel = element?.closest("[data-tab]");
  if (panel) select(panel);
}

function build(holder) {
  const panels = panelsOf(holder);
  const tabs = panels.map((panel, index) => {
    panel.role = "tabpanel";
    panel.setAttribute("aria-labelledby", `tab-${panel.id}`);
    const onkeydown = (event) => {
      const target = { ArrowLeft: index - 1, ArrowRight: index + 1, Home: 0, End: -1 }[event.key];
      if (target === undefined) return;
      event.preventDefault();
      choose(panels.at(target % panels.length));
    };
    return make("button", { type: "button", role: "tab", id: `tab-${panel.id}`, "aria-controls": panel.id, onclick: () => choose(panel), onkeydown }, panel.dataset.tab);
  });
  holder.prepend(make("div", { role: "tablist", "aria-label": holder.dataset.tabs }, tabs));
  select(find(":scope > [data-tab][data-open]", holder) ?? panels[0]);
}

const revealFragment = () => reveal(document.getElementById(location.hash.slice(1)));

findAll("[data-tabs]").forEach(build);
revealFragment();
addEventListener("hashchange", revealFragment);
