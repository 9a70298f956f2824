// A table that shows one page of a long list at a time, so its cost does not depend on the list's length.

import { element } from "../basics/dom.js";
import { inWords } from "../basics/reasons.js";
import { button, LOADING, Table } from "../basics/table.js";
import { isFinal } from "../connection/api.js";

/** @template Item */
export class PagedTable {
  node;
  pageRows = 50;
  /** Null until the page has loaded. @type {Item[] | null} */
  items = null;
  /** Whether this is the last page, and the node's history lacks what came before it. */
  lacksRest = false;
  #target = "";
  /** The cursors of the pages from the second up to the one that is shown. @type {string[]} */
  #cursors = [];
  /** @type {string | null} */
  #next = null;
  #problem = LOADING;
  #loadedAt = 0;
  #isExpired = true;
  #hasFailed = false;
  /** The load that is under way. A later page or target replaces it. @type {Promise<void> | null} */
  #loading = null;
  #api;
  #table;
  #buttons;
  #changed;

  /**
   * `turns` are the texts of the buttons that go back and on. `changed` is called after each change of `items`.
   * @param {Api} api @param {ConstructorParameters<typeof Table<Item>>[0]} terms @param {[string, string]} turns @param {() => void} [changed]
   */
  constructor(api, terms, [back, on], changed = () => {}) {
    this.#api = api;
    this.#table = new Table(terms);
    this.#changed = changed;
    this.#buttons = [button(back, () => this.#turn(this.#cursors.slice(0, -1))), button(on, () => this.#turn([...this.#cursors, this.#next ?? ""]))];
    this.node = element("div", { class: "paged" }, this.#table.node, element("div", { class: "turns", hidden: true }, ...this.#buttons));
  }

  /**
   * Loads the page, unless it was loaded less than `keepMs` ago. Another `target` begins at its first page.
   * It raises nothing: after a failure, the next call tries again.
   * @param {string} target A path with a query. @param {{keepMs?: number, atLeast?: number}} [options]
   */
  load(target, { keepMs = 0, atLeast = 0 } = {}) {
    if (target !== this.#target) {
      this.#target = target;
      this.clear();
    }
    if (this.#loading !== null || (!this.#isExpired && performance.now() - this.#loadedAt < keepMs)) return this.#loading;
    this.#isExpired = false;
    /** @param {() => void} take */
    const finish = (take) => {
      if (loading !== this.#loading) return;
      this.#loading = null;
      take();
      this.#render();
    };
    const loading = this.#read(atLeast).then(
      ({ items, next, lacksRest }) => finish(() => {
        [this.items, this.#next, this.lacksRest, this.#loadedAt] = [items, next, lacksRest, performance.now()];
      }),
      (error) => finish(() => {
        this.expire();
        this.#hasFailed = true;
        if (isFinal(error)) [this.items, this.#problem] = [null, inWords(error.code, error.message)];
      }),
    );
    this.#loading = loading;
    return loading;
  }

  /** Whether there is nothing to show, no page to go back to, and no failed read to tell of. */
  get isEmpty() {
    return (this.items === null ? !this.#hasFailed : this.items.length === 0) && this.#cursors.length === 0;
  }

  /** Makes the next `load` read the page, even if a load is under way now. */
  expire() {
    this.#isExpired = true;
  }

  /** Goes to the page after these cursors, which is not loaded yet. @param {string[]} [cursors] */
  clear(cursors = []) {
    [this.#cursors, this.#next, this.items, this.lacksRest] = [cursors, null, null, false];
    [this.#problem, this.#loading, this.#isExpired, this.#hasFailed] = [LOADING, null, true, false];
    this.#render();
  }

  /** A node may answer with a short page, so this reads on until the page is full. @param {number} atLeast */
  async #read(atLeast) {
    const target = this.#target;
    /** @type {Item[]} */
    const items = [];
    let [next, isComplete] = [this.#cursors.at(-1) ?? null, true];
    do {
      const answer = await this.#api.get(`${target}&limit=${this.pageRows - items.length}&at_least=${atLeast}${next === null ? "" : `&cursor=${encodeURIComponent(next)}`}`);
      items.push(.../** @type {Item[]} */ (answer.document));
      [next, isComplete] = [answer.nextCursor, answer.completeFrom === 0];
    } while (next !== null && items.length < this.pageRows && target === this.#target);
    return { items, next, lacksRest: next === null && !isComplete };
  }

  /** @param {string[]} cursors */
  async #turn(cursors) {
    this.clear(cursors);
    await this.load(this.#target);
    this.node.parentElement?.scrollIntoView({ block: "start" });
  }

  #render() {
    if (this.items === null) this.#table.show([], this.#problem);
    else this.#table.show(this.items);
    const [back, on] = this.#buttons;
    [back.disabled, on.disabled] = [this.#cursors.length === 0, this.#next === null];
    /** @type {HTMLElement} */ (back.parentElement).hidden = back.disabled && on.disabled;
    this.#changed();
  }
}
