// An instrument: its numbers, and how its prices and quantities are read and shown.
//
// As in the engine, the units of a contract's price count from its floor. So they are never negative, also where the price is.

import { known } from "../basics/checks.js";
import { formatUnits, parseSigned, showChange, showShort, showUnits, unitsOf } from "../basics/format.js";

const PERCENT_DECIMALS = 2;
const USUAL_PROTECTION = 500n;

export class Instrument {
  /** @type {bigint | null} */
  minQuantity = null;
  /** @type {bigint | null} */
  maxQuantity = null;
  /** @type {bigint | null} */
  maxPosition = null;
  /** @type {bigint | null} */
  minNotional = null;
  /** @type {bigint | null} */
  maxNotional = null;
  /** The market protection, in hundredths of a percent. */
  #protection = USUAL_PROTECTION;
  hasPhases = false;
  /** When its question was last edited, in nanoseconds. @type {number | null} */
  editedAt = null;
  /** @type {V1.Instrument["settled_as"]} */
  settledAs = undefined;
  /** @type {V1.NextStep | null} */
  nextStep = null;

  /** @param {V1.Instrument} document */
  constructor(document) {
    this.symbol = document.symbol;
    this.priceDecimals = document.price_decimals;
    this.quantityDecimals = document.quantity_decimals;
    this.tick = unitsOf(document.tick_size, this.priceDecimals);
    this.lot = unitsOf(document.lot_size, this.quantityDecimals);
    this.title = document.title ?? null;
    /** The question whose answer it is, or null. */
    this.question = document.question ?? null;
    this.isContract = document.floor_price !== undefined;
    this.floor = unitsOf(document.floor_price ?? "0", this.priceDecimals);
    /** From the floor to the cap; 0 unless it is a contract. */
    this.width = document.cap_price === undefined ? 0n : this.priceOf(document.cap_price);
    /** Whether it is a contract from 0 to 1: a question with yes or no. */
    this.isQuestion = this.floor === 0n && this.width === 10n ** BigInt(this.priceDecimals);
    this.status = document.status;
    /** The names of its assets, null if its orders need no money. A contract has no base asset. */
    this.baseAsset = document.base_asset ?? null;
    this.quoteAsset = document.quote_asset ?? null;
    /** Whether a buyer's fee is taken from what it buys. */
    this.buyerPaysInBase = document.fee_asset === "received";
    this.update(document);
  }

  /**
   * The price at which a stop that buys holds its money (rule 27 of the matching semantics).
   * @param {bigint} stopPrice @param {bigint} [trailing] In hundredths of a percent.
   */
  mostPaidAfter(stopPrice, trailing = 0n) {
    const most = stopPrice + (stopPrice * (this.#protection + trailing)) / 10_000n;
    return most - (most % this.tick);
  }

  /**
   * Takes over what an operator or the clock can change. The status comes from the book.
   * @param {V1.Instrument} document
   */
  update(document) {
    this.#protection = optional(document.market_protection, PERCENT_DECIMALS) ?? USUAL_PROTECTION;
    this.minQuantity = optional(document.min_quantity, this.quantityDecimals);
    this.maxQuantity = optional(document.max_quantity, this.quantityDecimals);
    this.maxPosition = optional(document.max_position, this.quantityDecimals);
    this.minNotional = optional(document.min_notional, this.priceDecimals + this.quantityDecimals);
    this.maxNotional = optional(document.max_notional, this.priceDecimals + this.quantityDecimals);
    this.hasPhases = document.schedule?.phases !== undefined;
    this.nextStep = document.next_step ?? null;
    this.settledAs = document.settled_as;
    if (document.edited_at !== undefined) [this.title, this.editedAt] = [document.title ?? null, document.edited_at];
  }

  /** What is bought and sold: BTC, or the symbol where orders need no money. */
  get goods() {
    return this.baseAsset ?? this.symbol;
  }

  /**
   * A price as text, with its asset if it has one: 60,000.00 USDT.
   * @param {string} text
   */
  withQuote(text) {
    return this.quoteAsset === null ? text : `${text} ${this.quoteAsset}`;
  }

  /**
   * The units of a price; null if the text is no number, or too precise.
   * @param {string} text
   */
  parsePrice(text) {
    const units = parseSigned(text, this.priceDecimals);
    return units === null ? null : units - this.floor;
  }

  /**
   * The units of a price that a node wrote.
   * @param {string} text
   */
  priceOf(text) {
    return known(this.parsePrice(text));
  }

  /** @param {bigint} units */
  price(units) {
    return formatUnits(units + this.floor, this.priceDecimals);
  }

  /**
   * In a question, the price of No for that of Yes, and the other way round. Both are texts.
   * @param {string} text
   */
  otherPrice(text) {
    return this.price(this.width - this.priceOf(text));
  }

  /**
   * Yes or No, if a settlement at this price answers a question. Otherwise null.
   * @param {bigint} units
   */
  answerAt(units) {
    return !this.isQuestion ? null : units === this.width ? "Yes" : units === 0n ? "No" : null;
  }

  /**
   * The distance between two prices, such as a tick or a spread.
   * @param {bigint} units
   */
  showDistance(units) {
    return showUnits(units, this.priceDecimals);
  }

  /**
   * In percent. A contract's price can be zero or negative, so it has the difference.
   * @param {bigint} units @param {bigint} before
   */
  showChange(units, before) {
    if (!this.isContract) return showChange(units, before);
    return units < before ? `−${this.showDistance(before - units)}` : `${units > before ? "+" : ""}${this.showDistance(units - before)}`;
  }

  /**
   * A signed quantity, given as text: 10 Yes, 3 short.
   * @param {string} text
   */
  showPosition(text) {
    const units = unitsOf(text, this.quantityDecimals);
    const [long, short] = this.isQuestion ? ["Yes", "No"] : ["long", "short"];
    return units === 0n ? "closed" : units > 0n ? `${this.showQuantity(units)} ${long}` : `${this.showQuantity(-units)} ${short}`;
  }

  /** @param {bigint} units */
  quantity(units) {
    return formatUnits(units, this.quantityDecimals);
  }

  /** @param {bigint} units */
  showPrice(units) {
    return showUnits(units + this.floor, this.priceDecimals);
  }

  /** @param {bigint} units */
  showQuantity(units) {
    return showUnits(units, this.quantityDecimals);
  }

  /**
   * In at most `room` characters: without the last decimals, or as 1.23M, where the exact quantity is longer.
   * @param {bigint} units @param {number} room
   */
  showShortQuantity(units, room) {
    return showShort(units, this.quantityDecimals, room);
  }

  /**
   * The average price of an order's fills, rounded to the decimals of a price; null before the first fill.
   * @param {V1.Order} order
   */
  averagePrice({ notional, filled_quantity: filled }) {
    const quantity = unitsOf(filled, this.quantityDecimals);
    if (quantity === 0n) return null;
    const fromFloor = unitsOf(notional, this.priceDecimals + this.quantityDecimals) - this.floor * quantity;
    return (2n * fromFloor + quantity) / (2n * quantity);
  }

  /**
   * Price times quantity has the decimals of both. Zeros beyond the price's decimals are left out.
   * @param {bigint} units
   */
  showNotional(units) {
    const text = showUnits(units, this.priceDecimals + this.quantityDecimals);
    if (this.quantityDecimals === 0) return text;
    const point = text.indexOf(".");
    const shortest = point + 1 + this.priceDecimals;
    return (text.slice(0, shortest) + text.slice(shortest).replace(/0+$/, "")).replace(/\.$/, "");
  }
}

/** @param {string | undefined} text @param {number} decimals */
function optional(text, decimals) {
  return text === undefined ? null : unitsOf(text, decimals);
}
