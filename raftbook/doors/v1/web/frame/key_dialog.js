// The dialog to enter an API key, or to remove it.

import { byId, setText } from "../basics/dom.js";
import { parseKey } from "../connection/signing.js";

const ROLE_WORDS = {
  read: "read only",
  trade: "can trade",
  admin: "administrator",
};

/** `changed()` is called after each change. Returns a function that opens the dialog and shows a reason. */
export function startKeyDialog(credentials, changed) {
  const dialog = byId("key-dialog");
  const input = byId("key-text");
  const error = byId("key-error");
  const showKey = () => {
    const { key } = credentials;
    setText(byId("key-now"), key === null ? "" : `In use: ${key.keyId} (${ROLE_WORDS[key.role]})${credentials.isRemembered ? ", remembered on this device" : ""}`);
    byId("key-forget").hidden = key === null;
    byId("open-key").classList.toggle("active", key !== null);
  };
  const open = (reason = "") => {
    if (dialog.open) return;
    input.value = "";
    setText(error, reason);
    showKey();
    dialog.showModal();
  };
  byId("key-form").addEventListener("submit", (event) => {
    const key = parseKey(input.value);
    if (key === null) {
      event.preventDefault();
      setText(error, "This is not an API key. A key starts with rb_trade_, rb_read_ or rb_admin_. Paste all of it.");
      input.focus();
      return;
    }
    credentials.use(key);
    showKey();
    changed();
  });
  byId("key-forget").addEventListener("click", () => {
    credentials.use(null);
    dialog.close();
    showKey();
    changed();
  });
  byId("open-key").addEventListener("click", () => open());
  dialog.querySelector("[data-close]").addEventListener("click", () => dialog.close());
  showKey();
  return open;
}
