// A table that reads one page of a long list at a time, so its cost does not depend on the list's length.

import { isFinal } from "../connection/api.js";
import { inWords } from "./reasons.js";
import { LOADING, Turns } from "./table.js";

export const BY_TIME = ["Newer", "Older"];

/** @template Item */
export class PagedTable {
  node;
  /** Null until the page has loaded. @type {Item[] | null} */
  items = null;
  /** Whether this is the last page, and the node's history lacks what came before it. */
  lacksRest = false;
  #target = "";
  /** The cursor of the first page. @type {string | null} */
  #start = null;
  /** The cursors of the pages from the second up to the one that is shown. @type {string[]} */
  #cursors = [];
  /** @type {string | null} */
  #next = null;
  #problem = LOADING;
  /** @type {string | undefined} */
  #empty;
  #loadedAt = 0;
  #isExpired = true;
  #hasFailed = false;
  /** The load that is under way. A later page or target replaces it. @type {Promise<void> | null} */
  #loading = null;
  #api;
  #table;
  #turns;
  #options;

  /**
   * `table` draws a page. Its `node` has the buttons that turn it, whose texts are `turns`. `prepare` reads what else the rows
   * need, before they are shown. `changed` is called after each change of `items`.
   * @param {Api} api @param {{node: HTMLElement, show: (items: Item[], empty?: string) => void}} table
   * @param {{turns?: string[], pageRows?: number, cursorName?: string, prepare?: (items: Item[]) => unknown, changed?: () => void}} [options]
   */
  constructor(api, table, { turns = ["Back", "More"], pageRows = 50, cursorName = "cursor", prepare = () => {}, changed = () => {} } = {}) {
    this.#api = api;
    this.#table = table;
    this.#options = { pageRows, cursorName, prepare, changed };
    this.#turns = new Turns(turns, (step) => {
      this.clear(step < 0 ? this.#cursors.slice(0, -1) : [...this.#cursors, this.#next ?? ""]);
      return this.load(this.#target, { start: this.#start, empty: this.#empty });
    });
    this.node = table.node;
    this.node.append(this.#turns.node);
  }

  /**
   * Loads the page, unless it was loaded less than `keepMs` ago. Another `target` or `start` begins at its first page.
   * It raises nothing: after a failure that may pass, the next call tries again.
   * @param {string} target A path with a query. @param {{keepMs?: number, atLeast?: number, start?: string | null, empty?: string}} [options]
   */
  load(target, { keepMs = 0, atLeast = 0, start = null, empty } = {}) {
    if (target !== this.#target || start !== this.#start) {
      [this.#target, this.#start, this.#empty] = [target, start, empty];
      this.clear();
    }
    if (this.#loading !== null || (!this.#isExpired && performance.now() - this.#loadedAt < keepMs)) return this.#loading;
    this.#isExpired = false;
    /** @param {() => void} take */
    const finish = (take) => {
      if (loading !== this.#loading) return;
      [this.#loading, this.#loadedAt] = [null, performance.now()];
      take();
      this.render();
    };
    const loading = this.#read(atLeast).then(
      ({ items, next, lacksRest }) => finish(() => {
        [this.items, this.#next, this.lacksRest] = [items, next, lacksRest];
      }),
      (error) => finish(() => {
        this.#hasFailed = true;
        if (isFinal(error)) [this.items, this.#problem] = [null, inWords(error.code, error.message)];
        else this.expire();
      }),
    );
    this.#loading = loading;
    return loading;
  }

  get isFirstPage() {
    return this.#cursors.length === 0;
  }

  /** Whether this is the only page, as far as that is known. */
  get isWhole() {
    return this.isFirstPage && this.#next === null;
  }

  /** Whether there is nothing to show, no page to go back to, and no failed read to tell of. */
  get isEmpty() {
    return (this.items === null ? !this.#hasFailed : this.items.length === 0) && this.isFirstPage;
  }

  /** Makes the next `load` read the page, even if a load is under way now. */
  expire() {
    this.#isExpired = true;
  }

  /** Goes to the page after these cursors, and shows `text` until it is loaded. @param {string[]} [cursors] */
  clear(cursors = [], text = LOADING) {
    [this.#cursors, this.#next, this.items, this.lacksRest] = [cursors, null, null, false];
    [this.#problem, this.#loading, this.#isExpired, this.#hasFailed] = [text, null, true, false];
    this.render();
  }

  /** A node may answer with a short page, so this reads on until the page is full. @param {number} atLeast */
  async #read(atLeast) {
    const [target, { pageRows, cursorName, prepare }] = [this.#target, this.#options];
    /** @type {Item[]} */
    const items = [];
    let [next, isComplete] = [this.#cursors.at(-1) ?? this.#start, true];
    do {
      const answer = await this.#api.get(`${target}&limit=${pageRows - items.length}&at_least=${atLeast}${next === null ? "" : `&${cursorName}=${encodeURIComponent(next)}`}`);
      items.push(.../** @type {Item[]} */ (answer.document));
      [next, isComplete] = [answer.nextCursor, answer.completeFrom === 0];
    } while (next !== null && items.length < pageRows && target === this.#target);
    await prepare(items);
    return { items, next, lacksRest: next === null && !isComplete };
  }

  render() {
    this.#table.show(this.items ?? [], this.items === null ? this.#problem : this.isFirstPage ? this.#empty : "There are no more.");
    this.#turns.show(this.#cursors.length, this.#next !== null);
    this.#options.changed();
  }
}
