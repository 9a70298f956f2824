// Checks a ticket by the rules of the exchange (engine/SEMANTICS.md), so that most mistakes show while they are typed. The
// exchange still decides: only it knows all orders.

import { known } from "../basics/checks.js";
import { formatUnits, parseSigned } from "../basics/format.js";
import { doubtOfPoint, fits, readNumber, withoutPercent } from "../basics/typed_numbers.js";

/** @typedef {{decimals: number, allows: (unit: string) => boolean}} Kind */

/** Times in force by order type, the default first. @type {Record<string, string[]>} */
export const TIMES_IN_FORCE = {
  limit: ["gtc", "ioc", "fok", "day", "gtd"],
  market: ["ioc", "fok"],
  stop: ["gtc", "day", "gtd"],
  stop_limit: ["gtc", "day", "gtd"],
  iceberg: ["gtc", "day", "gtd"],
};

const HAS_PRICE = new Set(["limit", "stop_limit", "iceberg"]);
const HAS_STOP_PRICE = new Set(["stop", "stop_limit"]);
const RESTS = new Set(["gtc", "day", "gtd"]);
/** An iceberg may show its quantity in at most so many parts. */
const MOST_TIPS = 100n;
const PERCENT_DECIMALS = 2;
const HUNDRED_PERCENT = 10_000n;
/** Every integer of the engine fits a signed 64-bit field. */
const MOST_UNITS = 2n ** 63n - 1n;

/** @param {string} type */
export function fieldsOf(type) {
  return {
    price: HAS_PRICE.has(type),
    stopPrice: HAS_STOP_PRICE.has(type),
    trailingPercent: HAS_STOP_PRICE.has(type),
    displayQuantity: type === "iceberg",
  };
}

/** @param {string} type @param {string} timeInForce */
export function mayPostOnly(type, timeInForce) {
  return (type === "limit" || type === "iceberg") && RESTS.has(timeInForce);
}

/**
 * Checks a ticket. Returns the `errors`, the `command` (null if there are errors), the `exits` that start when it is filled, and
 * the `units` of its numbers.
 * @param {TypedTicket} ticket @param {Instrument} instrument @param {number} now
 */
export function checkTicket(ticket, instrument, now) {
  /** @type {Errors} */
  const errors = {};
  const has = fieldsOf(ticket.type);
  const joinsAuction = instrument.status === "auction" && !has.stopPrice;
  const price = has.price ? checkPrice(ticket.price, instrument, "price", errors, joinsAuction) : null;
  const trails = has.trailingPercent && isGiven(ticket.trailingPercent);
  const trailing = trails ? checkTrailing(ticket.trailingPercent ?? "", errors) : null;
  const hasStopPrice = has.stopPrice && (!trails || isGiven(ticket.stopPrice));
  const stopPrice = hasStopPrice ? checkPrice(ticket.stopPrice, instrument, "stopPrice", errors) : null;
  const quantity = checkQuantity(ticket.quantity, instrument, "quantity", errors);
  if (quantity !== null) checkLimits(quantity, instrument, errors);
  const display = has.displayQuantity
    ? checkQuantity(ticket.displayQuantity, instrument, "displayQuantity", errors)
    : null;
  if (display !== null && quantity !== null) checkDisplay(display, quantity, instrument, errors);
  const expireTime = ticket.timeInForce === "gtd" ? checkExpiry(ticket.expireTime, now, errors) : null;
  const units = { price, stopPrice, quantity, ...(trailing !== null && { trailing }) };
  if (price !== null && quantity !== null) checkNotional((ticket.isNo ? instrument.width - price : price) * quantity, instrument, errors);
  const exits = checkExits(ticket, price ?? (trails ? null : stopPrice), instrument, errors);
  if (Object.keys(errors).length > 0) return { errors, command: null, exits, units };
  /** @type {NewOrder} */
  const command = {
    op: "new",
    symbol: instrument.symbol,
    side: ticket.side,
    order_type: ticket.type === "iceberg" ? "limit" : ticket.type,
    time_in_force: ticket.timeInForce,
    quantity: instrument.quantity(known(quantity)),
  };
  if (price !== null) command.price = instrument.price(price);
  if (stopPrice !== null) command.stop_price = instrument.price(stopPrice);
  if (trailing !== null) command.trailing_percent = formatUnits(trailing, PERCENT_DECIMALS);
  if (display !== null) command.display_quantity = instrument.quantity(display);
  if (expireTime !== null) command.expire_time = expireTime;
  if (ticket.postOnly && mayPostOnly(ticket.type, ticket.timeInForce)) command.post_only = true;
  return { errors, command, exits, units };
}

export function isGiven(text = "") {
  return text.trim() !== "";
}

/** @param {bigint} notional @param {Instrument} instrument @param {Errors} errors */
function checkNotional(notional, instrument, errors) {
  const { minNotional: least, maxNotional: most } = instrument;
  const total = instrument.isQuestion ? "The total at the price of Yes" : instrument.isContract ? "The total above the floor" : "The total";
  if (least !== null && notional > 0n && notional < least) errors.quantity ??= `${total} must be at least ${instrument.showNotional(least)}`;
  if (most !== null && notional > most) errors.quantity ??= `${total} must be at most ${instrument.showNotional(most)}`;
}

/** @param {string} text @param {Errors} errors */
function checkTrailing(text, errors) {
  const units = checkNumber(withoutPercent(text), { decimals: PERCENT_DECIMALS, allows: () => false }, "trailingPercent", errors);
  if (units === null || units < HUNDRED_PERCENT) return units;
  errors.trailingPercent = "Must be below 100";
  return null;
}

/**
 * The take-profit and the stop-loss, as far as they are given. `entryPrice` is null if it is not known.
 * @param {TypedTicket} ticket @param {bigint | null} entryPrice @param {Instrument} instrument @param {Errors} errors
 */
function checkExits(ticket, entryPrice, instrument, errors) {
  const [takeProfit, stopLoss] = Object.entries({ takeProfit: ticket.takeProfit ?? "", stopLoss: ticket.stopLoss ?? "" }).map(([name, text]) =>
    isGiven(text) ? checkPrice(text, instrument, name, errors) : null,
  );
  const buys = ticket.side === "buy";
  // On the wrong side, an exit would run as soon as it starts.
  /** @param {string} name @param {bigint | null} price @param {bigint | null} other @param {boolean} mustBeAbove */
  const checkSide = (name, price, other, mustBeAbove) => {
    if (price === null || other === null || (mustBeAbove ? price > other : price < other)) return;
    errors[name] = `Must be ${mustBeAbove ? "above" : "below"} ${instrument.showPrice(other)}`;
  };
  checkSide("takeProfit", takeProfit, entryPrice ?? stopLoss, buys);
  checkSide("stopLoss", stopLoss, entryPrice, !buys);
  const side = buys ? "sell" : "buy";
  /** @type {Exit[]} */
  const exits = [];
  if (takeProfit !== null) exits.push({ side, price: instrument.price(takeProfit) });
  if (stopLoss !== null) exits.push({ side, order_type: "stop", stop_price: instrument.price(stopLoss) });
  return exits;
}

/**
 * The price in units, or null with an error that says what to write. With `takesBounds`, it may be a contract's floor or cap.
 * @param {string} text @param {Instrument} instrument @param {string} field @param {Errors} errors
 */
export function checkPrice(text, instrument, field, errors, takesBounds = false) {
  const units = instrument.isContract ? checkRange(text, instrument, field, errors, takesBounds) : checkNumber(text, priceKind(instrument), field, errors);
  if (units === null) return null;
  if (units % instrument.tick !== 0n) {
    const below = units - (units % instrument.tick);
    const near = [below, below + instrument.tick].filter((each) => each !== 0n && each !== instrument.width);
    errors[field] = `Must be a multiple of ${instrument.showDistance(instrument.tick)}. Try ${near.map((each) => instrument.price(each)).join(" or ")}`;
    return null;
  }
  return units;
}

/** @param {string} text @param {Instrument} instrument @param {string} field @param {Errors} errors */
export function checkQuantity(text, instrument, field, errors) {
  const units = checkNumber(text, quantityKind(instrument), field, errors);
  if (units === null) return null;
  if (units % instrument.lot !== 0n) {
    errors[field] = `Must be a multiple of ${instrument.quantity(instrument.lot)}`;
    return null;
  }
  return units;
}

/** @param {string} text @param {Instrument} instrument @param {string} field @param {Errors} errors @param {boolean} takesBounds */
function checkRange(text, instrument, field, errors, takesBounds) {
  const units = typedPrice(text, instrument, field, errors);
  if (units === null) return null;
  if (takesBounds ? units >= 0n && units <= instrument.width : units > 0n && units < instrument.width) return units;
  const [floor, cap] = [0n, instrument.width].map((each) => instrument.showPrice(each));
  errors[field] = takesBounds ? `Must be from ${floor} to ${cap}` : `Must be above ${floor} and below ${cap}`;
  return null;
}

/**
 * The units of a price as it was typed, whatever its tick and range. Null with an error if it cannot be read.
 * @param {string} text @param {Instrument} instrument @param {Errors} [errors]
 */
export function typedPrice(text, instrument, field = "price", errors = {}) {
  const units = checkDecimal(text, priceKind(instrument), field, errors);
  return units === null ? null : units - instrument.floor;
}

/**
 * The units of a quantity as it was typed, whatever its lot. Null unless it is a number of zero or more.
 * @param {string} text @param {Instrument} instrument
 */
export function typedQuantity(text, instrument) {
  const units = checkDecimal(text, quantityKind(instrument), "quantity", {});
  return units !== null && units < 0n ? null : units;
}

/**
 * The kind of a field has its decimals, and says which units it allows.
 * @param {Instrument} instrument @returns {Kind}
 */
function priceKind({ priceDecimals, quoteAsset }) {
  return { decimals: priceDecimals, allows: (unit) => fits(unit, quoteAsset) };
}

/** @param {Instrument} instrument @returns {Kind} */
function quantityKind({ quantityDecimals, goods }) {
  return { decimals: quantityDecimals, allows: (unit) => unit.toUpperCase() === goods.toUpperCase() };
}

/** @param {string} text @param {Kind} kind @param {string} field @param {Errors} errors */
function checkDecimal(text, { decimals, allows }, field, errors) {
  const { number, doubt: ofComma, units } = readNumber(text);
  const doubt = ofComma ?? doubtOfPoint(number, decimals);
  const foreign = units.find((unit) => !allows(unit));
  const value = number === null ? null : parseSigned(number, decimals);
  if (text.trim() === "") errors[field] = "Enter a number";
  else if (doubt !== null) errors[field] = `This can mean two numbers. Write ${doubt.join(" or ")}`;
  else if (number === null) errors[field] = "Enter a number such as 12.5";
  else if (foreign !== undefined) errors[field] = `${foreign} does not fit here. Enter the number without it`;
  else if (value === null) errors[field] = decimals === 0 ? "Whole numbers only" : `At most ${decimals} decimals`;
  else return value;
  return null;
}

/** @param {string} text @param {Kind} kind @param {string} field @param {Errors} errors */
function checkNumber(text, kind, field, errors) {
  const units = checkDecimal(text, kind, field, errors);
  if (units === null) return null;
  if (units <= 0n || units > MOST_UNITS) {
    errors[field] = units <= 0n ? "Must be above zero" : "Too large";
    return null;
  }
  return units;
}

/** @param {bigint} quantity @param {Instrument} instrument @param {Errors} errors */
function checkLimits(quantity, instrument, errors) {
  if (instrument.minQuantity !== null && quantity < instrument.minQuantity) {
    errors.quantity = `At least ${instrument.showQuantity(instrument.minQuantity)}`;
  } else if (instrument.maxQuantity !== null && quantity > instrument.maxQuantity) {
    errors.quantity = `At most ${instrument.showQuantity(instrument.maxQuantity)}`;
  }
}

/** @param {bigint} display @param {bigint} quantity @param {Instrument} instrument @param {Errors} errors */
function checkDisplay(display, quantity, instrument, errors) {
  if (display >= quantity) {
    errors.displayQuantity = "Must be less than the quantity";
  } else if (display * MOST_TIPS < quantity) {
    const lots = (quantity + MOST_TIPS * instrument.lot - 1n) / (MOST_TIPS * instrument.lot);
    errors.displayQuantity = `Show at least ${instrument.showQuantity(lots * instrument.lot)}`;
  }
}

/**
 * The local date and time of an <input type="datetime-local"> in nanoseconds, a BigInt.
 * @param {string} text @param {number} now @param {Errors} errors
 */
function checkExpiry(text, now, errors) {
  const milliseconds = Date.parse(text);
  if (Number.isNaN(milliseconds)) errors.expireTime = "Enter a date and time";
  else if (milliseconds <= now) errors.expireTime = "Must be in the future";
  else return BigInt(milliseconds) * 1_000_000n;
  return null;
}
