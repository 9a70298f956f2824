// The dialog to enter an API key or the link of a card, or to remove the key.

import { byId, element, setText } from "../basics/dom.js";
import { parseKey } from "../connection/signing.js";
import { fieldsOfLink } from "./link.js";

/** @type {Record<string, string>} */
const ROLE_WORDS = {
  read: "read only",
  trade: "can trade",
  money: "can trade and pay",
  admin: "administrator",
};

/**
 * `role` is that of the usual key for this page, and `advice` says which key to enter. `changed` is called for each new key,
 * with the account of a card, or null.
 * Returns a function that opens the dialog and shows a reason.
 * @param {Credentials} credentials @param {{role: string, advice: string}} usual @param {(account: string | null) => void} changed
 */
export function startKeyDialog(credentials, { role, advice }, changed) {
  const input = element("input", { id: "key-text", type: "password", placeholder: `rb_${role}_…`, autocomplete: "off", spellcheck: "false", "aria-describedby": "key-error" });
  const error = element("p", { class: "field-error", id: "key-error" });
  const inUse = element("p", { class: "key-now", id: "key-now" });
  const forget = element("button", { type: "button", class: "quiet", id: "key-forget" }, "Remove the key");
  const cancel = element("button", { type: "button", class: "quiet" }, "Cancel");
  const form = element(
    "form",
    { method: "dialog" },
    element("h2", { id: "key-title" }, "API key"),
    element("p", {}, `${advice} The page forgets the key when you close this tab.`),
    element("label", { for: "key-text" }, "Key, or the link of your card"),
    input,
    error,
    inUse,
    element("div", { class: "dialog-buttons" }, forget, element("span", { class: "grow" }), cancel, element("button", { type: "submit", class: "primary" }, "Use this key")),
  );
  const dialog = document.body.appendChild(element("dialog", { id: "key-dialog", "aria-labelledby": "key-title" }, form));
  const showKey = () => {
    const { key } = credentials;
    setText(inUse, key === null ? "" : `In use: ${key.keyId} (${ROLE_WORDS[key.role]})${credentials.isRemembered ? ", remembered on this device" : ""}`);
    forget.hidden = key === null;
    byId("open-key").classList.toggle("active", key !== null);
  };
  const open = (reason = "") => {
    if (dialog.open) return;
    input.value = "";
    setText(error, reason);
    showKey();
    dialog.showModal();
  };
  form.addEventListener("submit", (event) => {
    const card = fieldsOfLink(input.value);
    const key = parseKey(card?.get("key") ?? input.value);
    if (key === null && (card === null || card.has("key"))) {
      event.preventDefault();
      setText(error, "This is not an API key. A key starts with rb_trade_, rb_read_ or rb_admin_. Paste all of it, or the whole link of your card.");
      input.focus();
      return;
    }
    credentials.use(key);
    showKey();
    changed(card?.get("account") ?? null);
  });
  forget.addEventListener("click", () => {
    credentials.use(null);
    location.reload(); // Nothing that was read with the key stays on the screen.
  });
  byId("open-key").addEventListener("click", () => open());
  cancel.addEventListener("click", () => dialog.close());
  showKey();
  return open;
}
