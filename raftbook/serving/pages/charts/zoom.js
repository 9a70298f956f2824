// Zoom for a chart: buttons in its head, and for a canvas the mouse wheel and two fingers.

import { element } from "../basics/dom.js";

const STEP = 1.4;

/**
 * `zoom(factor)` shows `factor` times as much; null shows what was shown at first.
 * @param {HTMLElement} head @param {string} name @param {(factor: number | null) => void} zoom
 */
export function addZoomButtons(head, name, zoom) {
  /** @param {string} text @param {string} label @param {number | null} factor */
  const button = (text, label, factor) => {
    const made = element("button", { type: "button", title: label, "aria-label": `${name}: ${label.toLowerCase()}` }, text);
    made.addEventListener("click", () => zoom(factor));
    return made;
  };
  head.append(element("div", { class: "zoom" }, button("−", "Zoom out", STEP), button("+", "Zoom in", 1 / STEP), button("Reset", "Reset the zoom", null)));
}

/**
 * The wheel and two fingers on `canvas` call `zoom(factor)` as well.
 * @param {HTMLElement} canvas @param {(factor: number) => void} zoom
 */
export function zoomByHand(canvas, zoom) {
  /** @type {Map<number, {x: number, y: number}>} */
  const fingers = new Map();
  const apart = () => {
    const [one, other] = [...fingers.values()];
    return Math.hypot(one.x - other.x, one.y - other.y);
  };
  canvas.addEventListener("wheel", (event) => {
    event.preventDefault();
    zoom(event.deltaY > 0 ? STEP ** 0.5 : STEP ** -0.5);
  });
  canvas.addEventListener("pointerdown", ({ pointerId, x, y }) => fingers.set(pointerId, { x, y }));
  canvas.addEventListener("pointermove", ({ pointerId, x, y }) => {
    if (!fingers.has(pointerId)) return;
    const before = fingers.size === 2 ? apart() : null;
    fingers.set(pointerId, { x, y });
    if (before !== null) zoom(before / Math.max(1, apart()));
  });
  for (const end of /** @type {const} */ (["pointerup", "pointercancel", "pointerleave"])) canvas.addEventListener(end, ({ pointerId }) => fingers.delete(pointerId));
}
