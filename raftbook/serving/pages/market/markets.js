// The list of markets: prices and changes of the day, and the choice of what the page shows.

import { known } from "../basics/checks.js";
import { byId, element, setClass, setText } from "../basics/dom.js";
import { classOfChange, unitsOf } from "../basics/format.js";
import { STATUS_WORDS } from "../basics/reasons.js";

/** @typedef {HTMLButtonElement & Record<"price" | "change" | "volume", HTMLElement>} Row */

const INTERVAL_MS = 2_000;
/** With fewer markets a search is of no use. */
const SEARCH_FROM = 9;
const ENDED_AT_ONCE = 10;
const VOLUME_ROOM = 7;
const DAY_NS = 86_400e9;

export class MarketList {
  #api;
  #instruments;
  #onChoose;
  /** @type {Instrument | null} */
  #chosen = null;
  /** @type {Map<string, Row>} */
  #rows = new Map();
  /** The tickers of markets that have ended. Each is asked for once. @type {Map<string, V1.Ticker>} */
  #final = new Map();
  #button = byId("instrument");
  #panel = byId("markets");
  #list = byId("market-rows");
  #search = byId("market-search");

  /**
   * `instruments` is a Map by symbol.
   * @param {Api} api @param {Map<string, Instrument>} instruments @param {(instrument: Instrument) => void} onChoose
   */
  constructor(api, instruments, onChoose) {
    this.#api = api;
    this.#instruments = instruments;
    this.#onChoose = onChoose;
    this.#panel.addEventListener("toggle", ({ newState }) => newState === "open" && this.#opened());
    api.every(INTERVAL_MS, () => this.#panel.matches(":popover-open") && this.#load());
    this.#panel.addEventListener("keydown", (event) => this.#walk(event));
    this.#search.addEventListener("input", () => this.#filter());
  }

  /**
   * The market that the page shows; null without any.
   * @param {Instrument | null} instrument
   */
  show(instrument) {
    this.#chosen = instrument;
    setText(byId("instrument-name"), instrument?.symbol ?? "No markets");
    for (const [symbol, row] of this.#rows) row.toggleAttribute("data-chosen", symbol === instrument?.symbol);
  }

  open() {
    this.#panel.showPopover();
  }

  #opened() {
    const { left, bottom } = this.#button.getBoundingClientRect();
    this.#panel.style.setProperty("--left", `${left}px`);
    this.#panel.style.setProperty("--top", `${bottom + 6}px`);
    for (const symbol of this.#instruments.keys()) if (!this.#rows.has(symbol)) this.#addRow(symbol);
    this.#search.value = "";
    this.#search.hidden = this.#rows.size < SEARCH_FROM;
    this.#filter();
    this.show(this.#chosen);
    if (this.#search.hidden) this.#rows.get(this.#chosen?.symbol ?? "")?.focus();
    else this.#search.focus();
    this.#load();
  }

  async #load() {
    // Without an answer the last prices stay; the top bar tells about the connection.
    const answer = await this.#api.getSome("/v1/tickers", { ended: 0 }).catch(() => null);
    if (answer === null) return;
    const { tickers, timestamp } = answer.document;
    const listed = new Set(tickers.map(({ symbol }) => symbol));
    const ended = [...this.#instruments.keys()].filter((symbol) => !listed.has(symbol) && !this.#final.has(symbol));
    for (const symbol of ended.slice(-ENDED_AT_ONCE)) {
      const own = (await this.#api.getSome("/v1/tickers", { symbol }).catch(() => null))?.document.tickers.find((each) => each.symbol === symbol);
      if (own?.status === "ended") this.#final.set(symbol, own);
    }
    for (const ticker of [...this.#final.values(), ...tickers]) {
      const instrument = this.#instruments.get(ticker.symbol);
      if (instrument !== undefined) this.#fill(this.#rows.get(ticker.symbol) ?? this.#addRow(ticker.symbol), ticker, instrument, timestamp);
    }
  }

  /** @param {Row} row @param {V1.Ticker} ticker @param {Instrument} instrument @param {number} now */
  #fill(row, { status, last_price: lastPrice, day }, instrument, now) {
    /** @param {string} text */
    const price = (text) => instrument.priceOf(text);
    // `day` is the last day with a trade, which may not be today.
    const today = day !== undefined && now - day.start < DAY_NS ? day : null;
    const change = today === null || lastPrice === undefined ? null : instrument.showChange(price(lastPrice), price(today.open));
    setText(row.price, lastPrice === undefined ? "–" : instrument.showPrice(price(lastPrice)));
    const isTrading = status === "trading";
    setText(row.change, isTrading ? (change ?? "–") : (STATUS_WORDS[status] ?? status));
    setClass(row.change, isTrading ? classOfChange(change) : "closed");
    setText(row.volume, today === null ? "–" : instrument.showShortQuantity(unitsOf(today.volume, instrument.quantityDecimals), VOLUME_ROOM));
  }

  /** @param {string} symbol */
  #addRow(symbol) {
    const instrument = known(this.#instruments.get(symbol));
    const cells = { price: element("span", {}, "–"), change: element("span", {}, "–"), volume: element("span", {}, "–") };
    const row = Object.assign(element("button", { type: "button", class: "market-row", "data-symbol": symbol, title: instrument.title }), cells);
    row.append(element("b", {}, symbol), ...Object.values(cells));
    row.addEventListener("click", () => {
      this.#panel.hidePopover();
      this.#onChoose(instrument);
    });
    this.#rows.set(symbol, row);
    this.#list.append(row);
    return row;
  }

  #filter() {
    const wanted = this.#search.value.trim().toLowerCase();
    for (const [symbol, row] of this.#rows) row.hidden = !`${symbol} ${row.title}`.toLowerCase().includes(wanted);
  }

  /**
   * ↑ and ↓ walk through the markets; Enter in the search takes the first one.
   * @param {KeyboardEvent} event
   */
  #walk(event) {
    const shown = [...this.#rows.values()].filter((row) => !row.hidden);
    const isSearch = document.activeElement === this.#search;
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (step !== undefined) {
      event.preventDefault();
      shown[Math.max(0, shown.findIndex((row) => row === document.activeElement) + step)]?.focus();
    } else if (event.key === "Enter" && isSearch) {
      event.preventDefault();
      shown[0]?.click();
    }
  }
}
