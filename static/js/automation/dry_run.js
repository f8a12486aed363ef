// Renders the result of a dry run.

import { make, makeCell, stateChip } from "../dom.js";
import { textOf } from "./values.js";

const OUTCOMES = {
  succeeded: ["ok", "would run"],
  failed: ["failed", "would fail"],
  counted: ["idle", "counted"],
  cooldown: ["idle", "cooldown"],
  rate_limited: ["warning", "rate limited"],
};

function row(match) {
  const input = Object.entries(match.input ?? {}).filter(([, value]) => textOf(value));
  return make(
    "tr",
    { role: "row" },
    makeCell("time", "nowrap", make("time", { "data-at-s": Date.parse(match.received_at) / 1000 })),
    makeCell("event", "wrap", match.event_message),
    makeCell("outcome", null, stateChip(...OUTCOMES[match.outcome])),
    makeCell("details", "wrap small", match.detail, input.map(([name, value]) => make("div", null, make("span", { class: "soft" }, `${name} `), textOf(value)))),
  );
}

export function dryRunElements({ event_count: count, is_truncated: isTruncated, outcomes, matches }) {
  if (!count) return [make("p", null, "There were no events of this type in the period.")];
  const matched = Object.values(outcomes).reduce((sum, each) => sum + each, 0);
  const summary = make(
    "p",
    { class: "rule-buttons" },
    `Matching events: ${matched} of ${isTruncated ? "the newest " : ""}${count}${matched > matches.length ? `; ${matches.length} are listed` : ""}.`,
    Object.entries(OUTCOMES).map(([name, [state, label]]) => name in outcomes && stateChip(state, `${outcomes[name]} ${label}`)),
  );
  if (!matched) return [summary];
  const head = make("thead", null, make("tr", null, ["Time", "Event", "Outcome", "Details"].map((title) => make("th", { scope: "col" }, title))));
  const table = make("table", { class: "stacked", role: "table" }, head, make("tbody", { role: "rowgroup" }, matches.map(row)));
  return [summary, make("div", { class: "table-box", tabindex: 0, role: "region", "aria-label": "Dry run result" }, table)];
}
