// The latest trades of one instrument, without gap or repeat.

import { unitsOf } from "../basics/format.js";

const KEPT = 200;

export class TradeTape {
  /** Oldest first. @type {Trade[]} */
  trades = [];
  /** The sequence number of the last message; null before the first snapshot. @type {number | null} */
  position = null;
  /** @type {number | null} */
  #lastId = null;
  #instrument;
  #onTrade;

  /**
   * `onTrade` gets each new trade once. The trades of the first snapshot are not new.
   * @param {Instrument} instrument @param {(trade: Trade) => void} [onTrade]
   */
  constructor(instrument, onTrade = () => {}) {
    this.#instrument = instrument;
    this.#onTrade = onTrade;
  }

  get last() {
    return this.trades.at(-1) ?? null;
  }

  /** Above zero where the last trade that stands is above the one before it. */
  get direction() {
    const [before, last] = this.trades.filter((trade) => !trade.corrected).slice(-2);
    return last === undefined ? 0 : Number(last.price > before.price) - Number(last.price < before.price);
  }

  reset() {
    this.position = null;
  }

  /**
   * Applies a message of the channel `trades`. False where trades are missing before it.
   * @param {TradesMessage} message
   */
  apply(message) {
    if (message.type === "snapshot") {
      const unseen = this.#lastId;
      this.trades = message.trades.map((trade) => this.#read(trade));
      // A later snapshot may follow a gap, and then holds trades that were missed.
      if (unseen !== null) for (const trade of this.trades) if (trade.id > unseen) this.#onTrade(trade);
      this.#lastId = this.last?.id ?? null;
      this.position = message.sequence;
      return true;
    }
    if (this.position === null || (message.previous_trade_id ?? null) !== this.#lastId) return false;
    const trade = this.#read(message);
    this.trades.push(trade);
    if (this.trades.length > KEPT) this.trades.splice(0, this.trades.length - KEPT);
    this.#lastId = trade.id;
    this.position = message.sequence;
    this.#onTrade(trade);
    return true;
  }

  /** @param {V1.Trade} message @returns {Trade} */
  #read(message) {
    return {
      id: message.trade_id,
      price: this.#instrument.priceOf(message.price),
      quantity: unitsOf(message.quantity, this.#instrument.quantityDecimals),
      takerSide: message.taker_side,
      auction: message.auction === true,
      corrected: message.corrected === true,
      timestamp: message.timestamp,
      logIndex: message.log_index,
    };
  }
}
