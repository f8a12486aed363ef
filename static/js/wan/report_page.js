// How each link did in a month: availability by provider and link, and what is behind the figures of one link. The
// address says which month and link.

import { find, make, makeCell, setText } from "../dom.js";
import { Filter } from "../filter.js";
import { iso, milliseconds, moment, percent, rate, span, volume } from "../format.js";
import { openLive } from "../live_status.js";
import { baseLayout, draw, localStamp, token } from "../plotting.js";
import { call, failureWords } from "../rest.js";
import { zoomInto } from "../time_range.js";
import { CLASS_LABELS, throughput } from "./words.js";

const HOUR_S = 3600;
const SITES_SHOWN = 20;
const CAUSES = { providers: "providers", headquarters: "headquarters", gateway: "gateway off", unknown: "not known yet" };
const asked = new URLSearchParams(location.search);
const month = find("#month");
const filter = new Filter(showLinks);
let report = null;
let hours = [];

/** Availability with three decimals, never rounded up: 100 % means no failure at all. */
const available = (ratio) => (typeof ratio === "number" ? `${(Math.floor(ratio * 1e5) / 1e3).toFixed(ratio === 1 ? 0 : 3)} %` : "–");
/** The same, and of how much time it speaks when that is not nearly all: an hour is missing while it is rolled up. */
const availableOf = (link) => available(link.availability) + (link.known_s && link.known_s < report.until_s - report.since_s - HOUR_S ? ` of ${span(link.known_s)}` : "");
const figure = (label, text) => makeCell(label, "figure", text);
const maintenance = (row) => figure("Maintenance", row.maintenance_s ? span(row.maintenance_s) : "–");
const addressOf = (link) => `?${new URLSearchParams({ ...Object.fromEntries(new URLSearchParams(location.search)), month: month.value, ...(link && { link }) })}`;
const sum = (rows, key) => rows.reduce((total, row) => total + (row[key] ?? 0), 0);

function siteRow(site) {
  const causes = [...new Set(site.failures.map((failure) => CAUSES[failure.cause]))].join(", ");
  return make("tr", { role: "row" },
    make("th", { role: "rowheader", scope: "row" }, make("a", { href: `/sites/${site.site_id}/timeline/?since=${report.since_s}&until=${Math.ceil(report.until_s)}` }, site.site)),
    figure("Availability", availableOf(site)), figure("Outages", site.failure_count), figure("Downtime", span(site.down_s)),
    figure("Longest", site.failure_count ? span(site.longest_s) : "–"), maintenance(site), makeCell("Causes", null, causes || "–"));
}

function providerRow(name, links) {
  const knownS = sum(links, "known_s");
  return make("tr", { role: "row" }, make("th", { role: "rowheader", scope: "row" }, name || "Not set"), figure("Links", links.length),
    figure("Availability", available(knownS ? 1 - sum(links, "down_s") / knownS : null)), figure("Failures", sum(links, "failure_count")), figure("Downtime", span(sum(links, "down_s"))),
    figure("Received", volume(sum(links, "rx_bytes"))), figure("Sent", volume(sum(links, "tx_bytes"))));
}

function linkRow(link) {
  const peakBps = throughput(link.busiest_bps, link.capacity_bps);
  const busiest = peakBps === null ? "–" : `${rate(peakBps)}, ${percent(peakBps / link.capacity_bps)}`;
  return make("tr", { role: "row" },
    make("th", { role: "rowheader", scope: "row" }, make("a", { href: addressOf(link.link) }, link.link)),
    makeCell("Site", null, link.site), makeCell("Provider", null, link.provider || "–"), figure("Availability", availableOf(link)), figure("Failures", link.failure_count),
    figure("Downtime", span(link.down_s)), figure("Longest", link.failure_count ? span(link.longest_s) : "–"), maintenance(link), figure("RTT", milliseconds(link.rtt_ms_avg)),
    figure("Loss", percent(link.loss_ratio)), figure("Received", volume(link.rx_bytes)), figure("Sent", volume(link.tx_bytes)), figure("Peak", busiest));
}

const chosen = () => report?.links.find((link) => link.link === asked.get("link"));

function showLinks() {
  const sorters = Object.fromEntries(filter.headings.map(({ dataset: { sort } }) => [sort, (link) => link[sort]]));
  const shown = filter.apply(report?.links ?? [], (link) => `${link.link} ${link.site} ${link.provider}`, sorters);
  find("#links").replaceChildren(...shown.map(linkRow));
}

function showTables() {
  find("#sites").replaceChildren(...report.sites.slice(0, SITES_SHOWN).map(siteRow));
  if (report.sites.length > SITES_SHOWN) setText(find("#sites-note"), `The ${SITES_SHOWN} least available of ${report.sites.length}; the export has all`);
  const byProvider = Map.groupBy(report.links, (link) => link.provider);
  find("#providers").replaceChildren(...[...byProvider].map(([name, links]) => providerRow(name, links)));
  showLinks();
  find("#links-empty").hidden = report.links.length > 0;
}

function paint() {
  const link = chosen();
  if (!link || !globalThis.Plotly) return;
  const byHour = new Map(hours.map((row) => [row.at_s, row]));
  const times = [];
  for (let atS = report.since_s; atS < report.until_s; atS += HOUR_S) times.push(atS);
  const line = (name, axis, colour, valueOf, unit) => ({
    type: "scatter", mode: "lines", name, yaxis: axis, x: times.map(localStamp), line: { color: token(colour), width: 1.5 }, hovertemplate: `%{y:.2f} ${unit}<extra>${name}</extra>`,
    y: times.map((atS) => (byHour.has(atS) ? valueOf(byHour.get(atS)) : null)), // an hour without a measurement is a gap
  });
  const scaled = (value, factor) => (value === null ? null : value * factor);
  const layout = baseLayout();
  const axis = (title, from, to) => ({ ...layout.yaxis, title: { text: title }, domain: [from, to], rangemode: "tozero", nticks: 4 });
  Object.assign(layout, { yaxis: axis("Mbit/s", 0.7, 1), yaxis2: axis("RTT, ms", 0.36, 0.64), yaxis3: axis("Loss, %", 0, 0.3), hovermode: "x unified" });
  Object.assign(layout.xaxis, { type: "date", anchor: "y3", range: [localStamp(report.since_s), localStamp(report.until_s)], showgrid: false, fixedrange: false });
  layout.dragmode = "zoom";
  layout.shapes = link.failures.map((failure) => ({
    type: "rect", xref: "x", yref: "paper", y0: 0, y1: 1, x0: localStamp(failure.began_s), x1: localStamp(failure.ended_s), fillcolor: token("--bad"), opacity: 0.25, line: { color: token("--bad"), width: 1 },
  }));
  draw(find("#hours"), [
    line("Received", "y", "--series-0", (row) => scaled(throughput(row.rx_bps, link.capacity_bps), 1e-6), "Mbit/s"),
    line("Sent", "y", "--series-1", (row) => scaled(throughput(row.tx_bps, link.capacity_bps), 1e-6), "Mbit/s"),
    line("RTT", "y2", "--series-2", (row) => row.rtt_ms, "ms"),
    line("Loss", "y3", "--series-3", (row) => scaled(row.loss_ratio, 100), "%"),
  ], layout);
  zoomInto(find("#hours"));
}

async function showOne(link) {
  find("#one").hidden = false;
  const site = report.sites.find((each) => each.site === link.site);
  for (const form of document.querySelectorAll("#one form")) form.action = `/sites/${site.site_id}/timeline/`;
  setText(find("#one-title"), `${link.link} in ${month.value}`);
  find("#failures").replaceChildren(...link.failures.map(({ began_s: fromS, ended_s: untilS }) => make("tr", null,
    ...[fromS, untilS].map((atS) => make("td", null, make("time", { datetime: iso(atS) }, moment(atS)))), make("td", { class: "figure" }, span(untilS - fromS)))));
  find("#volumes").replaceChildren(...link.classes.map((row) => make("tr", null, make("th", { scope: "row" }, CLASS_LABELS[row.name]),
    ...[row.rx_bytes, row.tx_bytes].map((bytes) => make("td", { class: "figure" }, volume(bytes))))));
  find("#volumes-empty").hidden = link.classes.length > 0;
  find("#failures-empty").hidden = link.failures.length > 0;
  if (document.activeElement === document.body) find("#one-title").focus(); // not from somebody who goes through the months by keys
  const about = report;
  const { samples } = await call("GET", `/api/v1/wan/samples/?link=${encodeURIComponent(link.link)}&since=${report.since_s}&resolution=1h`);
  if (about !== report) return;
  hours = samples;
  paint();
}

async function load() {
  const wanted = month.value;
  for (const link of find("#export").children) {
    const query = new URLSearchParams(link.search);
    query.set("month", wanted);
    link.search = query;
  }
  try {
    const answer = await call("GET", `/api/v1/wan/report/?month=${wanted}`);
    if (wanted !== month.value) return; // another one was chosen meanwhile
    report = answer;
    find("#failure").replaceChildren();
    showTables();
    if (chosen()) await showOne(chosen());
  } catch (error) {
    find("#failure").replaceChildren(make("p", { class: "notice", "data-level": "error" }, failureWords(error)));
  }
}

if ([...month.options].some((option) => option.value === asked.get("month"))) month.value = asked.get("month");
month.addEventListener("change", () => {
  history.replaceState(null, "", addressOf(asked.get("link")));
  load();
});
addEventListener("load", paint);
addEventListener("themechange", paint);
load();
openLive(() => {});
