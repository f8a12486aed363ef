// One card per link: state, throughput, RTT, loss, jitter, its subnets and subflows, drain and fault buttons.

import { find, make, setData, setState, setText, stateChip } from "../dom.js";
import { clock, milliseconds, moment, percent, rate, span } from "../format.js";
import { showRows } from "../rows.js";
import { linkLabel, staleLinkLabel } from "./words.js";

const SUBFLOWS_SHOWN = 6;
const SATURATED_RATIO = 0.95;
const DIRECTION_WORDS = { both: "both directions", rx: "one direction", tx: "one direction" };

function measure(name, label) {
  return make("div", null, make("dt", null, label), make("dd", { class: "number", "data-measure": name }, "–"));
}

function build(link, index, actions) {
  const card = make("article", {
    class: "link-card live-data",
    "data-link": link.name,
    "data-series": index % 5,
    "data-shortcut": index < 9 ? index + 1 : null,
    tabindex: "-1",
    "aria-labelledby": `link-${link.name}`,
  });
  card.append(
    make("header", { class: "link-head" },
      make("div", null, make("h3", { id: `link-${link.name}` }, link.name), make("div", { class: "provider" })),
      stateChip("unknown")),
    make("p", { class: "since small soft" }),
    make("p", { class: "drain small", hidden: "" }, stateChip("warning", "drained"), " ", make("span", { class: "drain-note" })),
    make("p", { class: "tunnel small soft" }),
    make("p", { class: "metering small soft" }),
    make("p", { class: "narrow small soft" }),
    make("div", { class: "link-goodput" },
      make("div", null, make("span", { class: "big number" }, "–"), make("span", { class: "soft capacity" }), make("span", { class: "soft small saturated" })),
      make("progress", { max: 1, value: 0, "aria-label": `Utilisation of ${link.name}` })),
    make("dl", { class: "measures" }, measure("rtt", "RTT"), measure("loss", "Loss"), measure("jitter", "Jitter")),
    make("div", { class: "riding" }, make("h4", null, "Subnets and MPTCP subflows"), make("ul", { class: "subnets" }), make("ul", { class: "subflows" })),
    make("p", { class: "stale-note" }),
  );
  if (actions) card.append(controls(link, actions));
  return card;
}

function controls(link, actions) {
  const drain = make("button", { class: "button", type: "button", "data-drain": link.name });
  drain.addEventListener("click", () => actions.toggleDrain(link.name, drain.dataset.does, drain));
  if (!actions.toggleFault) return make("div", { class: "link-controls" }, drain);
  const button = make("button", { class: "button button-danger", type: "button", "data-fault": link.name }, `Black-hole ${link.name}`);
  button.addEventListener("click", () => actions.toggleFault(link.name, button.dataset.does, button));
  return make("div", { class: "link-controls" }, drain, button, make("span", { class: "fault-note" }));
}

function sinceWords(link, nowS) {
  if (!link.sinceS) return "";
  const side = link.state === "down" && DIRECTION_WORDS[link.direction] ? `, ${DIRECTION_WORDS[link.direction]}` : "";
  return `${linkLabel(link.state)} since ${clock(link.sinceS)} (${span(nowS - link.sinceS)})${link.isDrilled ? ", failover test" : side}`;
}

function tunnelWords({ tunnel }) {
  if (!tunnel) return "";
  const seen = tunnel.endpoint ? `, branch endpoint ${tunnel.endpoint}` : "";
  if (tunnel.is_up) return `WireGuard: up${seen}`;
  return tunnel.handshake_at_s ? `WireGuard: last handshake ${clock(tunnel.handshake_at_s)}${seen}` : "WireGuard: no handshake yet";
}

function meteringWords({ metering }) {
  if (!metering) return "";
  return `Metered, ${metering.monthly_gb} GB a month. Idle probing uses ${metering.probing_gb} GB and detects a failure within ${metering.detection_s} s.`;
}

function showRiding(card, link) {
  const key = JSON.stringify([link.subnets, link.subflows, link.state]);
  if (card.ridingKey === key) return;
  card.ridingKey = key;
  const tags = link.subnets.map((subnet) =>
    make("li", { class: "tag", "data-subnet": subnet.index }, `Subnet ${subnet.index}`, make("span", { class: "number" }, subnet.prefix), subnet.isDefault ? "default" : null));
  const nothing = ["down", "hold_down"].includes(link.state) ? "Subnets rerouted" : "No virtual subnets";
  find(".subnets", card).replaceChildren(...(tags.length ? tags : [make("li", { class: "soft small" }, nothing)]));
  const shown = link.subflows.slice(0, SUBFLOWS_SHOWN).map((flow) =>
    make("li", null, make("span", { class: "number" }, `${flow.local} → ${flow.remote}`), flow.isSeparated ? make("span", { class: "soft" }, " (separated)") : null));
  const more = link.subflows.length - shown.length;
  if (more > 0) shown.push(make("li", { class: "soft" }, `and ${more} more`));
  if (!link.subflows.length) shown.push(make("li", { class: "soft" }, "No subflows"));
  find(".subflows", card).replaceChildren(...shown);
}

function showDrain(card, { name, drain }) {
  find(".drain", card).hidden = !drain;
  if (drain) setText(find(".drain-note", card), `${moment(drain.since_s)} by ${drain.by}: ${drain.reason}`);
  const button = find("[data-drain]", card);
  if (!button) return;
  setData(button, "does", drain ? "undrain" : "drain");
  setText(button, `${drain ? "Undrain" : "Drain"} ${name}`);
}

function showControls(card, link) {
  const button = find("[data-fault]", card);
  if (!button) return;
  button.hidden = link.isDrilled && !link.fault; // the lab cannot end a drill
  // A fault put in behind the portal’s back is unknown here: what is down can always be restored.
  const does = link.fault || link.state === "down" ? "restore" : "blackhole";
  if (button.dataset.does !== does) {
    button.dataset.does = does;
    setText(button, does === "restore" ? `Restore ${link.name}` : `Black-hole ${link.name}`);
    button.classList.toggle("button-danger", does === "blackhole");
  }
  setText(find(".fault-note", card), link.fault ? `lab fault: ${link.fault}` : "");
}

function staleWords(link, nowS, streamStale) {
  if (streamStale) return `Stale: last update ${clock(link.measuredAtS)}`;
  if (link.isStale && !link.measuredAtS) return "No measurement yet";
  if (link.isStale) return `No measurement for ${span(nowS - link.measuredAtS)}; values from ${clock(link.measuredAtS)}`;
  return "";
}

/** Bring a card up to date, in place; the state goes in first so that it is painted with the same frame. */
function update(card, link, nowS, streamStale) {
  setData(card, "state", link.state);
  const isOld = streamStale || link.isStale;
  setState(find(".state", card), isOld ? "stale" : link.state, isOld ? staleLinkLabel(link.state) : linkLabel(link.state));
  setText(find(".since", card), sinceWords(link, nowS));
  setText(find(".tunnel", card), tunnelWords(link));
  setText(find(".metering", card), meteringWords(link));
  const limits = [
    link.measuredDownBps && `Measured download: ${rate(link.measuredDownBps)}`,
    link.measuredUpBps && `Measured upload: ${rate(link.measuredUpBps)}`,
    link.mtuBytes && `Path MTU: ${link.mtuBytes} bytes`,
  ];
  setText(find(".narrow", card), limits.filter(Boolean).join(". "));
  setText(find(".provider", card), [link.provider, link.delayMs ? `${link.delayMs} ms one way` : ""].filter(Boolean).join(" · "));
  setText(find(".big", card), rate(link.goodputBps));
  setText(find(".capacity", card), ` of ${rate(link.capacityBps)}`);
  const utilisation = link.capacityBps ? (link.goodputBps ?? 0) / link.capacityBps : 0;
  find("progress", card).value = utilisation;
  setText(find(".saturated", card), utilisation >= SATURATED_RATIO ? " · saturated" : "");
  setText(find('[data-measure="rtt"]', card), link.state === "down" ? "–" : milliseconds(link.rttMs));
  setText(find('[data-measure="loss"]', card), percent(link.lossRatio));
  setText(find('[data-measure="jitter"]', card), link.state === "down" ? "–" : milliseconds(link.jitterMs));
  setData(card, "fresh", isOld ? "stale" : "live");
  setText(find(".stale-note", card), staleWords(link, nowS, streamStale));
  showRiding(card, link);
  showDrain(card, link);
  showControls(card, link);
}

/** Show all links. actions is null for viewers, and has no toggleFault without a lab. */
export function showCards(holder, links, { nowS, streamStale, actions }) {
  if (!links.length) {
    holder.replaceChildren(make("p", { class: "empty" }, "This site pair has no links. Add an uplink on the tab WAN."));
    return;
  }
  find(":scope > .empty", holder)?.remove();
  const positions = new Map(links.map((link, index) => [link, index]));
  showRows(holder, links, {
    keyOf: (link) => link.name,
    build: (link) => build(link, positions.get(link), actions),
    update: (card, link) => update(card, link, nowS, streamStale),
  });
}
