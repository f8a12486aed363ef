// Zoom and pan by mouse, touch, keyboard and buttons. The plain wheel and, until zoomed in, a vertical swipe scroll the page.

import { findAll } from "../dom.js";

const ZOOM_STEP = 1.8;
const PAN_STEP_PX = 80;
const DRAG_FROM_PX = 5;
const ARROWS = { ArrowLeft: [1, 0], ArrowRight: [-1, 0], ArrowUp: [0, 1], ArrowDown: [0, -1] };
const clamp = (value, limit) => Math.max(-limit, Math.min(limit, value));

/** A point at (x, y) from the centre of the fitted picture appears at (x * zoom + this.x, y * zoom + this.y). */
export class Viewport {
  zoom = 1;
  zoomMax = 1;
  x = 0;
  y = 0;
  #pointers = new Map();
  #draggedPx = 0;

  constructor(element, onChange) {
    this.element = element;
    this.onChange = onChange;
    for (const button of findAll("[data-zoom]", element.parentElement)) button.addEventListener("click", () => this.#press(button.dataset.zoom));
    element.addEventListener("keydown", (event) => !event.ctrlKey && !event.metaKey && !event.altKey && this.#press(event.key) && event.preventDefault());
    element.addEventListener("dblclick", (event) => this.#move(ZOOM_STEP, this.#pointOf(event)));
    element.addEventListener("wheel", (event) => this.#wheel(event), { passive: false });
    element.addEventListener("pointerdown", (event) => {
      if (event.button) return;
      this.#pointers.set(event.pointerId, this.#pointOf(event));
      this.#draggedPx = 0;
    });
    addEventListener("pointermove", (event) => this.#drag(event));
    for (const type of ["pointerup", "pointercancel"]) addEventListener(type, (event) => this.#pointers.delete(event.pointerId));
    element.addEventListener("dragstart", (event) => event.preventDefault());
    // A drag that began on a site is no click on it.
    element.addEventListener("click", (event) => event.detail && this.#draggedPx > DRAG_FROM_PX && event.preventDefault());
  }

  reset() {
    this.#move(1 / this.zoom);
  }

  #pointOf({ clientX, clientY }) {
    const box = this.element.parentElement.getBoundingClientRect();
    return [clientX - box.left - box.width / 2, clientY - box.top - box.height / 2];
  }

  /** Return whether the key means something here. */
  #press(key) {
    const factor = { "+": ZOOM_STEP, "=": ZOOM_STEP, "-": 1 / ZOOM_STEP, 0: 1 / this.zoom }[key];
    const arrow = this.zoom > 1 && ARROWS[key];
    if (factor) this.#move(factor);
    else if (arrow) this.#move(1, [0, 0], arrow.map((sign) => sign * PAN_STEP_PX));
    return Boolean(factor || arrow);
  }

  #wheel(event) {
    if (!event.ctrlKey && !event.metaKey) return; // a pinch on a touchpad also sets ctrlKey
    event.preventDefault();
    this.#move(Math.exp(-clamp(event.deltaY, 40) / 100), this.#pointOf(event));
  }

  #drag(event) {
    const before = this.#pointers.get(event.pointerId);
    if (!before) return;
    const now = this.#pointOf(event);
    const shift = [now[0] - before[0], now[1] - before[1]];
    const other = [...this.#pointers.values()].find((point) => point !== before);
    const distance = (point) => Math.hypot(point[0] - other[0], point[1] - other[1]) || 1;
    this.#pointers.set(event.pointerId, now);
    this.#draggedPx += Math.hypot(...shift);
    if (other) this.#move(distance(now) / distance(before), other);
    else this.#move(1, now, shift);
  }

  /** Zoom about a point, then shift; the picture never leaves the view. */
  #move(factor, [aboutX, aboutY] = [0, 0], [shiftX, shiftY] = [0, 0]) {
    const zoom = Math.min(this.zoomMax, this.zoom * factor < 1.001 ? 1 : this.zoom * factor);
    const { width, height } = this.element.parentElement.getBoundingClientRect();
    const ratio = zoom / this.zoom;
    this.x = clamp(aboutX + (this.x - aboutX) * ratio + shiftX, ((zoom - 1) * width) / 2);
    this.y = clamp(aboutY + (this.y - aboutY) * ratio + shiftY, ((zoom - 1) * height) / 2);
    this.zoom = zoom;
    this.element.toggleAttribute("data-zoomed", zoom > 1);
    this.onChange();
  }
}
