// A hybrid chain as a picture: layout.js places its parts, chain-graph.css colours them. Arrow keys walk it; the same facts
// stand in tables.

import { findAll, make, makeSvg, setText } from "../dom.js";
import { formulaOf, layoutOf, serverOf } from "./layout.js";
import { COPIES } from "./words.js";

const NARROW_PX = 560;
const SMALLEST_ZOOM = 0.72; // below this the words are too small: the box scrolls instead
const TIP_PX = 8; // an arrow's tip, along the line
const POINT_LABELS = { ingress: "in", egress: "out", mirror: "⋔", merge: "⊕" };

const centred = (box) => ({ x: box.x + box.width / 2, y: box.y + box.height / 2 });

const groupOf = ({ server, x, y, width, height }) =>
  makeSvg("g", { class: "server" }, makeSvg("rect", { x, y, width, height, rx: 6 }), makeSvg("text", { x: x + 8, y: y + 15 }, server));

/** Text of a box as HTML: SVG breaks no lines. */
const boxOf = ({ id, index, label, x, y, width, height }, classes) =>
  makeSvg("g", { class: `node nf ${classes}`, "data-id": id }, makeSvg("rect", { x, y, width, height, rx: 6 }),
    makeSvg("foreignObject", { x, y, width, height }, make("div", { class: "nf-name" }, `${index + 1} ${label}`)));

function pointOf(node) {
  const { x, y } = centred(node);
  return makeSvg("g", { class: `node point ${node.kind}`, "data-id": node.id },
    makeSvg("circle", { cx: x, cy: y, r: node.width / 2 }), makeSvg("text", { x, y }, POINT_LABELS[node.kind]));
}

/** An arrow from the far side of one node to the near side of the next, along the way that packets take. */
function edgeOf({ id, copy, isWire }, from, to, isDown) {
  const [start, end] = [centred(from), centred(to)];
  if (isDown) [start.y, end.y] = [from.y + from.height, to.y];
  else [start.x, end.x] = [from.x + from.width, to.x];
  const [half, tip] = isDown ? [(start.y + end.y) / 2, end.y - TIP_PX] : [(start.x + end.x) / 2, end.x - TIP_PX];
  const line = isDown
    ? `M${start.x} ${start.y}C${start.x} ${half} ${end.x} ${half} ${end.x} ${tip}`
    : `M${start.x} ${start.y}C${half} ${start.y} ${half} ${end.y} ${tip} ${end.y}`;
  const arrow = isDown ? `M${end.x} ${end.y}l-5-${TIP_PX}h10z` : `M${end.x} ${end.y}l-${TIP_PX}-5v10z`;
  return makeSvg("g", { class: `edge ${copy} ${isWire ? "wire" : ""}`, "data-id": id },
    makeSvg("path", { class: "way", d: line }), makeSvg("path", { class: "tip", d: arrow }));
}

/** What a node of the picture is, in a sentence. */
function wordsOf(node, notes) {
  const where = node.server ? ` on ${node.server}` : "";
  if (node.kind === "nf") return notes[node.index] || `${node.label}${where}`;
  if (node.kind === "mirror") return `Mirror${where}: sends the packet to ${node.branches} branches`;
  if (node.kind === "merge") return `Merge${where}: combines ${node.branches} branches into one packet`;
  return node.kind === "ingress" ? "Ingress at the attachment point" : "Egress at the attachment point, in the original order";
}

function legend() {
  const row = (name, words) => make("li", null, make("span", { class: "line", "data-line": name }), words);
  return make("ul", { class: "legend graph-legend" },
    row("shared", COPIES.shared), row("header", COPIES.header), row("full", COPIES.full), row("wire", "between servers"),
    make("li", null, "⋔ mirror"), make("li", null, "⊕ merge"));
}

/** One picture in the element `holder`. Its `notes` describe the network functions, by index. */
export class ChainGraph {
  constructor(holder, { label }) {
    Object.assign(this, { holder, notes: {}, label, root: null, chosen: null, marks: {} });
    this.canvas = makeSvg("svg", { class: "graph-canvas", "aria-hidden": "true" });
    this.scroll = make("div", { class: "graph-scroll", tabindex: 0, role: "group", "aria-roledescription": "graph" }, this.canvas);
    this.formula = make("p", { class: "formula" });
    this.told = make("p", { class: "graph-told small", "aria-live": "polite" });
    holder.replaceChildren(this.formula, this.scroll, this.told, legend());
    this.scroll.addEventListener("keydown", (event) => this.walk(event));
    this.scroll.addEventListener("blur", () => this.choose(null));
    this.canvas.addEventListener("pointerover", (event) => this.point(event.target.closest(".node")));
    this.canvas.addEventListener("pointerleave", () => this.point(null));
    new ResizeObserver(() => this.fit()).observe(holder);
  }

  /** Draw a plan's NODE; marks name network functions by index: {changed: [..], alarmed: [..]}. */
  show(root, marks = {}) {
    const key = JSON.stringify([root, marks]);
    if (key === this.key) return;
    Object.assign(this, { key, root, marks, chosen: null });
    setText(this.formula, formulaOf(root));
    this.draw();
  }

  draw() {
    const direction = this.holder.clientWidth < NARROW_PX ? "down" : "right";
    const { nodes, edges, groups, width, height } = (this.layout = layoutOf(this.root, direction));
    const classesOf = (node) => Object.keys(this.marks).filter((name) => this.marks[name].includes(node.index)).join(" ");
    const byId = new Map(nodes.map((node) => [node.id, node]));
    this.canvas.setAttribute("viewBox", `0 0 ${width} ${height}`);
    this.canvas.replaceChildren(
      ...groups.map(groupOf),
      ...edges.map((edge) => edgeOf(edge, byId.get(edge.from), byId.get(edge.to), direction === "down")),
      ...nodes.map((node) => (node.kind === "nf" ? boxOf(node, classesOf(node)) : pointOf(node))),
    );
    this.order = nodes.map((node) => node.id).sort((one, other) => this.compare(one, other));
    const servers = [...new Set(groups.map((group) => group.server))];
    this.scroll.setAttribute("aria-label", `${this.label}: ${formulaOf(this.root)}; on ${servers.join(", ") || serverOf(this.root)}. Use the arrow keys to navigate.`);
    Object.assign(this.holder.dataset, { nodes: nodes.length, edges: edges.length, groups: groups.length, direction });
    this.fit();
  }

  compare(one, other) {
    const [left, right] = [one, other].map((id) => centred(this.layout.nodes.find((node) => node.id === id)));
    return this.layout.direction === "down" ? left.y - right.y || left.x - right.x : left.x - right.x || left.y - right.y;
  }

  fit() {
    if (!this.layout || !this.holder.clientWidth) return;
    const direction = this.holder.clientWidth < NARROW_PX ? "down" : "right";
    if (direction !== this.layout.direction) {
      this.draw();
      return;
    }
    this.zoom = Math.max(SMALLEST_ZOOM, Math.min(1, this.scroll.clientWidth / this.layout.width));
    this.canvas.setAttribute("width", Math.ceil(this.layout.width * this.zoom));
    this.canvas.setAttribute("height", Math.ceil(this.layout.height * this.zoom));
  }

  walk(event) {
    const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
    if (event.altKey || event.ctrlKey || event.metaKey || !this.order) return;
    if (event.key === "Escape") this.choose(null);
    if (event.key !== "Home" && event.key !== "End" && !step) return;
    event.preventDefault();
    const at = this.order.indexOf(this.chosen);
    const last = this.order.length - 1;
    const next = event.key === "Home" ? 0 : event.key === "End" ? last : Math.max(0, Math.min(last, at + step));
    this.choose(this.order[next]);
  }

  /** Choose what the pointer is on; beside all nodes, what the keyboard chose stays. */
  point(element) {
    if (element || document.activeElement !== this.scroll) this.choose(element?.dataset.id ?? null);
  }

  choose(id) {
    if (id === this.chosen) return;
    this.chosen = id;
    this.mark("chosen", [id]);
    const node = id && this.layout.nodes.find((each) => each.id === id);
    if (node && document.activeElement === this.scroll) {
      this.scroll.scrollTo({ left: centred(node).x * this.zoom - this.scroll.clientWidth / 2 });
    }
    setText(this.told, node ? wordsOf(node, this.notes) : "");
  }

  /** Give a class to the parts with these ids, and take it from all others. */
  mark(name, ids) {
    for (const part of findAll("[data-id]", this.canvas)) part.classList.toggle(name, ids.includes(part.dataset.id));
  }

  /** Mark two network functions, as when their row in a table has the focus. */
  markPair(...indexes) {
    this.mark("pair", indexes.map((index) => `nf-${index}`));
  }

  /** Draw the way of one packet: indexes of the network functions it met; the last one may have dropped it. */
  markPath(indexes, droppedIndex = null) {
    if (!this.layout) return;
    const isOnWay = ({ id, kind, index, leaves }) =>
      id === "ingress-1" || indexes.includes(index) || leaves?.some((leaf) => indexes.includes(leaf)) || (kind === "egress" && droppedIndex === null);
    const nodes = indexes.length ? this.layout.nodes.filter(isOnWay).map((node) => node.id) : [];
    const edges = this.layout.edges.filter((edge) => nodes.includes(edge.from) && nodes.includes(edge.to)).map((edge) => edge.id);
    this.mark("path", [...nodes, ...edges]);
    this.mark("dropped", [`nf-${droppedIndex}`]);
    if (nodes.length) this.holder.dataset.path = nodes.join(" ");
  }
}

/** The picture in a holder, made once. */
export function graphIn(holder, options) {
  holder.chainGraph ??= new ChainGraph(holder, options);
  return holder.chainGraph;
}
