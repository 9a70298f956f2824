// Candles from GET /v1/candles, continued with live trades.

import { unitsOf } from "../basics/format.js";

/** @type {Record<string, number>} */
const UNITS_S = { m: 60, h: 3_600, d: 86_400, w: 7 * 86_400, M: 31 * 86_400 };
/** The epoch began on a Thursday, and weeks begin on Monday. */
const FIRST_MONDAY_S = 4 * 86_400;

/** All that a node serves (market_data/candles.py). */
export const INTERVALS = ["1m", "3m", "5m", "15m", "30m", "1h", "2h", "4h", "6h", "8h", "12h", "1d", "3d", "1w", "1M"];

/**
 * In seconds. For months it is that of the longest.
 * @param {string} interval
 */
export function lengthOf(interval) {
  return Number.parseInt(interval, 10) * UNITS_S[interval.slice(-1)];
}

/**
 * When the candle begins that a time is in, both in seconds since the epoch.
 * @param {string} interval @param {number} seconds
 */
export function startOf(interval, seconds) {
  if (interval === "1M") {
    const date = new Date(seconds * 1_000);
    return Date.UTC(date.getUTCFullYear(), date.getUTCMonth()) / 1_000;
  }
  return seconds - ((seconds - (interval === "1w" ? FIRST_MONDAY_S : 0)) % lengthOf(interval));
}

export class CandleHistory {
  /** Oldest first; `start` in seconds. @type {Candle[]} */
  candles = [];
  #interval;
  #instrument;
  #countedTo;

  /**
   * `documents` are the candles of an answer, which counted the trades up to `logIndex`.
   * @param {Instrument} instrument @param {string} interval @param {V1.Candle[]} documents @param {number} logIndex
   */
  constructor(instrument, interval, documents, logIndex) {
    this.#instrument = instrument;
    this.#interval = interval;
    this.#countedTo = logIndex;
    this.candles = documents.map((document) => this.#candle(document));
  }

  /**
   * Adds earlier candles, which end where the first one begins.
   * @param {V1.Candle[]} documents
   */
  prepend(documents) {
    this.candles = [...documents.map((document) => this.#candle(document)), ...this.candles];
  }

  /** @param {V1.Candle} document */
  #candle(document) {
    return {
      start: toSeconds(document.start),
      open: this.#price(document.open),
      high: this.#price(document.high),
      low: this.#price(document.low),
      close: this.#price(document.close),
      volume: unitsOf(document.volume, this.#instrument.quantityDecimals),
    };
  }

  get last() {
    return this.candles.at(-1) ?? null;
  }

  /**
   * Adds a trade unless the answer had counted it. Returns the candle that changed, or null.
   * @param {Trade} trade
   */
  add(trade) {
    if (trade.logIndex <= this.#countedTo) return null;
    const start = startOf(this.#interval, toSeconds(trade.timestamp));
    const last = this.last;
    if (last !== null && last.start === start) {
      if (trade.price > last.high) last.high = trade.price;
      if (trade.price < last.low) last.low = trade.price;
      last.close = trade.price;
      last.volume += trade.quantity;
      return last;
    }
    const { price, quantity } = trade;
    const begun = { start, open: price, high: price, low: price, close: price, volume: quantity };
    this.candles.push(begun);
    return begun;
  }

  /** @param {string} text */
  #price(text) {
    return this.#instrument.priceOf(text);
  }
}

/**
 * A float cannot hold all nanoseconds, but starts are whole seconds, so they stay exact.
 * @param {number} nanoseconds
 */
function toSeconds(nanoseconds) {
  return Math.floor(Math.round(nanoseconds / 1e3) / 1e6);
}
