// A table that keeps its rows while they change, the buttons in it, and its pages.

import { known, messageOf } from "./checks.js";
import { element, setText } from "./dom.js";
import { grouped } from "./format.js";
import { sentence } from "./reasons.js";
import { toast } from "./toasts.js";

export const PAGE_ROWS = 200;
export const LOADING = "Loading …";

/**
 * It takes no second click while `act()` runs.
 * @param {string} text @param {() => unknown} act
 */
export function button(text, act, style = "plain") {
  const made = element("button", { type: "button", class: style }, text);
  made.addEventListener("click", async () => {
    if (made.ariaBusy === "true") return;
    made.ariaBusy = "true";
    try {
      await act();
    } catch (error) {
      toast("bad", `${text} failed`, sentence(messageOf(error)));
    }
    made.ariaBusy = null;
  });
  return made;
}

/** The buttons that turn the pages of a table. They are hidden while there is only one page. */
export class Turns {
  #place = element("span", { class: "grow" });
  #buttons;

  /** `turn(step)` goes a page back with -1, and on with 1. @param {string[]} texts @param {(step: number) => unknown} turn */
  constructor(texts, turn) {
    this.#buttons = texts.map((text, place) => button(text, async () => {
      await turn(place === 0 ? -1 : 1);
      this.node.closest(":has(> table)")?.firstElementChild?.scrollIntoView({ block: "start" });
    }));
    this.node = element("div", { class: "turns", hidden: true }, this.#place, ...this.#buttons);
  }

  /** @param {number} page The first is 0. @param {boolean} hasMore */
  show(page, hasMore, place = `Page ${page + 1}`) {
    [this.#buttons[0].disabled, this.#buttons[1].disabled] = [page === 0, !hasMore];
    this.node.hidden = page === 0 && !hasMore;
    setText(this.#place, place);
  }
}

/** The pages of a list that is loaded whole. */
export class Pages {
  page = 0;

  /** @param {() => void} turned */
  constructor(turned) {
    this.turns = new Turns(["Back", "More"], (step) => {
      this.page += step;
      turned();
    });
  }

  /** Returns the items of the page, or of the last one if the list has become too short. @template Item @param {Item[]} items */
  of(items) {
    this.page = Math.max(0, Math.min(this.page, Math.ceil(items.length / PAGE_ROWS) - 1));
    const [start, end] = [this.page * PAGE_ROWS, Math.min(items.length, (this.page + 1) * PAGE_ROWS)];
    this.turns.show(this.page, end < items.length, `${grouped(start + 1)}–${grouped(end)} of ${grouped(items.length)}`);
    return items.slice(start, end);
  }
}

/** A table that changes only the cells that differ, so that its buttons keep the focus and a click is not lost. @template Item */
export class Table {
  node;
  /** The items of the page in view. @type {Item[]} */
  shown = [];
  /** @type {Item[]} */
  #items = [];
  #pages = new Pages(() => this.show(this.#items));
  /** @type {Map<string | number, HTMLElement & {actions: Actions}>} */
  #rows = new Map();
  #body = element("tbody");
  #note = element("p", { class: "note" });
  #terms;

  /**
   * `key(item)` names a row, and `actions(item)` has its buttons. `empty` stands in a table without rows.
   * @param {object} terms
   * @param {Column<NoInfer<Item>>[]} terms.columns
   * @param {(item: NoInfer<Item>) => string | number} terms.key
   * @param {((item: NoInfer<Item>) => Actions) | null} [terms.actions]
   * @param {string} terms.empty
   */
  constructor({ columns, key, actions = null, empty }) {
    this.#terms = { columns, key, actions, empty };
    const titles = columns.map(({ title, isNumber }) => element("th", { scope: "col", class: isNumber && "number" }, title));
    if (actions !== null) titles.push(element("th", { scope: "col" }, element("span", { class: "hidden" }, "Actions")));
    const table = element("table", { class: actions !== null && "with-deeds" }, element("thead", {}, element("tr", {}, ...titles)), this.#body);
    this.node = element("div", { class: "table-body", tabindex: 0 }, table, this.#note, this.#pages.turns.node);
    this.show([], LOADING);
  }

  /** @param {Item[]} items */
  show(items, empty = this.#terms.empty) {
    const { key } = this.#terms;
    [this.#items, this.shown] = [items, this.#pages.of(items)];
    const rows = new Map(this.shown.map((item) => [key(item), this.#rowOf(item)]));
    for (const [name, row] of this.#rows) if (!rows.has(name)) row.remove();
    this.#rows = rows;
    [...rows.values()].forEach((row, index) => {
      if (this.#body.children[index] !== row) this.#body.insertBefore(row, this.#body.children[index] ?? null);
    });
    known(this.#body.parentElement).hidden = items.length === 0;
    setText(this.#note, items.length === 0 ? empty : "");
  }

  /** @param {Item} item */
  #rowOf(item) {
    const { columns, key, actions } = this.#terms;
    const row = this.#rows.get(key(item)) ?? Object.assign(element("tr", { "data-key": key(item) }), { actions: /** @type {Actions} */ ({}) });
    const cells = columns.map(({ title, cell, isNumber }) => element("td", { class: isNumber && "number", "data-label": title }, cell(item)));
    if (actions !== null) {
      row.actions = actions(item); // A button that stays acts on the latest item.
      const buttons = Object.keys(row.actions).map((text) => button(text, () => row.actions[text](), "quiet"));
      cells.push(element("td", { class: "deeds" }, ...buttons));
    }
    cells.forEach((cell, index) => {
      cell.classList.toggle("blank", ["", "–"].includes(cell.textContent));
      const shown = row.children[index];
      if (shown === undefined) row.append(cell);
      else if (shown.textContent !== cell.textContent) shown.replaceWith(cell);
    });
    return row;
  }
}
