// What an order would meet in the book as it is: an estimate of its total, and a warning where a price looks wrong.

import { venueRules } from "../basics/venue_rules.js";
import { formatUnits } from "../basics/format.js";

/** @typedef {TicketUnits & {side: Side, type: string, trigger?: string}} Draft */
/** A price, and its name for people. @typedef {[bigint, string]} Reference */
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
  const market = marketOf(side, instrument, book);
  if (last !== null && market !== null && isFar(side, last, market[0], instrument)) {
    const sweep = `${last === levels.best ? "It" : "The last part"} would trade at ${instrument.showPrice(last)}, ${market[0] === levels.best ? `${distance(last, market[0], instrument)} from the best price` : comparison(last, market, instrument)}.`;
    warning ??= sweep;
    if (isTypo(side, last, market[0], instrument)) doubt = sweep;
  }
  return { notional: notional === 0n ? null : notional, isEstimate: true, warning, doubt, traded: quantity - left };
}

/**
 * A buy limit far above the market, or a sell limit far below it. A stop-limit order is compared with the price at which it
 * runs, in both directions.
 * @param {Omit<Draft, "quantity">} draft @param {Instrument} instrument @param {LocalBook} book
 */
export function priceWarning(draft, instrument, book, isTooFar = isFar) {
  const { side, type, price } = draft;
  const early = type.startsWith("stop") ? earlyStopWarning(draft, instrument, book, isTooFar) : null;
  if (early !== null) return early;
  const reference = type === "stop_limit" ? triggerOf(draft, instrument, book) : marketOf(side, instrument, book);
  if (price === null || reference === null) return null;
  const text = () => `This price is ${comparison(price, reference, instrument)}.`;
  if (isTooFar(side, price, reference[0], instrument)) return text();
  const cannotTrade = type === "stop_limit" && isTooFar(side === "buy" ? "sell" : "buy", price, reference[0], instrument);
  return cannotTrade ? `${text()} The order cannot ${side} there.` : null;
}

/**
 * A stop price that the book has passed by far, though no trade has. The exchange takes such a stop, and the next trade runs it.
 * @param {Omit<Draft, "quantity">} draft @param {Instrument} instrument @param {LocalBook} book @param {typeof isFar} isTooFar
 */
function earlyStopWarning(draft, instrument, book, isTooFar) {
  const { side, stopPrice, trailing, trigger = side === "buy" ? "above" : "below" } = draft;
  const { best } = oppositeOf(side, book);
  /** @type {Reference | null} */
  const market = book.lastPrice === null && best !== null ? [best, side === "buy" ? "the best ask" : "the best bid"] : marketOf(side, instrument, book);
  if (stopPrice === null || market === null || trailing || isReached(draft, book) || !isTooFar(trigger === "above" ? "sell" : "buy", stopPrice, market[0], instrument)) return null;
  return `The stop price is ${comparison(stopPrice, market, instrument)}. The next trade there triggers the order.`;
}

/**
 * The price that an order of this side is compared with. It is the best of the other side, unless that is itself far off.
 * @param {Side} side @param {Instrument} instrument @param {LocalBook} book @returns {Reference | null}
 */
function marketOf(side, instrument, book) {
  /** @param {bigint | null} price @param {string} name @returns {Reference | null} */
  const named = (price, name) => (price === null ? null : [price, name]);
  const [bid, ask, last] = [named(book.bids.best, "the best bid"), named(book.asks.best, "the best ask"), named(book.lastPrice, "the last price")];
  const [own, opposite] = side === "buy" ? [bid, ask] : [ask, bid];
  // In an auction the book may be crossed, so the other side says the least.
  if (book.status === "auction") return last ?? own ?? opposite;
  // The own side may have moved past an old last price.
  const usual = last === null || (own !== null && (side === "buy" ? own[0] > last[0] : own[0] < last[0])) ? own : last;
  return opposite === null || (usual !== null && isTypo(side, opposite[0], usual[0], instrument)) ? usual : opposite;
}

/**
 * The price at which a stop runs. One that trails runs behind its stop price, or behind the market if it trails at once.
 * @param {Omit<Draft, "quantity">} draft @param {Instrument} instrument @param {LocalBook} book @returns {Reference | null}
 */
function triggerOf(draft, instrument, book) {
  const { side, stopPrice, trailing } = draft;
  if (!trailing) return stopPrice === null ? null : [stopPrice, "the stop price"];
  const start = stopPrice === null || isReached(draft, book) ? (book.lastPrice ?? marketOf(side, instrument, book)?.[0]) : stopPrice;
  return start === undefined ? null : [start + ((side === "buy" ? trailing : -trailing) * start) / 10_000n, "the price at which it would run"];
}

/** @param {Omit<Draft, "quantity">} draft @param {LocalBook} book */
function isReached({ side, stopPrice, trigger = side === "buy" ? "above" : "below" }, { lastPrice }) {
  return stopPrice !== null && lastPrice !== null && (trigger === "above" ? lastPrice >= stopPrice : lastPrice <= stopPrice);
}

/** @param {Omit<Draft, "quantity">} draft @param {Instrument} instrument @param {LocalBook} book */
export function stopWarning(draft, instrument, book) {
  if (!isReached(draft, book)) return null;
  const result = draft.trailing ? "starts to trail at once" : venueRules.refusesReachedStops ? "will be refused" : "is triggered at once";
  return `The last price, ${instrument.showPrice(book.lastPrice ?? 0n)}, has already reached this stop price: the order ${result}.`;
}

/** Such as: 12.5% above the last price, 100.00. @param {bigint} price @param {Reference} reference @param {Instrument} instrument */
function comparison(price, [other, name], instrument) {
  return `${distance(price, other, instrument)} ${price > other ? "above" : "below"} ${name}, ${instrument.showPrice(other)}`;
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
  if (instrument.isContract || reference === 0n) return instrument.showDistance(apart);
  return `${formatUnits((apart * 1_000n) / reference, 1)}%`;
}
