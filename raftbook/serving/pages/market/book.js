// A local copy of one order book, by price level. Sequence numbers show whether an update is missing.

import { unitsOf } from "../basics/format.js";
import { follows } from "./sequence.js";

/** One side: prices in order, best first, and the quantity at each. Finding a price costs O(log n). */
class BookSide {
  /** @type {bigint[]} */
  prices = [];
  /** @type {Map<bigint, bigint>} */
  quantities = new Map();
  #comesBefore;

  /** @param {(one: bigint, other: bigint) => boolean} comesBefore */
  constructor(comesBefore) {
    this.#comesBefore = comesBefore;
  }

  /**
   * `quantity` is absolute; 0 means that the level is gone.
   * @param {bigint} price @param {bigint} quantity
   */
  set(price, quantity) {
    const known = this.quantities.has(price);
    if (quantity === 0n) {
      if (known) this.prices.splice(this.#position(price), 1);
      this.quantities.delete(price);
      return;
    }
    if (!known) this.prices.splice(this.#position(price), 0, price);
    this.quantities.set(price, quantity);
  }

  /**
   * The quantity at a price; 0 if there is no such level.
   * @param {bigint} price
   */
  quantityAt(price) {
    return this.quantities.get(price) ?? 0n;
  }

  clear() {
    this.prices = [];
    this.quantities.clear();
  }

  /** @returns {bigint | null} */
  get best() {
    return this.prices[0] ?? null;
  }

  /** @param {bigint} price */
  #position(price) {
    let low = 0;
    let high = this.prices.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#comesBefore(this.prices[middle], price)) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

export class LocalBook {
  bids = new BookSide((one, other) => one > other);
  asks = new BookSide((one, other) => one < other);
  /** The last sequence number applied; null before the first snapshot. @type {number | null} */
  position = null;
  /** @type {Status | null} */
  status = null;
  /** @type {V1.Indication | null} */
  indication = null;
  /** @type {bigint | null} */
  lastPrice = null;
  /** The result of a contract, once it is settled. @type {bigint | null} */
  settlementPrice = null;
  #instrument;

  /** @param {Instrument} instrument */
  constructor(instrument) {
    this.#instrument = instrument;
  }

  reset() {
    this.position = null;
  }

  /**
   * Applies a message of the channel `book`. Returns false, and changes nothing, if an update is missing before it.
   * @param {BookMessage} message
   */
  apply(message) {
    if (message.type === "snapshot") {
      this.bids.clear();
      this.asks.clear();
      this.indication = null;
      this.lastPrice = null;
    } else if (!follows(this.position, message)) {
      return false;
    }
    this.position = message.sequence;
    this.#setLevels(this.bids, message.bids);
    this.#setLevels(this.asks, message.asks);
    if (message.status !== undefined) {
      this.status = message.status;
      if (message.status !== "auction") this.indication = null;
    }
    if (message.indication !== undefined) this.indication = message.indication;
    if (message.last_price !== undefined) this.lastPrice = message.last_price === null ? null : this.#instrument.priceOf(message.last_price);
    if (message.settlement_price !== undefined) this.settlementPrice = this.#instrument.priceOf(message.settlement_price);
    return true;
  }

  /** @param {BookSide} side @param {string[][] | undefined} levels */
  #setLevels(side, levels) {
    for (const [price, quantity] of levels ?? []) {
      side.set(this.#instrument.priceOf(price), unitsOf(quantity, this.#instrument.quantityDecimals));
    }
  }
}

/**
 * The best `count` levels of a side with their running total, grouped by steps of `step`. Bids are rounded down and asks up, so
 * that no price looks better than it is.
 * @param {BookSide} side @param {boolean} isBid @param {bigint} step @param {number} count
 */
export function gatherLevels(side, isBid, step, count) {
  /** @type {Level[]} */
  const levels = [];
  let total = 0n;
  for (const price of side.prices) {
    const rest = price % step;
    const gathered = rest === 0n ? price : isBid ? price - rest : price - rest + step;
    const quantity = side.quantityAt(price);
    const last = levels.at(-1);
    if (last === undefined || last.price !== gathered) {
      if (levels.length === count) break;
      levels.push({ price: gathered, quantity, total: total + quantity });
    } else {
      last.quantity += quantity;
      last.total += quantity;
    }
    total += quantity;
  }
  return levels;
}
