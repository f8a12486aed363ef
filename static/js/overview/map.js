// Draws the topology map as SVG. Elements are kept by key, so focus and tooltips survive an update.

import { find, makeSvg, setText } from "../dom.js";
import { showRows } from "../rows.js";
import { CARD_PX, WORST_FIRST, networkOf, sceneOf } from "./scene.js";
import { Viewport } from "./viewport.js";

const SYMBOL_RADIUS = 8;
const DISC = "M-8 0a8 8 0 1 0 16 0 8 8 0 1 0-16 0";
// TABLE: state -> outline and sign, the same as on the badges.
const SYMBOLS = {
  up: [DISC, "M-3.5 .3-1 2.8 3.6-2.4"],
  degraded: ["M0-9 9.5 7.5h-19Z", "M0-2.5v3.5M0 4.5v.1"],
  down: ["M-3.5-8.5h7l5 5v7l-5 5h-7l-5-5v-7Z", "M-3-3 3 3M3-3-3 3"],
  unknown: [DISC, "M-2.3-2c0-3 4.6-3 4.6 0 0 1.6-2.3 1.6-2.3 3.2M0 4.2v.1"],
  idle: [DISC, "M-3.5 0h7"],
};
const SITE_ICON = "M-7 10V-10H7V10M-10.5 10h21M-3-5.5h1M2-5.5h1M-3-1.5h1M2-1.5h1M-2 10V4h4v6";
const HUB_ICON = "M-3.5-11h7v7h-7ZM-11 4h7v7h-7ZM4 4h7v7H4ZM0-4v4M-7.5 4V0h15v4";
const LINK_STATES = { up: "up", degraded: "degraded", down: "down", unknown: "no data", idle: "not monitored" };
const SIGN_FROM_PX = 5;
const REDRAWN_SITES_MAX = 200;
const SETTLE_MS = 150;

function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
}

const at = ({ x, y }) => `translate(${x.toFixed(1)} ${y.toFixed(1)})`;
const symbolOf = (state, hasSign) => [makeSvg("path", { class: "symbol", d: SYMBOLS[state][0] }), hasSign && makeSvg("path", { class: "sign", d: SYMBOLS[state][1] })];
const hasSign = (site) => site.radius >= SIGN_FROM_PX;

function buildSite(site) {
  const card = site.isCard && [
    makeSvg("rect", { class: "card", x: -CARD_PX, y: -CARD_PX, width: 2 * CARD_PX, height: 2 * CARD_PX, rx: 11 }),
    makeSvg("path", { class: "icon", d: site.isHub ? HUB_ICON : SITE_ICON }),
    makeSvg("g", { transform: at({ x: CARD_PX - 2, y: 2 - CARD_PX }) }, symbolOf(site.state, true)),
  ];
  return makeSvg("a", { class: "site", href: `/sites/${site.id}/`, "data-state": site.state }, makeSvg("title"), card || symbolOf(site.state, hasSign(site)));
}

function updateSite(element, site) {
  const scale = site.isCard ? "" : ` scale(${(site.radius / SYMBOL_RADIUS).toFixed(2)})`;
  setAttributes(element, { transform: at(site) + scale, tabindex: site.label ? 0 : -1 });
  setText(element.firstChild, `${site.name}: ${site.status}`);
}

const describe = ({ ends, members }) => [`${ends[0].name} – ${ends[1].name}`, ...members.slice(0, 8).map(({ name, state }) => `${name}: ${LINK_STATES[state]}`)].join("\n");

function updateLink(element, link) {
  setAttributes(element, { href: link.url, "data-state": link.state, tabindex: link.label ? 0 : -1 });
  const [title, ...paths] = element.children;
  setText(title, describe(link));
  for (const path of paths) setAttributes(path, { d: link.path });
}

const buildLink = () => makeSvg("a", { class: "link" }, makeSvg("title"), makeSvg("path", { class: "target" }), makeSvg("path", { class: "wire" }));
const buildPill = () => makeSvg("a", { class: "pill", tabindex: -1 }, makeSvg("rect"), makeSvg("text", { y: 4 }));

function updatePill(element, { label, url, state }) {
  const { width, height, text } = label;
  setAttributes(element, { href: url, "data-state": state, transform: at(label) });
  setAttributes(element.firstChild, { x: -width / 2, y: -height / 2, width, height, rx: height / 2 });
  setText(element.lastChild, text);
}

const buildLabel = (site) => makeSvg("a", { class: "label", href: `/sites/${site.id}/`, tabindex: -1 }, makeSvg("text"), makeSvg("text", { class: "note", y: 13 }));

function updateLabel(element, { label, state }) {
  setAttributes(element, { transform: at(label), "data-state": state });
  setAttributes(element.firstChild, { y: label.note ? -3 : 4.5 });
  setText(element.firstChild, label.text);
  setText(element.lastChild, label.note);
}

function textMeasurer(element) {
  const context = document.createElement("canvas").getContext("2d");
  context.font = `600 13px ${getComputedStyle(element).fontFamily}`;
  return (text) => context.measureText(text).width;
}

export class TopologyMap {
  #network = null;
  #frame = null;
  #drawn = null;
  #settling = null;

  constructor(svg) {
    this.svg = svg;
    const background = WORST_FIRST.toReversed().map((state) => makeSvg("path", { class: "wire", "data-state": state }));
    svg.append(makeSvg("g", { class: "background" }, background), makeSvg("g", { class: "links" }), makeSvg("g", { class: "sites" }));
    // Screen readers and the keyboard get the names from the links and sites themselves.
    svg.append(...["pills", "labels"].map((layer) => makeSvg("g", { class: layer, "aria-hidden": "true" })));
    this.widthOf = textMeasurer(svg);
    this.viewport = new Viewport(svg, () => this.#onMove());
    new ResizeObserver(() => this.#drawSoon()).observe(svg.parentElement);
  }

  /** Show new data at the present zoom; another layout starts with all sites in view. */
  show(data) {
    if (this.#network?.isGeographic !== data.is_geographic) this.viewport.reset();
    this.#network = networkOf(data);
    this.#drawSoon();
  }

  /** Many sites take too long to draw in every frame: move their picture, and draw once the view has settled. */
  #onMove() {
    if (!(this.#drawn?.count > REDRAWN_SITES_MAX)) return this.#drawSoon();
    const { x, y, zoom } = this.viewport;
    const scale = zoom / this.#drawn.zoom;
    this.svg.style.transform = `translate(${x - this.#drawn.x * scale}px, ${y - this.#drawn.y * scale}px) scale(${scale})`;
    clearTimeout(this.#settling);
    this.#settling = setTimeout(() => this.#drawSoon(), SETTLE_MS);
    return undefined;
  }

  #drawSoon() {
    this.#frame ??= requestAnimationFrame(() => {
      this.#frame = null;
      if (this.#network) this.#draw();
    });
  }

  #draw() {
    const { svg } = this;
    const { width, height } = svg.parentElement.getBoundingClientRect();
    const scene = sceneOf(this.#network, { width, height }, this.viewport, this.widthOf);
    const { x, y, zoom } = this.viewport;
    this.#drawn = { x, y, zoom, count: scene.sites.length };
    this.viewport.zoomMax = scene.zoomMax;
    svg.style.transform = "";
    setAttributes(svg, { viewBox: `${-width / 2} ${-height / 2} ${width} ${height}`, "data-crowded": scene.isCrowded });
    for (const path of find(".background", svg).children) setAttributes(path, { d: scene.background[path.dataset.state] });
    showRows(find(".links", svg), scene.links.toReversed(), { keyOf: (link) => link.key, build: buildLink, update: updateLink });
    showRows(find(".pills", svg), scene.links.filter((link) => link.label), { keyOf: (link) => link.key, build: buildPill, update: updatePill });
    const sites = scene.sites.toReversed().sort((one, other) => one.layer - other.layer);
    const keyOf = (site) => `${site.id} ${site.state} ${site.isCard} ${site.isHub} ${hasSign(site)}`;
    showRows(find(".sites", svg), sites, { keyOf, build: buildSite, update: updateSite });
    showRows(find(".labels", svg), sites.filter((site) => site.label), { keyOf: (site) => site.id, build: buildLabel, update: updateLabel });
  }
}
