// Failover tests of a site pair: scheduled and recent ones, and the form that starts one.

import { find, make, setState, setText, stateChip } from "../dom.js";
import { moment, span } from "../format.js";
import { call, failureWords } from "../rest.js";
import { showRows } from "../rows.js";

const DRILLS = "/api/v1/wan/failover-tests/";
const CHIPS = { planned: ["queued", "scheduled"], running: ["running"], over: ["idle", "finished"], cancelled: ["idle", "cancelled"] };

async function ask(method, address, body) {
  setText(find("#test-error"), "");
  try {
    await call(method, address, body);
  } catch (error) {
    setText(find("#test-error"), failureWords(error));
  }
}

function build(drill) {
  const button = make("button", { class: "button button-small", type: "button" }, "Cancel test");
  button.addEventListener("click", async () => {
    await ask("DELETE", `${DRILLS}${drill.id}/`);
    find("#test-link").focus();
  });
  return make("p", null, stateChip("info"), " ", make("span", { class: "drill-words" }), " ", button);
}

function update(element, drill) {
  setState(find(".state", element), ...CHIPS[drill.state]);
  setText(find(".drill-words", element), `${drill.link}, ${moment(drill.starts_at_s)} for ${span(drill.duration_s)}, by ${drill.actor}${drill.message ? `; ${drill.message}` : ""}`);
  find("button", element).hidden = !find("#test-form") || !["planned", "running"].includes(drill.state);
}

/** Show drills as in apps/wan/events.py; links as in model.js. */
export function showDrills(drills, links) {
  showRows(find("#tests"), drills, { keyOf: (drill) => String(drill.id), build, update });
  const choice = find("#test-link");
  if (choice) showRows(choice, links, { keyOf: (link) => link.name, build: (link) => make("option", null, link.name), update: () => {} });
}

/** Make the form work, where there is one. */
export function openDrillForm() {
  find("#test-form")?.addEventListener("submit", (event) => {
    event.preventDefault();
    const start = find("#test-start").value;
    ask("POST", DRILLS, { link: find("#test-link").value, duration_s: find("#test-duration").valueAsNumber, starts_at: start ? new Date(start).toISOString() : null });
  });
}
