// Drills of a site pair: those ahead and the last ones, and the form that cuts a link.

import { find, make, setState, setText, stateChip } from "../dom.js";
import { moment, span } from "../format.js";
import { call, failureWords } from "../rest.js";
import { showRows } from "../rows.js";

const DRILLS = "/api/v1/wan/drills/";
const CHIPS = { planned: "info", running: "warning", over: "up", cancelled: "unknown" };

async function ask(method, address, body) {
  setText(find("#drill-error"), "");
  try {
    await call(method, address, body);
  } catch (error) {
    setText(find("#drill-error"), failureWords(error));
  }
}

function build(drill) {
  const button = make("button", { class: "button button-small", type: "button" }, "Call it off");
  button.addEventListener("click", async () => {
    await ask("DELETE", `${DRILLS}${drill.id}/`);
    find("#drill-link").focus();
  });
  return make("p", null, stateChip("info"), " ", make("span", { class: "drill-words" }), " ", button);
}

function update(element, drill) {
  setState(find(".state", element), CHIPS[drill.state], drill.state);
  setText(find(".drill-words", element), `${drill.link}, ${moment(drill.starts_at_s)} for ${span(drill.duration_s)}, by ${drill.actor}${drill.words ? `; ${drill.words}` : ""}`);
  find("button", element).hidden = !find("#drill-form") || !["planned", "running"].includes(drill.state);
}

/** Show drills as in apps/wan/events.py; links as in model.js. */
export function showDrills(drills, links) {
  showRows(find("#drills"), drills, { keyOf: (drill) => String(drill.id), build, update });
  const choice = find("#drill-link");
  if (choice) showRows(choice, links, { keyOf: (link) => link.name, build: (link) => make("option", null, link.name), update: () => {} });
}

/** Make the form work, where there is one. */
export function openDrillForm() {
  find("#drill-form")?.addEventListener("submit", (event) => {
    event.preventDefault();
    const start = find("#drill-start").value;
    ask("POST", DRILLS, { link: find("#drill-link").value, duration_s: find("#drill-duration").valueAsNumber, starts_at: start ? new Date(start).toISOString() : null });
  });
}
