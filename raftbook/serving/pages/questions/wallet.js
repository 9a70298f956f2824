// One account's money, bets, waiting orders and results.

import { formatUnits, unitsOf } from "../basics/format.js";
import { inWords } from "../basics/reasons.js";
import { Balances, Costs, Positions } from "../trading/funds.js";
import { OwnOrders } from "../trading/own_orders.js";
import { largest, offerOf, proceedsOf, sizeOf, sum } from "./odds.js";

/** @import { Board, Contract } from "./board.js" */
/** @import { Step, Terms } from "./odds.js" */

export const RESULTS_AT_ONCE = 20;
export const BLOCKED = "Your account is blocked. It has no waiting orders, and cannot bet or sell. Ask the organizer.";
/** The person has caused these ends of a waiting order, and the sheet tells of them. */
const OWN_ENDS = ["requested", "self_trade"];

export class Wallet {
  balances = new Balances();
  positions = new Positions();
  /** The latest first. @type {V1.PositionSettled[] | null} */
  results = null;
  resultsWanted = RESULTS_AT_ONCE;
  /** @type {V1.LedgerLine[]} */
  corrections = [];
  /** Whether the ledger has lines that were not searched for corrections. */
  hasEarlierLines = false;
  /** @type {V1.Ranking | null} */
  ranking = null;
  /** @type {string | null} */
  problem = null;
  isBlocked = false;
  /** The waiting order that the exchange has ended last, until the person goes to another view. @type {{symbol: string, reason?: string} | null} */
  lostOrder = null;
  /** When the last read of the fees and the status began, by `performance.now()`. */
  askedAt = -1;
  /** @type {Map<string, number>} */
  #decimals = new Map();
  /** @type {V1.AccountFees[]} */
  #fees = [];
  #api;
  #board;

  /** `changed(true)` says that money has moved. @param {string} account @param {Api} api @param {Stream} stream @param {Board} board @param {(isOutdated?: boolean) => void} changed */
  constructor(account, api, stream, board, changed) {
    this.account = account;
    this.#api = api;
    this.#board = board;
    this.own = new OwnOrders(account, {
      addDecimals(_symbol, one, other, sign) {
        const decimals = one.split(".")[1]?.length ?? 0;
        return formatUnits(unitsOf(one, decimals) + sign * unitsOf(other, decimals), decimals);
      },
      onEnd: (order) => {
        const reason = "reason" in order ? order.reason : undefined;
        if (reason === "account_blocked") [this.isBlocked, this.askedAt] = [true, performance.now()];
        else if (order.time_in_force !== "ioc" && !OWN_ENDS.includes(reason ?? "")) this.lostOrder = { symbol: order.symbol, reason };
      },
    });
    /** @type {Feed["failed"]} */
    const failed = (code, detail) => {
      this.problem = inWords(code, detail);
      changed();
    };
    let before = "";
    const moved = () => {
      const now = JSON.stringify([this.balances.all, this.positions.all.length]);
      changed(now !== before);
      before = now;
    };
    this.feeds = [
      stream.subscribe({ channel: "balances", account }, this.balances, moved, failed),
      stream.subscribe({ channel: "positions", account, interval_ms: 100 }, this.positions, moved, failed),
      stream.subscribe({ channel: "orders", account }, this.own, () => changed(), failed),
    ];
  }

  async loadTerms() {
    const [assets] = await Promise.all([this.#api.get("/v1/assets"), this.loadAccount()]);
    this.#decimals = new Map(assets.document.map(({ asset, decimals }) => [asset, decimals]));
  }

  /** Reads the account's fees and status, which no feed tells. */
  async loadAccount() {
    const askedAt = performance.now();
    const { document } = await this.#api.getSome(`/v1/accounts/${encodeURIComponent(this.account)}`, { ended: 0 });
    if (askedAt >= this.askedAt) [this.#fees, this.isBlocked, this.askedAt] = [document.fees, document.status === "blocked", askedAt];
  }

  /** Loads the latest results. With `isWhole`, also their questions, the corrections and the ranking. @param {boolean} isWhole */
  async loadPast(isWhole) {
    const query = `account=${encodeURIComponent(this.account)}&at_least=${Math.max(this.balances.position ?? 0, this.positions.position ?? 0)}`;
    const { document } = await this.#api.get(`/v1/settlements?${query}&limit=${this.resultsWanted}`);
    if (isWhole) {
      const ledger = await this.#api.get(`/v1/ledger?${query}&limit=200`);
      this.hasEarlierLines = ledger.nextCursor !== null;
      this.corrections = ledger.document.filter(({ cause }) => cause === "refund" || cause.endsWith("_correction"));
      const named = new Set([...document, ...this.corrections].flatMap(({ symbol }) => symbol ?? []));
      await Promise.all([...named].filter((symbol) => !this.#board.contracts.has(symbol)).map((symbol) => this.#board.load(symbol)));
      const asset = [...this.#board.contracts.values()].at(0)?.instrument.quoteAsset;
      // The operator may have turned the ranking off.
      this.ranking = asset ? await this.#api.get(`/v1/ranking?asset=${encodeURIComponent(asset)}`).then((answer) => answer.document, () => null) : null;
    }
    this.results = document;
  }

  /** Null until fees, money and bets are known. @param {Contract} contract @param {Side} side @returns {Terms | null} */
  terms({ instrument }, side) {
    const name = instrument.quoteAsset ?? "";
    const [decimals, fees] = [this.#decimals.get(name), this.#fees.find(({ symbol }) => symbol === instrument.symbol)];
    if (decimals === undefined || fees === undefined || [this.balances, this.positions, this.own].some(({ position }) => position === null)) return null;
    return { instrument, side, costs: new Costs(instrument, null, { name, decimals }, fees) };
  }

  /** Above zero for Yes, and below for No. @param {Instrument} instrument */
  held({ symbol, quantityDecimals }) {
    return unitsOf(this.positions.of(symbol)?.quantity ?? "0", quantityDecimals);
  }

  /** How much more `max_position` allows. @param {Terms} terms */
  room({ instrument, side }) {
    if (instrument.maxPosition === null) return undefined;
    const waiting = [...this.own.orders.values()].filter((order) => order.symbol === instrument.symbol && order.side === side);
    return instrument.maxPosition - sizeOf(this.held(instrument)) - sum(waiting.map((order) => unitsOf(order.leaves_quantity, instrument.quantityDecimals)));
  }

  /** The levels without the account's own orders. @param {Terms} terms @param {Step[]} levels @returns {Step[]} */
  ofOthers({ instrument, side }, levels) {
    const own = this.own.restingIn(instrument.symbol).filter((order) => order.side !== side);
    return levels.flatMap(([price, quantity]) => {
      const left = quantity - sum(own.filter((order) => order.price === instrument.price(price)).map((order) => unitsOf(order.leaves_quantity, instrument.quantityDecimals)));
      return left > 0n ? [[price, left]] : [];
    });
  }

  /**
   * The sale of a bet, as far as others buy it. With `most`, it is of the largest part that brings no more than that.
   * Null while that is not known.
   * @param {Contract} contract @param {bigint} [most] @returns {import("./dealer.js").Deal | null}
   */
  sale(contract, most) {
    const { instrument } = contract;
    const held = this.held(instrument);
    const terms = this.terms(contract, held > 0n ? "sell" : "buy");
    if (terms === null || contract.levels === null) return null;
    const levels = this.ofOthers(terms, contract.levels[terms.side]);
    /** @param {bigint} lots */
    const offerFor = (lots) => offerOf(terms, levels, { quantity: lots * instrument.lot });
    const all = sizeOf(held) / instrument.lot;
    const lots = most === undefined ? all : largest(all, (each) => proceedsOf(offerFor(each)) <= most);
    return { kind: "sale", contract, terms, offer: offerFor(lots) };
  }
}
