// Dark or light colors: those of the system until the user switches.

import { byId } from "../basics/dom.js";

const STORED_AS = "raftbook.theme";

/**
 * `changed()` is called after each change.
 * @param {() => void} changed
 */
export function startTheme(changed) {
  const root = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)");
  const apply = () => {
    const chosen = localStorage.getItem(STORED_AS);
    if (chosen === null) root.removeAttribute("data-theme");
    else root.setAttribute("data-theme", chosen);
    root.setAttribute("data-shown", chosen ?? (system.matches ? "dark" : "light"));
    changed();
  };
  system.addEventListener("change", apply);
  const toggle = () => {
    const next = root.getAttribute("data-shown") === "dark" ? "light" : "dark";
    // Back at the system's choice, the page follows the system again.
    if (next === (system.matches ? "dark" : "light")) localStorage.removeItem(STORED_AS);
    else localStorage.setItem(STORED_AS, next);
    apply();
  };
  byId("switch-theme").addEventListener("click", toggle);
  apply();
  return toggle;
}
