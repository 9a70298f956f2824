// A table that keeps its rows while they change, and the buttons in it.

import { known, messageOf } from "./checks.js";
import { element, setText } from "./dom.js";
import { grouped } from "./format.js";
import { sentence } from "./reasons.js";
import { toast } from "./toasts.js";

export const MOST_ROWS = 200;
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

/** A table that changes only the cells that differ, so that its buttons keep the focus and a click is not lost. @template Item */
export class Table {
  node;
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
    this.node = element("div", { class: "table-body", tabindex: 0 }, table, this.#note);
    this.show([], LOADING);
  }

  /** @param {Item[]} items */
  show(items, empty = this.#terms.empty) {
    const { key } = this.#terms;
    const rows = new Map(items.slice(0, MOST_ROWS).map((item) => [key(item), this.#rowOf(item)]));
    for (const [name, row] of this.#rows) if (!rows.has(name)) row.remove();
    this.#rows = rows;
    [...rows.values()].forEach((row, index) => {
      if (this.#body.children[index] !== row) this.#body.insertBefore(row, this.#body.children[index] ?? null);
    });
    known(this.#body.parentElement).hidden = items.length === 0;
    setText(this.#note, items.length === 0 ? empty : items.length > MOST_ROWS ? `The first ${MOST_ROWS} of ${grouped(items.length)}` : "");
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
