// A person's card, with a link to the trading page and its QR code. uqr (MIT, https://github.com/unjs/uqr) makes the code.

import { element } from "../basics/dom.js";
import { encode } from "../vendor/uqr-0.1.3.js";

const SVG = "http://www.w3.org/2000/svg";

/**
 * `key` is the text of the person's key, or undefined on an exchange without keys.
 * @param {V1.Person} person @param {string | undefined} key @param {string} origin
 */
export function card({ name, detail, account }, key, origin) {
  const link = `${origin}/#${new URLSearchParams(key === undefined ? { account } : { account, key })}`;
  const words = [
    element("h3", { dir: "auto" }, name),
    element("p", {}, detail === name ? "" : detail),
    element("p", {}, "Account ", element("b", {}, account)),
    element("p", {}, "Scan the code to trade. Keep this card to yourself."),
    element("code", {}, link),
  ];
  return element("article", {}, codeOf(link), element("div", {}, ...words));
}

/** @param {string} link */
function codeOf(link) {
  // Any mask suits a random key. The search for the best one takes most of the time.
  const { size, data } = encode(link, { ecc: "M", border: 4, maskPattern: 2 });
  const path = document.createElementNS(SVG, "path");
  path.setAttribute("d", data.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : ""))).join(""));
  const svg = document.createElementNS(SVG, "svg");
  svg.setAttribute("viewBox", `0 0 ${size} ${size}`);
  svg.setAttribute("aria-hidden", "true");
  svg.append(path);
  return svg;
}
