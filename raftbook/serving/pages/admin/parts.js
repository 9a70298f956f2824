// What the operator's views are made of: panels, columns and lists.

import { element } from "../basics/dom.js";
import { grouped } from "../basics/format.js";
import { sentence, STATUS_WORDS } from "../basics/reasons.js";
import { Table } from "../basics/table.js";
import { shorter } from "../trading/funds.js";

/**
 * `tools` stand beside the title.
 * @param {string} title @param {Child[]} tools @param {...Child} content
 */
export function panel(title, tools, ...content) {
  const head = element("header", { class: "panel-head" }, element("h2", { class: "grow" }, title), ...tools);
  return element("section", { class: "panel", "aria-label": title }, head, ...content);
}

/** @param {string} status */
export function statusPill(status) {
  return element("span", { class: "status-pill", "data-status": status }, STATUS_WORDS[status] ?? sentence(status).slice(0, -1));
}

/**
 * The symbol of an instrument, and its title if it has one.
 * @param {V1.Instrument} listing
 */
export function named({ symbol, title: asked, answer_text: answer }) {
  const title = answer === undefined ? asked : `${answer} · ${asked}`;
  return element("span", { class: "named", title }, element("b", {}, symbol), element("bdi", { class: "soft" }, title ?? ""));
}

/**
 * A column with the number in the field `name`.
 * @template {string} Name
 * @param {string} title @param {Name} name @returns {Column<Partial<Record<Name, string | number>>>}
 */
export function numbers(title, name) {
  return { title, isNumber: true, cell: (item) => (item[name] === undefined ? "–" : grouped(item[name])) };
}

/**
 * A column with an amount of money, without the zeros beyond two decimals. Null is an amount that is unknown.
 * @template {string} Name
 * @param {string} title @param {Name} name @returns {Column<Record<Name, string | null>>}
 */
export function amounts(title, name) {
  return { title, isNumber: true, cell: (item) => (item[name] === null ? "Unknown" : shorter(grouped(item[name]))) };
}

/** The figures of a position, as GET /v1/positions has it. */
export const POSITION_COLUMNS = [numbers("Position", "quantity"), amounts("Paid in", "paid"), amounts("Value", "value"), amounts("Profit", "profit")];

/** @param {number} count @param {string} thing */
export function counted(count, thing) {
  return `${grouped(count)} ${thing}${count === 1 ? "" : "s"}`;
}

/** A list of names and texts. `show(texts)` takes the texts by name. */
export function facts() {
  const node = element("dl", { class: "facts" });
  /** @param {Record<string, string>} texts */
  const show = (texts) => {
    const entries = Object.entries(texts);
    if (node.textContent === entries.flat().join("")) return;
    node.replaceChildren(...entries.flatMap(([name, text]) => [element("dt", {}, name), element("dd", {}, text)]));
  };
  return { node, show };
}

/**
 * A list of instruments, each with a link to #view/SYMBOL. `beside(title, details)` returns the panels of such a view.
 * @param {string} view @param {string} empty
 */
export function chooser(view, empty) {
  /** @type {string | null} */
  let chosen = null;
  /** @type {V1.Instrument[]} */
  let all = [];
  /** @param {V1.Instrument} listing */
  const link = (listing) => element("a", { href: `#${view}/${listing.symbol}`, "aria-current": listing.symbol === chosen && "true" }, named(listing));
  /** @type {Table<V1.Instrument>} */
  const table = new Table({ columns: [{ title: "Instrument", cell: link }, { title: "Status", cell: listingPill }], key: ({ symbol }) => symbol, empty });
  const search = searchField(() => table.show(search.filter(all)));
  return {
    searched: search.text,
    /** @param {V1.Instrument[]} listings @param {string | null} symbol */
    show(listings, symbol) {
      [all, chosen] = [listings, symbol];
      table.show(search.filter(all));
    },
    /** @param {string} title @param {HTMLElement[]} details */
    beside(title, details) {
      return [element("div", { class: "beside" }, panel(title, [search.node], table.node), element("div", { class: "stack" }, ...details))];
    },
  };
}

/**
 * A field to search instruments by symbol and title. `filter(listings)` returns those that match.
 * @param {() => void} changed
 */
export function searchField(changed) {
  const node = element("input", { type: "search", placeholder: "Search", "aria-label": "Search an instrument" });
  node.addEventListener("input", changed);
  /**
   * @template {V1.Instrument} Listing
   * @param {Listing[]} listings
   */
  const filter = (listings) => listings.filter(({ symbol, title = "" }) => `${symbol} ${title}`.toLowerCase().includes(node.value.trim().toLowerCase()));
  return { node, filter, text: () => node.value.trim() };
}

/** @param {V1.Instrument} listing */
export function listingPill(listing) {
  return statusPill(listing.settlement_price === undefined ? listing.status : (listing.settled_as ?? "settled"));
}

/** A view lists this many ended instruments. Its search finds an older one by its whole symbol. */
export const ENDED_SHOWN = 100;
