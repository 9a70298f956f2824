// The statement of one account, on all pages: its balances, its open holds, those that will pay it, and every line of its ledger.

import { clusterClock } from "../basics/cluster_clock.js";
import { element, setText } from "../basics/dom.js";
import { DAY, grouped, showMoment } from "../basics/format.js";
import { BY_TIME, PagedTable } from "../basics/paged_table.js";
import { inWords } from "../basics/reasons.js";
import { LOADING, Table } from "../basics/table.js";
import { isFinal } from "../connection/api.js";
import { shorter } from "../trading/funds.js";
import { heldParts, HOLD_COLUMNS, keyOfHold, readHolds } from "./held.js";

/** @typedef {V1.Balance & {parts: string[]}} SplitBalance */

/** Lines can cancel each other out, so they are read this often even while the balances stay the same. */
const LINES_INTERVAL_MS = 10_000;
/** The movements stand below the holds, and must stay within reach. */
const HOLDS_SHOWN = 10;

/** `market` is the name of the line's instrument. @type {Record<V1.LedgerLine["cause"], (line: V1.LedgerLine, market: string) => string>} */
const CAUSES = {
  deposit: () => "Deposit",
  withdraw: ({ hold_reference: hold }) => (hold === undefined ? "Withdrawal" : `Hold ${hold} captured, withdrawn`),
  transfer: ({ amount, other_account: other, hold_reference: hold }) => `${hold === undefined ? "Transfer" : `Hold ${hold} captured,`} ${amount.startsWith("-") ? "to" : "from"} ${other}`,
  trade: (_, market) => `Trade in ${market}`,
  fee: ({ amount, order_id: own }, market) => `${amount.startsWith("-") ? (own === undefined ? "Rebate paid" : "Fee") : own === undefined ? "Fee earned" : "Rebate"} in ${market}`,
  settlement: (_, market) => `Payout of ${market}`,
  trade_correction: (_, market) => `Trade in ${market} busted`,
  fee_correction: (_, market) => `Fee in ${market} taken back`,
  settlement_correction: (_, market) => `Result of ${market} corrected`,
  refund: (_, market) => `Refund in ${market}`,
  payment: () => "Payment by the operator",
  dividend: ({ dividend_asset: asset }) => `Dividend on ${asset}`,
};

export class Statement {
  node;
  #account = "";
  /** The balances for which the lines were last read, as JSON. */
  #linesOf = "";
  /** The query whose past balances are shown or being read. */
  #pastOf = "";
  #isLoading = false;
  #isOutdated = false;
  #asset = element("select", { name: "statement-asset" }, element("option", { value: "" }, "All"));
  #lastDay = element("input", { name: "statement-day", type: "date", min: "1970-01-02", max: "2200-01-01" });
  #title = element("h3", {}, "Balances");
  /** @type {Table<V1.PastBalance>} */
  #past = new Table({
    columns: [{ title: "Asset", cell: ({ asset }) => element("b", {}, asset) }, { title: "Balance", isNumber: true, cell: ({ balance }) => money(balance) }],
    key: ({ asset }) => asset,
    empty: "No money.",
  });
  #api;
  #balances;
  #showParts;
  /** @type {PagedTable<V1.Hold>} */
  #own;
  /** @type {PagedTable<V1.Hold>} */
  #incoming;
  /** @type {PagedTable<V1.LedgerLine>} */
  #lines;

  /**
   * `nameOf(symbol)` names a market. The operator's page gives the buttons of a balance and of a hold.
   * @param {Api} api
   * @param {{nameOf?: (symbol: string) => string, ofBalance?: (balance: V1.Balance) => Actions, ofHold?: (hold: V1.Hold) => Actions}} [options]
   */
  constructor(api, { nameOf = (symbol) => symbol, ofBalance, ofHold } = {}) {
    this.#api = api;
    /** @param {string} title @param {(balance: SplitBalance) => string} cell */
    const number = (title, cell) => ({ title, isNumber: true, cell });
    this.#balances = /** @type {Table<SplitBalance>} */ (new Table({
      columns: [
        { title: "Asset", cell: ({ asset }) => element("b", {}, asset) },
        number("Balance", ({ balance }) => money(balance)),
        number("In orders", ({ parts }) => parts[0]),
        number("In holds", ({ parts }) => parts[1]),
        number("Credit", ({ credit_limit: credit }) => (/[1-9]/.test(credit) ? money(credit) : "–")),
        number("Free", ({ free }) => money(free)),
      ],
      key: ({ asset }) => asset,
      actions: ofBalance,
      empty: "No money.",
    }));
    const { owner, reference, amount, payee, since, expiry } = HOLD_COLUMNS;
    const changed = () => this.#showParts();
    /** @param {Column<V1.Hold>} party @returns {PagedTable<V1.Hold>} */
    const holds = (party) => new PagedTable(api, new Table({ columns: [reference, amount, party, since, expiry], key: keyOfHold, actions: ofHold, empty: "" }), { pageRows: HOLDS_SHOWN, changed });
    [this.#own, this.#incoming] = [holds(payee), holds(owner)];
    /** @type {Table<V1.LedgerLine>} */
    const lines = new Table({
      columns: [
        { title: "Date", cell: ({ timestamp }) => showMoment(timestamp) },
        { title: "Cause", cell: (line) => causeOf(line, nameOf(line.symbol ?? "")) },
        { title: "Reference", cell: referenceOf },
        { title: "Amount", isNumber: true, cell: ({ amount: text, asset }) => (text.startsWith("-") ? `${money(text)} ${asset}` : element("span", { class: "buy-text" }, `+${money(text)} ${asset}`)) },
        { title: "Balance", isNumber: true, cell: ({ balance, asset }) => (balance === null ? "unknown" : `${money(balance)} ${asset}`) },
      ],
      key: (line) => `line ${this.#lines.items?.indexOf(line)}`,
      empty: "No money has moved.",
    });
    this.#lines = new PagedTable(api, lines, { turns: BY_TIME, changed });
    const gap = element("p", { class: "note", hidden: true }, "This node's history begins here. There may be earlier lines.");
    const [byAsset, byDay] = [element("label", {}, "Asset", this.#asset), element("label", {}, "Up to", this.#lastDay)];
    const [own, incoming] = [part("own-holds", "Open holds", [], this.#own.node), part("incoming-holds", "Holds that will pay this account", [], this.#incoming.node)];
    // The history does not tell what was held on a past day.
    this.#showParts = () => {
      const isPast = this.#pastEnd !== null;
      [own.hidden, incoming.hidden, gap.hidden] = [isPast || this.#own.isEmpty, isPast || this.#incoming.isEmpty, !this.#lines.lacksRest];
      [this.#balances.node.hidden, this.#past.node.hidden] = [isPast, !isPast];
      setText(this.#title, isPast ? `Balances at the end of ${DAY.format(new Date(`${this.#lastDay.value}T12:00`))}` : "Balances");
    };
    const sums = part("sums", "Balances", [byDay], this.#balances.node, this.#past.node);
    sums.querySelector("h3")?.replaceWith(this.#title);
    this.node = element("div", { class: "statement" }, sums, own, incoming, part("lines", "Movements", [byAsset], this.#lines.node, gap));
    for (const filter of [byAsset, byDay]) filter.addEventListener("change", () => this.#loadHistory(0, this.#linesOf));
    changed();
  }

  /** The end of the chosen day in the reader's time zone. Null without one, or if it is not over. */
  get #pastEnd() {
    const end = new Date(`${this.#lastDay.value}T24:00`);
    return this.#lastDay.validity.valid && end.getTime() <= clusterClock.now() ? end.toISOString() : null;
  }

  /** Removes all that is not of this account. @param {string} account */
  clear(account) {
    if (account === this.#account) return;
    this.#account = account;
    this.#balances.show([], LOADING);
    this.reset();
  }

  /** Goes back to the newest lines, without a filter. */
  reset() {
    [this.#asset.value, this.#lastDay.value] = ["", ""];
    for (const table of [this.#own, this.#incoming, this.#lines]) table.clear();
  }

  /**
   * Shows this account as it is now. The page calls it every few seconds, which also repeats a read that has failed.
   * One load runs at a time.
   * @param {string} account
   */
  async refresh(account) {
    this.clear(account);
    this.#isOutdated = true;
    if (this.#isLoading) return;
    this.#isLoading = true;
    while (this.#isOutdated) {
      this.#isOutdated = false;
      await this.#load(this.#account);
    }
    this.#isLoading = false;
  }

  /** @param {string} account */
  async #load(account) {
    const name = encodeURIComponent(account);
    const found = await this.#readBalances(account).catch((error) => {
      if (isFinal(error) && account === this.#account) this.#balances.show([], inWords(error.code, error.message));
      return null;
    });
    if (account !== this.#account) return;
    if (found !== null) this.#balances.show(found.balances);
    const atLeast = found?.logIndex ?? 0;
    this.#own.load(`/v1/holds?account=${name}`, { atLeast });
    this.#incoming.load(`/v1/holds?to_account=${name}`, { atLeast });
    this.#loadHistory(atLeast, JSON.stringify(found?.balances.map(({ asset, balance }) => [asset, balance])));
    if (this.#asset.options.length === 1) await this.#offerAssets();
  }

  /** The holds are read before and after the balances. If they differ, the page cannot tell how `held` is split. @param {string} account */
  async #readBalances(account) {
    const before = await readHolds(this.#api, account, this.#api.newestIndex);
    const { document, logIndex } = await this.#api.get(`/v1/balances?account=${encodeURIComponent(account)}&at_least=${before.logIndex}`);
    const after = logIndex === before.logIndex ? before : await readHolds(this.#api, account, logIndex);
    const own = JSON.stringify(before.holds) === JSON.stringify(after.holds) ? after : null;
    return { balances: document.map((balance) => ({ ...balance, parts: heldParts(balance, own) })), logIndex };
  }

  /** @param {number} atLeast @param {string} balances */
  #loadHistory(atLeast, balances) {
    const end = this.#pastEnd;
    const query = new URLSearchParams({ account: this.#account });
    if (this.#asset.value !== "") query.set("asset", this.#asset.value);
    if (end !== null) query.set("to_time", end);
    if (end !== null) this.#loadPast(`account=${encodeURIComponent(this.#account)}&before=${end}`);
    if (balances !== this.#linesOf) this.#lines.expire();
    this.#linesOf = balances;
    this.#lines.load(`/v1/ledger?${query}`, { atLeast, keepMs: LINES_INTERVAL_MS });
  }

  /** A past balance never changes, so it is read once. @param {string} query */
  async #loadPast(query) {
    if (query === this.#pastOf) return;
    this.#pastOf = query;
    this.#past.show([], LOADING);
    try {
      const answer = await this.#api.getInTheEnd(`/v1/past-balances?${query}`, () => query === this.#pastOf);
      if (answer !== null) this.#past.show(answer.document);
    } catch (error) {
      if (isFinal(error)) this.#past.show([], `Unknown. ${error.code === "not_held" ? "This node's history lacks a part of that time." : inWords(error.code, error.message)}`);
    }
  }

  async #offerAssets() {
    const answer = await this.#api.get("/v1/assets").catch(() => null);
    this.#asset.append(...(answer?.document ?? []).map(({ asset }) => element("option", { value: asset }, asset)));
  }
}

/** @param {string} name Its class. @param {string} title @param {Child[]} tools @param {...Child} content */
function part(name, title, tools, ...content) {
  return element("div", { class: name, role: "group", "aria-label": title, hidden: name.endsWith("holds") }, element("div", { class: "part-head" }, element("h3", {}, title), ...tools), ...content);
}

/** @param {string} text */
function money(text) {
  return shorter(grouped(text)).replace("-", "−");
}

/** A reference is unique only within its owner's account, so a lookup needs both. @param {V1.LedgerLine} line */
function referenceOf({ reference, account, owner = account, trade_id: id }) {
  if (reference === undefined) return id === undefined ? "" : `Trade ${id}`;
  return owner === account ? reference : `${reference} (of ${owner})`;
}

/** @param {V1.LedgerLine} line @param {string} market */
function causeOf(line, market) {
  const what = element("bdi", {}, CAUSES[line.cause](line, market));
  return line.explanation === undefined ? what : element("span", {}, what, ": ", element("bdi", {}, line.explanation));
}
