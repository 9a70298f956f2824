// What an order would meet in the book as it is: an estimate of its total, and a warning where a price looks wrong.

import { formatUnits } from "../basics/format.js";

/** @typedef {TicketUnits & {side: Side, type: string, trails?: boolean}} Draft */
/** @typedef {{notional: bigint | null, isEstimate: boolean, warning: string | null, traded?: bigint, doubt?: string | null}} Estimate */

/** A price further than this from the market is worth a warning. */
const FAR_PERCENT = 2n;
/** A new order this much worse than the market is probably a typo, so the ticket asks before it sends. */
const TYPO_PERCENT = 10n;

/**
 * Estimates an order. `notional` and `warning` are null if there is nothing to tell. If a market order
 * cannot trade in full, `traded` is the quantity of the notional. An order with a `doubt` needs a confirmation.
 * @param {Draft} order @param {Instrument} instrument @param {LocalBook} book @returns {Estimate}
 */
export function estimate(order, instrument, book) {
  const { type, price, stopPrice, quantity } = order;
  if (type === "market") return estimateMarket(order, instrument, book);
  const paid = type === "stop" ? stopPrice : price;
  return {
    notional: paid === null || quantity === null ? null : paid * quantity,
    isEstimate: type === "stop",
    warning: stopWarning(order, instrument, book) ?? priceWarning(order, instrument, book),
    doubt: priceWarning(order, instrument, book, isTypo),
  };
}

/**
 * About how much a market order buys for `money`, with the fee; `costs` as in funds.js.
 * @param {bigint} money @param {Costs} costs @param {LocalBook} book
 */
export function boughtFor(money, costs, book) {
  let left = money;
  let bought = 0n;
  for (const price of book.asks.prices) {
    const there = book.asks.quantityAt(price);
    const affordable = costs.buys(left, price, true);
    if (affordable < there) return bought + affordable;
    left -= costs.paid(price * there, true);
    bought += there;
  }
  return bought;
}

/**
 * Walks the book as the exchange would. Hidden quantity is not in it, and others may be faster.
 * @param {Draft} draft @param {Instrument} instrument @param {LocalBook} book @returns {Estimate}
 */
function estimateMarket({ side, quantity }, instrument, book) {
  const levels = oppositeOf(side, book);
  if (quantity === null || book.status === "auction") return { notional: null, isEstimate: true, warning: null };
  let left = quantity;
  let notional = 0n;
  let last = levels.best;
  for (const price of levels.prices) {
    if (left === 0n) break;
    const there = levels.quantityAt(price);
    const taken = there < left ? there : left;
    left -= taken;
    notional += taken * price;
    last = price;
  }
  let warning = null;
  let doubt = null;
  if (last === null || levels.best === null) warning = `No ${side === "buy" ? "sell" : "buy"} orders: nothing would trade now.`;
  else if (left > 0n) warning = `Only ${instrument.showQuantity(quantity - left)} of ${instrument.showQuantity(quantity)} can trade now.`;
  if (last !== null && levels.best !== null && isFar(side, last, levels.best, instrument)) {
    const sweep = `The last part would trade at ${instrument.showPrice(last)}, ${distance(last, levels.best, instrument)} from the best price.`;
    warning ??= sweep;
    if (isTypo(side, last, levels.best, instrument)) doubt = sweep;
  }
  return { notional: notional === 0n ? null : notional, isEstimate: true, warning, doubt, traded: quantity - left };
}

/**
 * A buy limit far above the market, or a sell limit far below it.
 * @param {Omit<Draft, "quantity">} draft @param {Instrument} instrument @param {LocalBook} book
 */
export function priceWarning({ side, type, price, stopPrice }, instrument, book, isTooFar = isFar) {
  /** @type {[bigint | null, string][]} */
  const [bid, ask, last, stop] = [[book.bids.best, "the best bid"], [book.asks.best, "the best ask"], [book.lastPrice, "the last price"], [stopPrice, "the stop price"]];
  const [own, opposite] = side === "buy" ? [bid, ask] : [ask, bid];
  // The first that exists counts. In an auction the book may be crossed, so the other side says the least.
  const references = type === "stop_limit" ? [stop] : book.status === "auction" ? [last, own, opposite] : [opposite, last, own];
  const [reference, name] = references.find(([each]) => each !== null) ?? [null, ""];
  if (price === null || reference === null || !isTooFar(side, price, reference, instrument)) return null;
  return `This price is ${distance(price, reference, instrument)} ${price > reference ? "above" : "below"} ${name}, ${instrument.showPrice(reference)}.`;
}

/** @param {Draft} draft @param {Instrument} instrument @param {LocalBook} localBook */
function stopWarning({ side, stopPrice, trails }, instrument, { lastPrice }) {
  if (stopPrice === null || lastPrice === null) return null;
  const triggers = side === "buy" ? lastPrice >= stopPrice : lastPrice <= stopPrice;
  if (!triggers) return null;
  return `The last price, ${instrument.showPrice(lastPrice)}, has already reached this stop price: the order ${trails ? "starts to trail" : "is triggered"} at once.`;
}

/** @param {Side} side @param {LocalBook} book */
function oppositeOf(side, book) {
  return side === "buy" ? book.asks : book.bids;
}

/**
 * A question is measured by its range, since one tick is a large part of a low price.
 * @param {Side} side @param {bigint} price @param {bigint} reference @param {Instrument} instrument
 */
function isFar(side, price, reference, instrument) {
  const worse = side === "buy" ? price - reference : reference - price;
  return worse * 100n > (instrument.isQuestion ? instrument.width : reference) * FAR_PERCENT;
}

/** @param {Side} side @param {bigint} price @param {bigint} reference @param {Instrument} instrument */
function isTypo(side, price, reference, instrument) {
  const worse = side === "buy" ? price - reference : reference - price;
  return isFar(side, price, reference, instrument) && worse * 100n > reference * TYPO_PERCENT;
}

/**
 * How far one price is from another, in percent: 12.5%. In a contract it is the difference.
 * @param {bigint} price @param {bigint} reference @param {Instrument} instrument
 */
function distance(price, reference, instrument) {
  const apart = price > reference ? price - reference : reference - price;
  if (instrument.isContract) return instrument.showDistance(apart);
  return `${formatUnits((apart * 1_000n) / reference, 1)}%`;
}
