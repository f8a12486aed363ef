// Words and units of chains, as an operator reads them. A missing value is a dash, never a zero.

const NONE = "–";
const isNumber = (value) => typeof value === "number" && Number.isFinite(value);

/** Whole numbers with commas between thousands. */
export const count = (value) => (isNumber(value) ? Math.round(value).toString().replace(/\B(?=(\d{3})+$)/g, ",") : NONE);

/** Microseconds, as µs, ms or s. */
export function duration(us) {
  if (!isNumber(us)) return NONE;
  const size = Math.abs(us);
  if (size >= 1e7) return `${(us / 1e6).toFixed(1)} s`;
  if (size >= 1e5) return `${(us / 1e3).toFixed(0)} ms`;
  if (size >= 1e3) return `${(us / 1e3).toFixed(2)} ms`;
  return `${us.toFixed(size >= 100 || us === 0 ? 0 : 1)} µs`;
}

export const COPIES = { shared: "shared buffer", header: "header copy", full: "full copy" };

/** The name in its chain of what agents call an instance: "north-south/edge-firewall" is edge-firewall, its second edge-firewall.2. */
export const nfNameOf = (instance) => String(instance ?? "").split("/").at(-1);
