// The tabs of a phone, which shows one view at a time. A wide screen shows all panels.

import { allOf } from "../basics/dom.js";

export function startTabs() {
  const buttons = allOf("#bottom-tabs > *");
  /** @param {string | undefined} name */
  const show = (name) => {
    document.body.dataset.tab = name;
    for (const button of buttons) {
      if (button.dataset.tab === name) button.setAttribute("aria-current", "page");
      else button.removeAttribute("aria-current");
    }
  };
  for (const button of buttons) button.addEventListener("click", () => show(button.dataset.tab));
  show("chart");
  return { show };
}
