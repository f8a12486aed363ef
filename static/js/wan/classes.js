// QoS: the rate of each traffic class on each link, and the controls of the classes.

import { find, findAll, make, makeCell, setText } from "../dom.js";
import { rate } from "../format.js";
import { call } from "../rest.js";
import { showRows } from "../rows.js";
import { CLASS_LABELS } from "./words.js";

const OTHER = "other";
const canAdminister = () => find("#wan").dataset.canAdminister === "true";

/** Why a link carries what it does; link as in model.js. */
export function reasonWords({ name, subnets }) {
  const words = subnets.map(({ index, home }) => `Subnet ${index}${home && home !== name ? `, moved from ${home}` : ""}`);
  return words.join("; ") || "no subnets";
}

/** Summarise the QoS state; classes as in apps/wan/events.py. */
export function summaryWords(classes) {
  if (!classes.some((each) => each.is_on)) return "QoS is disabled: each link has one queue.";
  const isReported = classes.some((each) => each.links.some((link) => link.from_branch_bps !== null || link.to_branch_bps !== null));
  return isReported ? "Rates over the last 5 s" : "QoS is enabled, but the gateways report no class statistics. Check each gateway's page for missing prerequisites.";
}

function ratesWords({ from_branch_bps: up, to_branch_bps: down, is_avoided: isAvoided, shortfall }) {
  const why = shortfall ? ` (${shortfall})` : "";
  const words = (bps) => (bps === 0 ? "0" : rate(bps));
  if (up || down) return `↑ ${words(up)} ↓ ${words(down)}${why}`;
  if (isAvoided) return `last resort${why}`;
  return up === null && down === null ? "–" : "0";
}

const COPIES = { never: "No duplication", doubtful: "Duplicate when degraded", always: "Always duplicate" };

/** When calls travel twice: a choice for administrators, words for all others. */
function copiesChoice(row) {
  if (!canAdminister()) return make("span", { class: "soft copies" });
  const options = Object.entries(COPIES).map(([value, words]) => make("option", { value }, words));
  return make("select", { class: "copies", "aria-label": `${CLASS_LABELS[row.name]} packet duplication` }, ...options);
}

function showCopies(element, row) {
  if (!element) return;
  element.hidden = !row.is_on;
  if (element.tagName === "SELECT") {
    if (element !== document.activeElement && !element.disabled) element.value = row.copies;
  } else setText(element, COPIES[row.copies]);
}

function build(row, links) {
  const button = make("button", { class: "button button-small", type: "button", "data-class": row.name, hidden: true });
  return make("tr", { role: "row" },
    makeCell("", null, make("strong", null, CLASS_LABELS[row.name]), " ", make("span", { class: "soft class-words", title: row.match.join(", ") }), " ", row.name === "voice" ? copiesChoice(row) : null, " ", button),
    ...links.map((link) => makeCell(link.name, "figure number")));
}

function update(element, row, isSorted) {
  const lost = row.name === "voice" && row.dropped_count ? `; ${row.dropped_count} packets dropped` : "";
  setText(find(".class-words", element), row.name === OTHER ? "" : `${row.description}${lost}`);
  const isShown = row.is_on || (row.name === OTHER && isSorted);
  row.links.forEach((link, index) => setText(element.cells[index + 1], isShown ? ratesWords(link) : "–"));
  showCopies(find(".copies", element), row);
  const button = find("button", element);
  setText(button, row.is_on ? "Disable" : "Enable");
  button.setAttribute("aria-label", `${button.textContent}: ${CLASS_LABELS[row.name]}`);
  button.hidden = row.name === OTHER || !canAdminister();
}

/** Show all classes; links as in model.js. */
export function showClasses(classes, links) {
  const isSorted = classes.some((each) => each.is_on);
  const key = links.map((link) => link.name).join(" ");
  const head = find("#classes-head");
  const heads = links.map((link) => make("th", { role: "columnheader", class: "figure" }, link.name, make("span", { class: "reason small soft" })));
  if (head.dataset.links !== key) {
    head.dataset.links = key;
    head.replaceChildren(head.firstElementChild, ...heads);
  }
  findAll(".reason", head).forEach((element, index) => setText(element, reasonWords(links[index])));
  showRows(find("#classes"), classes, {
    keyOf: (row) => `${row.name} ${key}`,
    build: (row) => build(row, links),
    update: (element, row) => update(element, row, isSorted),
  });
  setText(find("#classes-words"), summaryWords(classes));
}

/** Make the switches work; options are those of the page. Failures go to fail(error). */
export function openClassSwitches({ pairId }, classesOf, fail) {
  async function save(element, fieldsOf) {
    element.disabled = true;
    try {
      // The page may be stale, and must not undo another user's change to the list.
      const path = `/api/v1/wan/site-pairs/${pairId}/`;
      await call("PATCH", path, fieldsOf(await call("GET", path)), { headers: { "If-Match": "*" } });
    } catch (error) {
      fail(error);
    } finally {
      element.disabled = false;
      element.focus();
    }
  }
  find("#classes").addEventListener("click", ({ target }) => {
    const name = target.dataset.class;
    if (!name) return;
    const isWanted = (each, stored) => (each.name === name ? !each.is_on : stored.traffic_classes.includes(each.name));
    save(target, (stored) => ({ traffic_classes: classesOf().filter((each) => isWanted(each, stored)).map((each) => each.name) }));
  });
  find("#classes").addEventListener("change", ({ target }) => {
    const fields = { call_copies: target.value }; // the next live update shows the stored choice again
    save(target, () => fields);
  });
}
