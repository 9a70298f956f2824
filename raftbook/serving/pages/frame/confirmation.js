// Asks before a step that cannot be undone.

import { byId, setText } from "../basics/dom.js";

/**
 * Resolves to whether the user agreed. `yes` and `no` are the texts of the buttons; `no` has the focus.
 * @param {Record<"title" | "text" | "yes" | "no", string>} texts @returns {Promise<boolean>}
 */
export function isConfirmed({ title, text, yes, no }) {
  for (const [part, words] of Object.entries({ title, text, yes, no })) setText(byId(`confirm-${part}`), words);
  const dialog = byId("confirm-dialog");
  dialog.returnValue = "no";
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true }));
}
