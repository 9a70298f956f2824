// The link on a person's card: /#account=NAME&key=KEY. Browsers never send the fragment, so no server sees the key.

import { known } from "../basics/checks.js";
import { element } from "../basics/dom.js";
import { parseKey } from "../connection/signing.js";

/**
 * The fields of a card's link, or null for any other text.
 * @param {string} link
 */
export function fieldsOfLink(link) {
  const fragment = link.replace(/\s/g, "").split("#")[1] ?? "";
  const fields = new URLSearchParams(fragment);
  return fragment.includes("=") && (fields.has("key") || fields.has("account")) ? fields : null;
}

/**
 * Uses the key of the link, and removes it from the address bar. Returns the account of the link, or null.
 * @param {Credentials} credentials
 */
export function takeLink(credentials) {
  // A link that is opened in this tab changes only the fragment.
  addEventListener("hashchange", () => fieldsOfLink(location.hash) !== null && location.reload());
  const fields = fieldsOfLink(location.hash);
  if (fields === null) return null;
  history.replaceState(null, "", location.pathname + location.search);
  if (fields.has("key")) {
    const key = parseKey(fields.get("key") ?? "");
    if (key === null) {
      ask("The key in this link is incomplete. Scan the code again, or copy the whole link.", { Close: () => {} });
      return null;
    }
    credentials.use(key);
    if (!credentials.isRemembered) {
      ask("Remember your key on this device? Say no if other people use it too.", { No: () => {}, Remember: () => credentials.remember() });
    }
  }
  return fields.get("account");
}

/**
 * Shows a bar that leaves the page usable. `answers` has an action for each button; the last one stands out.
 * @param {string} text @param {Actions} answers
 */
function ask(text, answers) {
  const bar = element("div", { class: "link-bar", role: "status" }, element("p", {}, text));
  for (const [label, act] of Object.entries(answers)) {
    const button = element("button", { type: "button", class: "quiet" }, label);
    button.addEventListener("click", () => {
      act();
      bar.remove();
    });
    bar.append(button);
  }
  known(bar.lastElementChild).className = "primary";
  document.body.append(bar);
}
