// Short notices. Screen readers read them aloud, and they disappear after some seconds unless the pointer is on them.

import { allOf, byId, element, icon } from "./dom.js";

const SHOWN_MS = 6_000;
const MOST = 4;

/**
 * `kind` is good, bad, wait or plain. One that `stays` waits until it is dismissed. Later ones push out only the others.
 * Notices with the same `many` merge into one. It has their number, and that title and text.
 * @param {NoticeKind} kind @param {string} title @param {string} [text] @param {{stays?: boolean, many?: string[]}} [options]
 */
export function toast(kind, title, text = "", { stays = false, many } = {}) {
  const earlier = many && allOf("#toasts > *").find(({ dataset }) => dataset.many === many.join());
  const count = Number(earlier?.dataset.count ?? 0) + 1;
  const [heading, words] = many && earlier ? [`${count} ${many[0]}`, many[1]] : [title, text];
  earlier?.remove();
  const close = element("button", { type: "button", "aria-label": "Dismiss" }, icon("close"));
  const shown = element("div", { class: "toast", "data-kind": kind, "data-stays": String(stays), "data-many": many?.join(), "data-count": count }, element("strong", {}, heading), close, element("p", {}, words));
  close.addEventListener("click", () => shown.remove());
  /** @type {number | undefined} */
  let timer;
  const leaveLater = () => {
    if (!stays) timer = setTimeout(() => shown.remove(), SHOWN_MS);
  };
  shown.addEventListener("pointerenter", () => clearTimeout(timer));
  shown.addEventListener("pointerleave", leaveLater);
  leaveLater();
  const stack = byId("toasts");
  if (stack.children.length >= MOST) stack.querySelector("[data-stays=false]")?.remove();
  stack.append(shown);
  return shown;
}

/** Removes the notices that do not wait to be dismissed. */
export function clearToasts() {
  for (const shown of byId("toasts").querySelectorAll("[data-stays=false]")) shown.remove();
}
