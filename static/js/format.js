// Numbers with units and times, as an operator reads them. A missing value is a dash, never a zero.

const NONE = "–";
const isNumber = (value) => typeof value === "number" && Number.isFinite(value);

/** Bits per second in Mbit/s or kbit/s. */
export function rate(bps) {
  if (!isNumber(bps)) return NONE;
  if (bps >= 1e9) return `${(bps / 1e9).toFixed(2)} Gbit/s`;
  if (bps >= 1e5 || bps === 0) return `${(bps / 1e6).toFixed(1)} Mbit/s`;
  return `${(bps / 1e3).toFixed(1)} kbit/s`;
}

/** Bytes in GB, or in MB when that says more. */
export function volume(bytes) {
  if (!isNumber(bytes)) return NONE;
  if (bytes >= 1e12) return `${(bytes / 1e12).toFixed(2)} TB`;
  return bytes >= 1e9 ? `${(bytes / 1e9).toFixed(1)} GB` : `${(bytes / 1e6).toFixed(bytes ? 1 : 0)} MB`;
}

/** Milliseconds; two digits that matter. */
export function milliseconds(value) {
  if (!isNumber(value)) return NONE;
  const size = Math.abs(value);
  if (size >= 10000) return `${(value / 1000).toFixed(1)} s`;
  if (size >= 100) return `${value.toFixed(0)} ms`;
  if (size >= 1) return `${value.toFixed(1)} ms`;
  return `${value.toFixed(2)} ms`;
}

/** A ratio 0..1 as percent. */
export function percent(ratio) {
  if (!isNumber(ratio)) return NONE;
  const value = ratio * 100;
  if (value === 0) return "0 %";
  return value < 1 ? `${value.toFixed(2)} %` : `${value.toFixed(1)} %`;
}

/** A span of seconds: 4 s, 2 min 05 s, 3 h 12 min, 2 d 4 h. */
export function span(seconds) {
  if (!isNumber(seconds)) return NONE;
  const whole = Math.max(0, Math.round(seconds));
  if (whole < 60) return `${whole} s`;
  if (whole < 3600) return `${Math.floor(whole / 60)} min ${String(whole % 60).padStart(2, "0")} s`;
  if (whole < 86400) return `${Math.floor(whole / 3600)} h ${String(Math.floor((whole % 3600) / 60)).padStart(2, "0")} min`;
  return `${Math.floor(whole / 86400)} d ${Math.floor((whole % 86400) / 3600)} h`;
}

const two = (value) => String(value).padStart(2, "0");

// Each language has abbreviations only for the zones of its own region, and "GMT+2" for the others.
const ZONE_NAMES = ["en-US", "en-GB"].map((language) => new Intl.DateTimeFormat(language, { timeZoneName: "short" }));
const zonesByOffset = new Map();

/**
 * The reader's time zone at a moment, such as CET, PDT or UTC+5:30.
 * @param {number} atSeconds
 * @returns {string}
 */
export function zone(atSeconds = Date.now() / 1000) {
  const at = new Date(atSeconds * 1000);
  const offset = at.getTimezoneOffset();
  if (Number.isNaN(offset)) return "";
  if (!zonesByOffset.has(offset)) {
    const names = ZONE_NAMES.map((format) => format.formatToParts(at).find(({ type }) => type === "timeZoneName").value);
    zonesByOffset.set(offset, names.find((name) => !/^GMT./.test(name)) ?? names[0].replace("GMT", "UTC"));
  }
  return zonesByOffset.get(offset);
}

function digits(atSeconds) {
  const at = new Date(atSeconds * 1000);
  return `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
}

/** Clock time in the reader's zone, such as 14:03:22 CET. */
export const clock = (atSeconds) => (isNumber(atSeconds) ? `${digits(atSeconds)} ${zone(atSeconds)}` : NONE);

/** Clock time with milliseconds. */
export function clockFine(atSeconds) {
  if (!isNumber(atSeconds)) return NONE;
  const thousandths = String(Math.floor((atSeconds % 1) * 1000)).padStart(3, "0");
  return `${digits(atSeconds)}.${thousandths} ${zone(atSeconds)}`;
}

/** Clock time, with the date in front when it is not today. */
export function moment(atSeconds) {
  if (!isNumber(atSeconds)) return NONE;
  const at = new Date(atSeconds * 1000);
  if (at.toDateString() === new Date().toDateString()) return clock(atSeconds);
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${clock(atSeconds)}`;
}

/** Machine-readable time for <time datetime>. */
export const iso = (atSeconds) => (isNumber(atSeconds) ? new Date(atSeconds * 1000).toISOString() : "");
