// Asks before a step that cannot be undone.

import { byId, setText } from "../basics/dom.js";

/** @typedef {Record<"title" | "text" | "yes" | "no", string> & {other?: string}} Texts */

/**
 * Resolves to the button that the user chose: `yes`, `no` or `other`. These are also the names of their texts; `no` has the focus.
 * @param {Texts} texts @returns {Promise<string>}
 */
export function choice({ title, text, yes, no, other = "" }) {
  for (const [part, words] of Object.entries({ title, text, yes, no, other })) setText(byId(`confirm-${part}`), words);
  byId("confirm-other").hidden = other === "";
  const dialog = byId("confirm-dialog");
  dialog.returnValue = "no";
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue), { once: true }));
}

/** Resolves to whether the user agreed. @param {Texts} texts */
export async function isConfirmed(texts) {
  return (await choice(texts)) === "yes";
}
