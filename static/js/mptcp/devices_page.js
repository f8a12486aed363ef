// The page of sensors, or of collectors.

import { find } from "../dom.js";
import { openLive } from "../live_status.js";
import { CollectorTable } from "./collectors.js";
import { SensorTable } from "./sensors.js";

const canOperate = find("#mptcp").dataset.canOperate === "true";

const stream = openLive((made) => made.subscribe("devices", () => {}, () => {}));
const Table = find("#sensors") ? SensorTable : CollectorTable;
new Table(canOperate, () => stream.nowS());
