// The tab History: sorts and pages without leaving the editor, and compares two plans.

import { fetchNow } from "../fetched_page.js";
import { drawGraphs } from "./graphs.js";
import { byId, fetchPart, showFailure } from "./parts.js";

const chosenIds = () => [...document.querySelectorAll("[data-compare]:checked")].map((box) => Number(box.getAttribute("value")));

function showChoice() {
  const isPair = chosenIds().length === 2;
  byId("compare").toggleAttribute("disabled", !isPair);
  byId("compare-words").hidden = isPair;
}

async function compare() {
  const ids = chosenIds();
  const holder = byId("diff");
  try {
    holder.replaceChildren(...(await fetchPart({ part: "comparison", before: String(Math.min(...ids)), after: String(Math.max(...ids)) })));
    drawGraphs();
  } catch (error) {
    showFailure(holder, "not compared", error);
  }
  holder.scrollIntoView({ block: "nearest" });
}

/** @param {MouseEvent} event */
function followLink(event) {
  const link = event.target instanceof Element && event.target.closest('a[href^="?"]');
  if (!link) return;
  event.preventDefault();
  history.replaceState(null, "", `${link.getAttribute("href")}#history`);
  fetchNow();
}

if (document.getElementById("compare")) {
  byId("compare").addEventListener("click", compare);
  byId("plan-list").addEventListener("click", followLink);
  byId("plan-list").addEventListener("change", showChoice);
  addEventListener("fetched", showChoice);
}
