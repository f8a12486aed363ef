// What the buttons and charts of a chain's page need from its live topic. The shapes are those of apps/chains/events.py.

const HISTORY_LIMIT = 1000;
const STALE_AFTER_S = 5; // counters come once a second

/** @typedef {ReturnType<typeof JSON.parse>} Data */

export class LiveChain {
  /** @type {Data | null} */ chain = null;
  /** @type {Data | null} */ plan = null;
  /** @type {Data | null} */ livePlan = null;
  /** @type {Data | null} */ deployment = null;
  /** @type {Data | null} */ newest = null;
  /** @type {Data[]} */ hops = [];
  /** @type {Data[]} */ history = [];

  /** @param {Data} snapshot */
  load(snapshot) {
    this.chain = snapshot.chain;
    this.plan = snapshot.plan;
    this.livePlan = snapshot.live_plan;
    this.deployment = snapshot.deployment;
    this.hops = snapshot.hops;
    this.newest = snapshot.latency.newest;
    this.history = snapshot.latency.history;
  }

  /**
   * @param {string} event
   * @param {Data} data
   */
  apply(event, data) {
    if (event === "telemetry") for (const [name, value] of Object.entries(data)) this.apply(name, value);
    else if (event === "chain_changed") this.chain = data.chain;
    else if (event === "plan_ready") this.plan = data.plan;
    else if (event === "deployment_changed") this.takeDeployment(data);
    else if (event === "hops") this.hops = data.rows;
    else if (event === "latency") this.takeLatency(data);
  }

  /** @param {Data} data */
  takeDeployment(data) {
    if (data.deployment?.epoch !== this.deployment?.epoch) this.hops = [];
    this.deployment = data.deployment;
    this.livePlan = data.live_plan ?? null;
  }

  /** @param {Data} point */
  takeLatency(point) {
    this.newest = point;
    this.history = [...this.history.filter((known) => known.at_s !== point.at_s), point].slice(-HISTORY_LIMIT);
  }

  /** Counters of the forward path. */
  get hopsThere() {
    return this.hops.filter((hop) => !hop.is_return);
  }

  get isLoaded() {
    return this.chain !== null;
  }

  get isLive() {
    return this.livePlan !== null;
  }

  /** @param {number} nowS the portal's clock */
  isFresh(nowS) {
    return this.newest !== null && nowS - this.newest.at_s <= STALE_AFTER_S;
  }
}
