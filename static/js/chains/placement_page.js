// Where all chains would run together: state first, then why, servers, chains, and what was before.

import { find, make, setData, setState, setText, stateChip } from "../dom.js";
import { Filter } from "../filter.js";
import { moment, percent, rate, span } from "../format.js";
import { openLive } from "../live_status.js";
import { failureWords } from "../rest.js";
import { apply, place, placementGet, placements, plan, rollback } from "./api.js";
import { JobsLine } from "./jobs_line.js";
import { numberOf } from "./model.js";
import { count, duration, packetRate } from "./words.js";

const TERMS = [
  ["missed", "Weight of rejected chains", (value) => value.toFixed(1)],
  ["crossed", "Servers crossed, all chains", (value) => value.toFixed(2)],
  ["mean_us", "Mean latency", duration],
  ["copies", "Instances", count],
];
const REASONS = { slo: "target", pin: "pinned", single: "one instance", link: "link", capacity: "capacity" };
const SORTERS = { chain: (chain) => chain.name, p99: (chain) => chain.p99_us, target: (chain) => chain.slo_p99_us, moved: (chain) => chain.moved_buckets };
const filter = new Filter(() => shown?.chains && showChains(shown));
let shown = null;
let line = null; // only those who may operate have one

const figure = (...children) => make("td", { class: "figure" }, ...children);
const named = (name) => make("th", { scope: "row" }, make("a", { href: `/chains/${encodeURIComponent(name)}/` }, name));

function fail(error) {
  find("#failure").replaceChildren(make("div", { class: "notice", "data-level": "error" }, stateChip("error", "not loaded"), make("span", null, failureWords(error))));
}

function bar(label, value, most, words) {
  return make("td", null, make("div", { class: "load-bar" }, make("progress", { max: most || 1, value: Math.min(value, most || 1), "aria-label": label }), make("span", { class: "number" }, words)));
}

function showVerdict(placement) {
  const holder = find("#verdict");
  const made = `Computed ${moment(Date.parse(placement.created_at) / 1000)}${placement.created_by ? ` by ${placement.created_by}` : ""} in ${span(placement.took_s)}.`;
  const refused = placement.rejected.length;
  if (placement.kind === "infeasible") {
    setData(holder, "state", "down");
    setState(find(".state", holder), "failed", "no placement");
    setText(find(".verdict-words", holder), `${placement.message} ${made}`);
    return;
  }
  setData(holder, "state", refused ? "degraded" : "up");
  setState(find(".state", holder), refused ? "degraded" : "up", refused ? `${refused} rejected` : "all admitted");
  const moved = placement.previous ? ` ${count(placement.moved_buckets)} of ${count(placement.moved_buckets + placement.kept_buckets)} flow buckets moved from placement ${placement.previous}.` : "";
  setText(find(".verdict-words", holder), `${placement.admitted} of ${placement.admitted + refused} chains admitted, each predicted to meet its p99 target.${moved} ${made}`);
  setText(find(".total", holder), `placement ${placement.id}`);
}

function showTerms(placement) {
  find("#terms").replaceChildren(...TERMS.map(([name, words, format]) => make("tr", { "data-term": name }, make("th", { scope: "row" }, words),
    figure(format(placement.terms[name])), figure(format(placement.bounds[name])), figure(placement.gaps[name] < 1e-9 ? "optimal" : percent(placement.gaps[name])))));
}

function showServers(placement) {
  find("#servers").replaceChildren(...placement.servers.map((server) => make("tr", { "data-server": server.name }, make("th", { scope: "row" }, server.name),
    bar(`${server.name}: cores allocated`, server.cores_owned, server.cores, `${server.cores_owned.toFixed(1)} of ${server.cores.toFixed(1)} cores`),
    bar(`${server.name}: cores busy`, server.cores_busy, server.cores, `${server.cores_busy.toFixed(2)} of ${server.cores.toFixed(1)} cores`),
    bar(`${server.name}: link`, server.link_used_bps, server.link_bps, `${rate(server.link_used_bps)} of ${rate(server.link_bps)}`))));
}

/** The instances of a chain are many: they are listed when somebody opens them. */
function sharesOf(placement, chain) {
  const details = make("details", null, make("summary", null, `${chain.nfs.length} NFs`));
  details.addEventListener("toggle", () => {
    if (!details.open || details.children.length > 1) return;
    details.append(make("ul", null, ...chain.nfs.map((nf) => make("li", null, make("strong", null, nf.name), ": ",
      nf.shares.map((share) => `${share.instance} ${percent(share.buckets / placement.buckets)}`).join(", ")))));
  });
  return details;
}

/** Plan a chain as it is placed, and apply that; whether it is live then. */
async function applyStep(placement, { name }) {
  const planned = await line.run(`Plan ${name}`, () => plan(name, { placement: placement.id }));
  if (!planned?.result?.is_feasible) return false;
  const applied = await line.run(`Apply ${name}`, () => apply(planned.result.plan));
  return applied?.state === "succeeded";
}

/** One chain after the other, up to the first that cannot be applied. */
async function applyAll(placement) {
  for (const chain of placement.chains) if (!(await applyStep(placement, chain))) return;
}

function stepsOf(placement, chain) {
  if (!line) return null;
  const step = (words, run) => make("button", { class: "button button-small", type: "button", "aria-label": `${words}: ${chain.name}`, onclick: run }, words);
  return make("td", { class: "steps" }, step("Apply", () => applyStep(placement, chain)), " ", step("Roll back", () => line.run(`Roll back ${chain.name}`, () => rollback(chain.name))));
}

function showChains(placement) {
  find("#apply-all")?.replaceChildren(make("button", { class: "button", type: "button", onclick: () => applyAll(placement) }, "Apply all"));
  find("#placed").replaceChildren(...filter.apply(placement.chains, (chain) => `${chain.name} ${chain.servers.join(" ")}`, SORTERS).map((chain) => make("tr", { "data-chain": chain.name }, named(chain.name), make("td", null, chain.servers.join(", ")),
    figure(duration(chain.p99_us)), figure(chain.slo_p99_us === null ? "no target" : duration(chain.slo_p99_us)), figure(percent(chain.busy_limit)),
    figure(count(chain.moved_buckets)), make("td", null, sharesOf(placement, chain)), stepsOf(placement, chain))));
  find("#rejected-panel").hidden = placement.rejected.length === 0;
  find("#rejected").replaceChildren(...placement.rejected.map((chain) => make("tr", { "data-chain": chain.name }, named(chain.name), figure(String(chain.weight)), figure(packetRate(chain.rate_pps)),
    make("td", { class: "reason" }, stateChip("failed", REASONS[chain.reason] ?? chain.reason), " ", chain.message))));
}

async function show(id) {
  const placement = await placementGet(id);
  shown = placement;
  find("#empty").hidden = true;
  find("#placement").hidden = placement.kind === "infeasible";
  showVerdict(placement);
  if (placement.kind === "infeasible") return;
  showTerms(placement);
  showServers(placement);
  showChains(placement);
}

async function showOlder() {
  const rows = await placements();
  find("#older").replaceChildren(...rows.map((row) => make("tr", { "data-placement": row.id },
    make("th", { scope: "row" }, make("button", { class: "button button-small", type: "button", "aria-current": row.id === shown?.id ? "true" : null, onclick: () => show(row.id).then(showOlder).catch(fail) }, `placement ${row.id}`)),
    make("td", null, moment(Date.parse(row.created_at) / 1000)), figure(count(row.admitted)), figure(count(row.rejected)), figure(count(row.moved_buckets)), figure(span(row.took_s)))));
  return rows;
}

async function showNewest() {
  try {
    const [newest] = await placements();
    if (newest) await show(newest.id);
    else {
      find("#empty").hidden = false;
      setState(find("#verdict .state"), "idle", "no placement");
      setText(find("#verdict .verdict-words"), "No placement has been computed yet.");
    }
    await showOlder();
  } catch (error) {
    fail(error);
  }
}

function wire(stream) {
  line = new JobsLine(find("#job"), stream);
  addEventListener("chainbusy", () => { find("#place").disabled = line.isBusy; });
  find("#place-form").addEventListener("submit", async (event) => {
    event.preventDefault();
    const job = await line.run("Placement", () => place({ instance_cores: numberOf(find("#instance-cores").value), is_fresh: find("#is-fresh").checked }));
    if (job?.state === "succeeded") await showNewest();
  });
}

openLive((stream) => {
  if (find("#placement-page").dataset.canOperate === "true") wire(stream);
  stream.subscribe("chains", () => showNewest(), (event) => { if (event === "placement_ready") showNewest(); }, fail);
});
