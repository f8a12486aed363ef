// What the page knows about a site pair: loaded from the snapshot, kept by events. The shapes are those of apps/wan/events.py.

import { moment } from "../format.js";
import { agentOf, throughput } from "./words.js";

const STALE_AFTER_S = 3;
/** When a link's next measurement is overdue. It may be a fast sample or the summary of a minute. */
export const staleAfterS = (row) => STALE_AFTER_S + 2 * Math.max(row.interval_s ?? 0, row.metering?.probe_interval_s ?? 0);
const FAILOVER_LIMIT = 50;

const valueOr = (value, otherwise = null) => (value === undefined ? otherwise : value);

export class WanModel {
  constructor(history) {
    this.history = history;
    this.isLoaded = false;
    this.linkRows = new Map();
    this.subnetRows = [];
    this.mapping = {};
    this.subflows = [];
    this.failovers = [];
    this.agents = new Map();
    this.pair = null;
    this.epoch = null;
    this.drills = [];
  }

  load(data) {
    this.isLoaded = true;
    this.linkRows.clear();
    this.takeParts(data);
    this.takeMap(data.map);
    this.subflows = data.subflows ?? [];
    this.agents = new Map((data.agents ?? []).map((row) => [row.device, agentOf(row)]));
    this.failovers = data.failovers ?? [];
    this.history.clear();
    this.takeGoodput(data);
  }

  takeGoodput(data) {
    for (const row of data.goodput ?? []) this.history.add(row.link, row.at_s, row.bps, this.linkRows.get(row.link)?.interval_s);
  }

  /** What people entered, and where the pair stands; a measurement that is held is newer than what comes along. */
  takeParts(data) {
    if (data.pair) this.pair = data.pair;
    if (data.links) this.linkRows = new Map(data.links.map((row) => [row.name, { ...row, ...measurementOf(this.linkRows.get(row.name)) }]));
    if (data.virtual_subnets) this.subnetRows = data.virtual_subnets;
    if (data.drills) this.drills = data.drills;
  }

  takeMap(map) {
    if (!map) return;
    this.mapping = map.mapping ?? {};
    this.epoch = map;
  }

  /** Take one event; returns the failover when a new one began. */
  apply(event, data, atS) {
    if (event === "telemetry") {
      for (const row of Object.values(data)) this.takeMeasurement(row, atS);
      return null;
    }
    this.takeParts(data);
    this.takeGoodput(data);
    if (data.link) this.mergeLink(data.link);
    this.takeMap(data.map);
    if (data.agent) this.agents.set(data.agent.device, agentOf(data.agent));
    if (data.subflows) this.subflows = data.subflows;
    return data.failover ? this.mergeFailover(data.failover) : null;
  }

  mergeLink(row) {
    this.linkRows.set(row.name, { ...this.linkRows.get(row.name), ...row });
  }

  takeMeasurement(row, atS) {
    this.mergeLink(row);
    this.history.add(row.name, row.at_s ?? atS, row.goodput_bps, row.interval_s);
  }

  /** A link that loses packets is shown as lossy, also while the gateways still use it. */
  shownRow(row) {
    if (row.state !== "up" || !row.high_loss_ratio) return row;
    return { ...row, state: "lossy", since_s: null, loss_ratio: row.high_loss_ratio };
  }

  get shownRows() {
    return [...this.linkRows.values()].map((row) => this.shownRow(row));
  }

  mergeFailover(failover) {
    const index = this.failovers.findIndex((known) => known.id === failover.id);
    if (index >= 0) {
      this.failovers[index] = failover;
      return null;
    }
    this.failovers = [failover, ...this.failovers]
      .sort((one, other) => other.detected_at_s - one.detected_at_s)
      .slice(0, FAILOVER_LIMIT);
    return failover;
  }

  /** The pair as its list shows it, with the links' newest measurements. */
  get pairNow() {
    const links = this.shownRows;
    const lossy = links.filter((row) => row.state === "lossy").map((row) => row.name);
    if (this.pair.state !== "up" || !lossy.length) return { ...this.pair, links };
    return { ...this.pair, links, state: "degraded", since_s: null, message: `Packet loss on ${lossy.join(", ")}.` };
  }

  /** Which map is in force, and why. */
  get epochWords() {
    if (!this.epoch) return "";
    const { number, reason, actor, at_s: atS } = this.epoch;
    return [`Revision ${number}`, moment(atS), reason, actor && `by ${actor}`].filter(Boolean).join(" · ");
  }

  /** Virtual subnets with the link each rides on now. */
  get subnets() {
    return this.subnetRows.map((row) => ({
      index: row.index,
      prefix: row.prefix,
      isDefault: Boolean(row.is_default),
      link: this.mapping[String(row.index)] ?? "",
      home: row.home ?? "",
    }));
  }

  /** Links with everything a card shows. */
  links(nowS) {
    const subnets = this.subnets;
    return this.shownRows.map((row) => ({
      name: row.name,
      provider: row.provider ?? "",
      state: row.state ?? "unknown",
      direction: row.direction ?? "",
      sinceS: valueOr(row.since_s),
      capacityBps: valueOr(row.capacity_bps),
      isSpare: row.is_spare ?? false,
      delayMs: valueOr(row.delay_ms),
      goodputBps: row.state === "down" ? 0 : throughput(row.goodput_bps, row.capacity_bps),
      rttMs: valueOr(row.rtt_ms),
      jitterMs: valueOr(row.jitter_ms),
      lossRatio: valueOr(row.loss_ratio),
      measuredAtS: valueOr(row.at_s),
      isStale: !row.at_s || nowS - row.at_s > staleAfterS(row),
      metering: row.metering ?? null,
      drain: row.drain ?? null,
      fault: row.fault ?? "",
      isDrilled: this.drills.some((drill) => drill.link === row.name && drill.state === "running"),
      mtuBytes: valueOr(row.mtu_bytes),
      measuredDownBps: valueOr(row.measured_down_bps),
      measuredUpBps: valueOr(row.measured_up_bps),
      tunnel: row.tunnel ?? null,
      subnets: subnets.filter((subnet) => subnet.link === row.name),
      subflows: this.subflows.filter((flow) => flow.link === row.name && nowS < (flow.until_s ?? Infinity)).map(subflowOf),
    }));
  }
}

const MEASURED = ["at_s", "interval_s", "goodput_bps", "rx_bps", "tx_bps", "rtt_ms", "jitter_ms", "loss_ratio", "high_loss_ratio"];
const measurementOf = (row) => (row?.at_s ? Object.fromEntries(MEASURED.map((name) => [name, row[name]])) : {});

// A subflow's RTT is left out: TCP updates it only while that end sends, so it can contradict the link's.
const subflowOf = (row) => ({ local: row.local, remote: row.remote, isSeparated: Boolean(row.is_separated) });
