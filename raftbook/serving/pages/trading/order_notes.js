// Orders in words. A note on an order that the exchange has taken is made from the exchange's order, never from what was typed.

import { known } from "../basics/checks.js";
import { grouped } from "../basics/format.js";
import { inWords, renamed } from "../basics/reasons.js";
import { shorter } from "./funds.js";
import { isOpen } from "./own_orders.js";

/** @type {Record<string, string>} */
const FIELD_WORDS = { stop_price: "stop price", trailing_percent: "trailing percent", display_quantity: "displayed quantity", expire_time: "expiry", post_only: "post only" };
/** @type {Record<string, string>} */
const EXIT_WORDS = { inactive: "starts when it is filled", open: "is in the book", untriggered: "is waiting" };

/**
 * What follows the price of a sell in a question: (No at 0.30).
 * @param {Side} side @param {string | undefined} price @param {Instrument | undefined} instrument
 */
export function asNo(side, price, instrument) {
  return instrument?.isQuestion && side === "sell" && price !== undefined ? ` (No at ${instrument.otherPrice(price)})` : "";
}

/**
 * An order in one line: Buy 5 ACME at 100.25. `instrument` is undefined while the page does not know it yet.
 * @param {Pick<NewOrder, keyof Exit | "symbol" | "quantity" | "spend" | "trailing_percent">} order @param {Instrument | undefined} instrument
 */
export function describe({ side, quantity, spend, symbol, price, stop_price: stopPrice, trailing_percent: trailing, order_type: type }, instrument) {
  const goods = instrument?.goods ?? symbol;
  /** @param {string} text */
  const money = (text) => instrument?.withQuote(grouped(text)) ?? grouped(text);
  if (spend !== undefined) return `Buy ${goods} for ${money(shorter(spend))} at market`;
  const stop = stopPrice === undefined ? "" : `, stop ${money(stopPrice)}`;
  const trail = trailing === undefined ? "" : `, trailing ${Number(trailing)}%`;
  const at = price === undefined ? (type === "market" ? " at market" : "") : ` ${type === "stop" ? "for at most" : "at"} ${money(price)}`;
  return `${side === "buy" ? "Buy" : "Sell"} ${grouped(known(quantity))} ${goods}${at}${asNo(side, price, instrument)}${stop}${trail}`;
}

/**
 * What an order is now. `trades` are some of its trades, and `exits` the other orders of its list.
 * @param {V1.Order & {reason?: string}} order @param {Instrument | undefined} instrument @param {{price: string}[]} trades @param {V1.Order[]} [exits] @returns {Notice}
 */
export function noteOf(order, instrument, trades, exits = []) {
  const [terms, traded] = [`${describe(order, instrument)}.`, tradedText(order, trades, instrument)];
  const why = isOpen(order) || order.status === "filled" || order.reason === undefined || order.reason === "replaced_to_zero" ? null : inWords(order.reason);
  /** @param {V1.Order} exit */
  const share = (exit) => (isOpen(exit) && !isOpen(order) && order.status !== "filled" ? `, for ${grouped(exit.leaves_quantity)}` : "");
  const others = exits.map((exit) => `The ${nameOfExit(exit)} ${EXIT_WORDS[exit.status] ?? `is ${exit.status}`}${share(exit)}.`);
  /** @param {NoticeKind} kind @param {string} title @param {...(string | null)} texts @returns {Notice} */
  const note = (kind, title, ...texts) => [kind, title, [...texts, why, ...others].filter(Boolean).join(" ")];
  if (order.status === "filled") return note("good", "Filled", traded ?? terms);
  if (order.status === "inactive") return note("good", "Waiting for its entry", terms);
  if (order.status === "untriggered") return note("good", order.trailing_since === undefined ? "Waiting for the stop price" : "Trailing", terms);
  if (isOpen(order)) return traded === null ? note("good", "In the book", terms) : note("good", "Partly filled", traded, `The rest is in the book${order.price === undefined ? "" : ` at ${grouped(order.price)}`}.`);
  if (traded !== null) return note("wait", "Partly filled", traded, `The rest ${order.status === "expired" ? "has expired" : "was canceled"}.`);
  return note("wait", order.status === "expired" ? "Expired" : "Canceled", terms);
}

/**
 * The note on the order of an accepted report.
 * @param {Pick<V1.Report, "order" | "orders" | "events" | "warning">} report @param {Instrument | undefined} instrument @param {V1.Order[]} [exits] Those of a list that the report does not repeat.
 */
export function noteOfReport({ order, orders = [known(order)], events, warning }, instrument, exits = orders.slice(1)) {
  const { order_id: id } = orders[0];
  const ended = events.findLast((event) => event.event === "order_canceled" && event.order_id === id);
  const trades = events.filter((event) => event.event === "trade").filter((trade) => trade.maker_order_id === id || trade.taker_order_id === id);
  const [kind, title, text] = noteOf({ ...orders[0], reason: ended && "reason" in ended ? ended.reason : undefined }, instrument, trades, exits);
  return /** @type {Notice} */ ([warning === undefined ? kind : "wait", title, text]);
}

/**
 * A node's text about an order or a list, with the page's names for its orders and fields.
 * @param {string} text @param {(Exit & {client_order_id?: string})[]} orders The entry order first, as far as it is known.
 */
export function inOwnWords(text, orders) {
  /** @param {number} place */
  const nameAt = (place) => (place === 0 || orders[place] === undefined ? "the order" : `the ${nameOfExit(orders[place])}`);
  const named = text
    .replace(/order (\d)(?: \(page-[\w-]+\))?(?=:| [a-z])/g, (_, number) => nameAt(number - 1))
    .replace(/(?:the (?:stop|order) )?page-[\da-f]{24}(?:-(\d))?/g, (_, number = 1) => nameAt(number - 1));
  return renamed(named, FIELD_WORDS);
}

/**
 * The node's warnings, to follow a sentence. Empty without one.
 * @param {V1.Report} report @param {Exit[]} orders
 */
export function warningOf({ warning }, orders) {
  return (warning?.split("\n") ?? []).map((line) => ` Warning: ${inOwnWords(line, orders)}.`).join("");
}

/** @param {Exit} exit */
export function nameOfExit({ order_type: type }) {
  return type?.startsWith("stop") ? "stop loss" : "take profit";
}

/**
 * What an order has traded, and at which price: Bought 3 of 5 ACME at 100.25. Null where it has not traded.
 * @param {V1.Order} order @param {{price: string}[]} trades @param {Instrument | undefined} instrument
 */
function tradedText(order, trades, instrument) {
  if (!/[1-9]/.test(order.filled_quantity)) return null;
  const all = order.filled_quantity === order.quantity;
  const what = `${order.side === "buy" ? "Bought" : "Sold"} ${all ? "" : `${grouped(order.filled_quantity)} of `}${grouped(order.quantity)} ${instrument?.goods ?? order.symbol}`;
  if (instrument === undefined) return `${what}.`;
  const average = instrument.price(known(instrument.averagePrice(order)));
  const at = trades.length > 0 && trades.every(({ price }) => price === average) ? "at" : "at an average price of";
  return `${what} ${at} ${instrument.withQuote(grouped(average))}${asNo(order.side, average, instrument)}.`;
}
