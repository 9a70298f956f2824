// Keyboard shortcuts: single keys that work while no field has the focus. The help dialog lists them.

import { byId, element } from "../basics/dom.js";

/** The keys, the name of their action, and its text in the help. @type {[string[], string, string][]} */
const SHORTCUTS = [
  [["b"], "buy", "Buy"],
  [["s"], "sell", "Sell"],
  [["p"], "price", "Price"],
  [["q"], "quantity", "Quantity"],
  [["l"], "ladder", "Order book. ↑ and ↓ move, Enter copies the price, Shift+Enter the quantity as well"],
  [["x"], "cancelAll", "Cancel all open orders"],
  [["/"], "instrument", "Markets"],
  [["a"], "account", "Account"],
  [["k"], "key", "API key"],
  [["t"], "theme", "Dark or light colors"],
  [["?"], "help", "This list"],
];
/** @type {[string[], string][]} */
const IN_FIELDS = [
  [["↑", "↓"], "In a field: one step up or down, with Shift ten"],
  [["Enter"], "In a field: send the order"],
  [["Esc"], "Leave the field"],
];

/** @param {Actions} actions */
export function startShortcuts(actions) {
  const list = byId("shortcuts");
  for (const [keys, , text] of SHORTCUTS) list.append(...entry(keys, text));
  for (const [keys, text] of IN_FIELDS) list.append(...entry(keys, text));
  const byKey = new Map(SHORTCUTS.map(([[key], name]) => [key, actions[name]]));
  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]") !== null) return;
    if (event.target instanceof HTMLElement && event.target.matches("select, input:not([type=radio], [type=checkbox])")) {
      if (event.key === "Escape") event.target.blur();
      return;
    }
    const action = byKey.get(event.key);
    if (action === undefined) return;
    event.preventDefault();
    action();
  });
}

/** @param {string[]} keys @param {string} text */
function entry(keys, text) {
  return [element("dt", {}, ...keys.map((key) => element("kbd", {}, key))), element("dd", {}, text)];
}
