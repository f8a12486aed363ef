// The measured latency of a hybrid chain, compared with that of a live chain that runs the same functions sequentially.

import { find, make } from "../dom.js";
import { change, duration } from "./words.js";

const WINDOW_MS = 10_000;
const ROWS = [["p50", "latency_us_p50"], ["p99", "latency_us_p99"]];

function median(values) {
  const sorted = values.filter((value) => typeof value === "number").sort((one, other) => one - other);
  return sorted[Math.floor(sorted.length / 2)];
}

/** Keep the comparison up to date, if the page has one. */
export function followBaseline(stream) {
  const panel = find("#baseline");
  if (!panel) return;
  let seconds = [];
  const take = (name, rate) => seconds.push({ ...rate, name, receivedMs: performance.now() });
  const show = () => {
    seconds = seconds.filter(({ receivedMs }) => performance.now() - receivedMs < WINDOW_MS);
    find("tbody", panel).replaceChildren(...ROWS.map(([label, column]) => {
      const [sequential, hybrid] = [panel.dataset.sequential, panel.dataset.hybrid].map((name) => median(seconds.filter((second) => second.name === name).map((second) => second[column])));
      const cells = [duration(sequential), duration(hybrid), change(sequential, hybrid) || "–"];
      return make("tr", null, make("th", { scope: "row" }, label), ...cells.map((text) => make("td", { class: "figure" }, text)));
    }));
  };
  stream.subscribe("chains", () => {}, (event, data) => {
    if (event === "telemetry") for (const [name, rate] of Object.entries(data)) take(name, rate);
  });
  show();
  setInterval(show, 1000);
}
