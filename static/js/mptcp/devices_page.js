// The page of sensors, or of collectors.

import { find, make } from "../dom.js";
import { openLive } from "../live_status.js";
import { failureWords } from "../rest.js";
import { CollectorTable } from "./collectors.js";
import { SensorTable } from "./sensors.js";

const canOperate = find("#mptcp").dataset.canOperate === "true";

function showResult(result, level) {
  const isError = level === "error";
  find("#result").replaceChildren(make("p", { class: "notice", "data-level": level, role: isError ? "alert" : "status" }, isError ? failureWords(result) : result));
}

const stream = openLive((made) => made.subscribe("devices", () => {}, () => {}));
const Table = find("#sensors") ? SensorTable : CollectorTable;
new Table(canOperate, () => stream.nowS(), showResult);
