// An instrument: its numbers, and how its prices and quantities are read and shown.
//
// As in the engine, the units of a contract's price count from its floor. So they are never negative, also where the price is.

import { formatUnits, parseSigned, parseUnits, showChange, showShort, showUnits } from "../basics/format.js";

export class Instrument {
  constructor(document) {
    this.symbol = document.symbol;
    this.priceDecimals = document.price_decimals;
    this.quantityDecimals = document.quantity_decimals;
    this.tick = parseUnits(document.tick_size, this.priceDecimals);
    this.lot = parseUnits(document.lot_size, this.quantityDecimals);
    this.title = document.title ?? null;
    this.isContract = document.floor_price !== undefined;
    this.floor = this.isContract ? parseSigned(document.floor_price, this.priceDecimals) : 0n;
    /** From the floor to the cap; null unless it is a contract. */
    this.width = this.isContract ? this.parsePrice(document.cap_price) : null;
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

  /** Takes over what an operator or the clock can change. The status comes from the book. */
  update(document) {
    this.minQuantity = optional(document.min_quantity, this.quantityDecimals);
    this.maxQuantity = optional(document.max_quantity, this.quantityDecimals);
    this.minNotional = optional(document.min_notional, this.priceDecimals + this.quantityDecimals);
    this.maxNotional = optional(document.max_notional, this.priceDecimals + this.quantityDecimals);
    this.hasPhases = document.schedule?.phases !== undefined;
    /** {time, status}, or null. */
    this.nextStep = document.next_step ?? null;
  }

  /** What is bought and sold: BTC, or the symbol where orders need no money. */
  get goods() {
    return this.baseAsset ?? this.symbol;
  }

  /** A price as text, with its asset if it has one: 60,000.00 USDT. */
  withQuote(text) {
    return this.quoteAsset === null ? text : `${text} ${this.quoteAsset}`;
  }

  /** The units of a price; null if the text is no number, or too precise. */
  parsePrice(text) {
    const units = parseSigned(text, this.priceDecimals);
    return units === null ? null : units - this.floor;
  }

  price(units) {
    return formatUnits(units + this.floor, this.priceDecimals);
  }

  /** In a question, the price of No for that of Yes, and the other way round. Both are texts. */
  otherPrice(text) {
    return this.price(this.width - this.parsePrice(text));
  }

  /** Yes or No, if a settlement at this price answers a question. Otherwise null. */
  answerAt(units) {
    return !this.isQuestion ? null : units === this.width ? "Yes" : units === 0n ? "No" : null;
  }

  /** The distance between two prices, such as a tick or a spread. */
  showDistance(units) {
    return showUnits(units, this.priceDecimals);
  }

  /** In percent. A contract's price can be zero or negative, so it has the difference. */
  showChange(units, before) {
    if (!this.isContract) return showChange(units, before);
    return units < before ? `−${this.showDistance(before - units)}` : `${units > before ? "+" : ""}${this.showDistance(units - before)}`;
  }

  /** A signed quantity, given as text: 10 Yes, 3 short. */
  showPosition(text) {
    const units = parseSigned(text, this.quantityDecimals);
    const [long, short] = this.isQuestion ? ["Yes", "No"] : ["long", "short"];
    return units === 0n ? "closed" : units > 0n ? `${this.showQuantity(units)} ${long}` : `${this.showQuantity(-units)} ${short}`;
  }

  quantity(units) {
    return formatUnits(units, this.quantityDecimals);
  }

  showPrice(units) {
    return showUnits(units + this.floor, this.priceDecimals);
  }

  showQuantity(units) {
    return showUnits(units, this.quantityDecimals);
  }

  /** In at most `room` characters: without the last decimals, or as 1.23M, where the exact quantity is longer. */
  showShortQuantity(units, room) {
    return showShort(units, this.quantityDecimals, room);
  }

  /** The average price of an order's fills, rounded to the decimals of a price; null before the first fill. */
  averagePrice({ notional, filled_quantity: filled }) {
    const quantity = parseUnits(filled, this.quantityDecimals);
    if (quantity === 0n) return null;
    const fromFloor = parseSigned(notional, this.priceDecimals + this.quantityDecimals) - this.floor * quantity;
    return (2n * fromFloor + quantity) / (2n * quantity);
  }

  /** Price times quantity has the decimals of both. Zeros beyond the price's decimals are left out. */
  showNotional(units) {
    const text = showUnits(units, this.priceDecimals + this.quantityDecimals);
    if (this.quantityDecimals === 0) return text;
    const point = text.indexOf(".");
    const shortest = point + 1 + this.priceDecimals;
    return (text.slice(0, shortest) + text.slice(shortest).replace(/0+$/, "")).replace(/\.$/, "");
  }
}

function optional(text, decimals) {
  return text === undefined ? null : parseUnits(text, decimals);
}
