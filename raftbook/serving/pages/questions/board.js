// The venue's questions and their prices. The list comes from the tickers, and the books in view from the stream.

import { Refused } from "../connection/api.js";
import { LocalBook } from "../market/book.js";
import { Instrument } from "../market/instrument.js";
import { percentages } from "./odds.js";

/** @import { Quote, Step } from "./odds.js" */
/** `contract` is missing for an answer that was settled long ago. @typedef {{symbol: string, text: string, result?: string, contract?: Contract, percent: bigint | null}} Choice */
/** A single contract has one choice, and no `group`. `detail` has the rules, once it is loaded. @typedef {{id: string, title: string, first: Contract, group?: V1.Question, detail?: V1.Question | null, choices: Choice[]}} Topic */

/** Older results are found by their links, and among one's own bets. */
const ENDED_LISTED = 30;
const TEXTS_INTERVAL_MS = 30_000;
/** A connection may have 64 subscriptions. */
const MOST_BOOKS = 56;
/** A maker takes its orders away after each trade. They stay on the screen for this long. */
const REQUOTE_MS = 2_500;
const NO_QUOTE = { bid: null, ask: null, last: null };

export class Contract {
  /** @type {Quote} */
  quote = NO_QUOTE;
  /** What a buyer and a seller are shown. Null unless the book is followed. @type {Record<Side, Step[]> | null} */
  levels = null;
  /** @type {number | undefined} */
  gapTimer;
  /** Since when a side of the book is empty, but still shown. @type {number | null} */
  gapSince = null;

  /** @param {V1.Instrument} document */
  constructor(document) {
    this.document = document;
    this.instrument = new Instrument(document);
    this.book = new LocalBook(this.instrument);
  }

  get status() {
    return (this.levels === null ? null : this.book.status) ?? this.document.status;
  }

  /** @param {Side} side @returns {Step[]} */
  liveLevels(side) {
    const other = side === "buy" ? this.book.asks : this.book.bids;
    return other.prices.map((price) => [price, other.quantityAt(price)]);
  }
}

export class Board {
  /** @type {Map<string, Contract>} */
  contracts = new Map();
  isLoaded = false;
  /** @type {Map<string, V1.Question>} */
  #groups = new Map();
  /** Questions with their rules, which lists lack. Null for a plain contract. @type {Map<string, V1.Question | null>} */
  #details = new Map();
  /** @type {Map<Contract, Feed>} */
  #feeds = new Map();
  #listed = { shape: "", index: -1, at: 0 };
  #api;
  #stream;
  #changed;

  /** `changed(true)` asks for a `refresh`. @param {Api} api @param {Stream} stream @param {(isOutdated?: boolean) => void} changed */
  constructor(api, stream, changed) {
    this.#api = api;
    this.#stream = stream;
    this.#changed = changed;
  }

  /** Loads the prices, and the texts if they may have changed. Returns whether it loaded these. @param {boolean} isInUse */
  async refresh(isInUse) {
    const { tickers, log_index: index } = (await this.#api.getSome("/v1/tickers", { ended: ENDED_LISTED })).document;
    const shape = tickers.map(({ symbol, status, sequence }) => `${symbol} ${status === "ended" ? sequence : status}`).join();
    const isDue = !this.isLoaded || shape !== this.#listed.shape || (isInUse && index !== this.#listed.index && Date.now() - this.#listed.at > TEXTS_INTERVAL_MS);
    if (isDue) {
      const [instruments, groups] = await Promise.all([this.#api.getSome("/v1/instruments", { ended: ENDED_LISTED }), this.#api.getSome("/v1/questions", { ended: ENDED_LISTED })]);
      this.#take(instruments.document, groups.document);
      const listed = new Set(instruments.document.map(({ symbol }) => symbol));
      const gone = [...this.contracts].filter(([symbol, { document }]) => !listed.has(symbol) && (document.status !== "ended" || document.position_count));
      for (const [symbol] of gone) await this.load(symbol);
      this.#listed = { shape, index, at: Date.now() };
    }
    for (const { symbol, best_bid, best_ask, last_price } of tickers) {
      const contract = this.contracts.get(symbol);
      if (contract === undefined || contract.levels !== null) continue;
      const [bid, ask, last] = [best_bid?.[0], best_ask?.[0], last_price].map((text) => (text ? contract.instrument.priceOf(text) : null));
      this.#show(contract, { bid, ask, last }, null);
    }
    this.isLoaded = true;
    return isDue;
  }

  /** Loads one question or contract, however old it is. @param {string} name */
  async load(name) {
    const found = this.#groups.has(name) && !this.contracts.has(name) ? [] : await this.#api.instrumentsNamed(name);
    const question = found.at(0)?.question ?? name;
    const groups = await this.#api.get(`/v1/questions?question=${encodeURIComponent(question)}`).then(({ document }) => document, (error) => {
      if (error instanceof Refused && error.status === 400) return []; // No question can have this name.
      throw error;
    });
    this.#details.set(question, groups.at(0) ?? null);
    this.#take(found.length === 0 && groups.length > 0 ? await this.#api.instrumentsNamed(groups[0].answers[0].symbol) : found, groups);
  }

  /** @param {V1.Instrument[]} instruments @param {V1.Question[]} groups */
  #take(instruments, groups) {
    for (const group of groups) if (!group.yes_no) this.#groups.set(group.question, group);
    for (const document of instruments.filter((each) => each.floor_price !== undefined)) {
      const contract = this.contracts.get(document.symbol) ?? new Contract(document);
      contract.document = document;
      contract.instrument.update(document);
      this.contracts.set(document.symbol, contract);
    }
  }

  /** Follows these books and no others. If they are too many, the first ones count. @param {string[]} symbols */
  follow(symbols) {
    const wanted = [...new Set(symbols)].flatMap((symbol) => this.contracts.get(symbol) ?? []).filter(({ document }) => document.settlement_price === undefined).slice(0, MOST_BOOKS);
    for (const [contract, feed] of this.#feeds) {
      if (wanted.includes(contract)) continue;
      this.#stream.unsubscribe(feed);
      this.#feeds.delete(contract);
      contract.book.reset();
      this.#show(contract, contract.quote, null);
    }
    for (const contract of wanted.filter((each) => !this.#feeds.has(each))) {
      const { book, instrument } = contract;
      /** @param {BookMessage} message */
      const changed = (message) => {
        if (message.type === "update" && message.instrument !== undefined) this.#listed.shape = ""; // Its fees or limits have changed.
        this.#show(contract, { bid: book.bids.best, ask: book.asks.best, last: book.lastPrice }, { buy: contract.liveLevels("buy"), sell: contract.liveLevels("sell") });
        this.#changed(this.#listed.shape === "" || book.status !== contract.document.status || book.settlementPrice !== null);
      };
      this.#feeds.set(contract, this.#stream.subscribe({ channel: "book", symbol: instrument.symbol, interval_ms: 100 }, book, changed));
    }
  }

  /** @param {Contract} contract @param {Quote} quote @param {Contract["levels"]} levels */
  #show(contract, quote, levels) {
    clearTimeout(contract.gapTimer);
    const hasGap = (quote.bid === null && contract.quote.bid !== null) || (quote.ask === null && contract.quote.ask !== null);
    contract.gapSince = hasGap ? (contract.gapSince ?? Date.now()) : null;
    const leftMs = (contract.gapSince ?? 0) + REQUOTE_MS - Date.now();
    if (leftMs <= 0) Object.assign(contract, { quote, levels, gapSince: null });
    else {
      contract.gapTimer = setTimeout(() => {
        if (levels !== null) this.#show(contract, quote, levels);
        this.#changed(levels === null);
      }, leftMs);
    }
  }

  topics() {
    const names = [...this.contracts.values()].map(({ document }) => this.#groups.get(document.question ?? "")?.answers[0].symbol ?? document.symbol);
    return [...new Set(names)].flatMap((name) => this.topic(name) ?? []);
  }

  /** The question with this name, or with this symbol among its choices. @param {string} name @returns {Topic | null} */
  topic(name) {
    const named = this.contracts.get(name);
    const group = named === undefined ? (this.#groups.get(name) ?? [...this.#groups.values()].find(({ answers }) => answers.some(({ symbol }) => symbol === name))) : this.#groups.get(named.document.question ?? "");
    const parts = (group?.answers.map((each) => ({ symbol: each.symbol, text: each.text ?? each.answer, result: each.settlement_price })) ?? [{ symbol: name, text: "", result: named?.document.settlement_price }])
      .map((each) => ({ ...each, contract: this.contracts.get(each.symbol) }));
    const contracts = parts.flatMap(({ contract }) => contract ?? []);
    const first = contracts.find(({ status }) => status === "trading") ?? contracts.find(({ status }) => status !== "ended") ?? contracts.at(0);
    if (first === undefined) return null;
    const open = parts.filter(({ result }) => result === undefined);
    const percents = percentages(open.map(({ contract }) => contract?.quote ?? NO_QUOTE), first.instrument.width);
    const id = group === undefined || this.contracts.has(group.question) ? parts[0].symbol : group.question;
    const detail = this.#details.get(group?.question ?? name);
    return { id, detail, title: group?.title ?? first.document.title ?? id, first, group, choices: parts.map((each) => ({ ...each, percent: percents[open.indexOf(each)] ?? null })) };
  }
}
