// An instrument: its numbers, and how its prices and quantities are read and shown.

import { formatUnits, parseUnits, showShort, showUnits } from "../basics/format.js";

export class Instrument {
  constructor(document) {
    this.symbol = document.symbol;
    this.priceDecimals = document.price_decimals;
    this.quantityDecimals = document.quantity_decimals;
    this.tick = parseUnits(document.tick_size, this.priceDecimals);
    this.lot = parseUnits(document.lot_size, this.quantityDecimals);
    this.minQuantity = optional(document.min_quantity, this.quantityDecimals);
    this.maxQuantity = optional(document.max_quantity, this.quantityDecimals);
    this.minNotional = optional(document.min_notional, this.priceDecimals + this.quantityDecimals);
    this.maxNotional = optional(document.max_notional, this.priceDecimals + this.quantityDecimals);
    this.status = document.status;
    /** The names of its assets, null if its orders need no money. */
    this.baseAsset = document.base_asset ?? null;
    this.quoteAsset = document.quote_asset ?? null;
    /** Whether a buyer's fee is taken from what it buys. */
    this.buyerPaysInBase = document.fee_asset === "received";
  }

  /** What is bought and sold: BTC, or the symbol where orders need no money. */
  get goods() {
    return this.baseAsset ?? this.symbol;
  }

  /** A price as text, with its asset if it has one: 60,000.00 USDT. */
  withQuote(text) {
    return this.quoteAsset === null ? text : `${text} ${this.quoteAsset}`;
  }

  price(units) {
    return formatUnits(units, this.priceDecimals);
  }

  quantity(units) {
    return formatUnits(units, this.quantityDecimals);
  }

  showPrice(units) {
    return showUnits(units, this.priceDecimals);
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
    return (2n * parseUnits(notional, this.priceDecimals + this.quantityDecimals) + quantity) / (2n * quantity);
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
