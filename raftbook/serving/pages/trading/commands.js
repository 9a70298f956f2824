// The commands of this page: sends them, and tells in words what became of them.

import { NotTaken } from "../connection/delivery.js";
import { Lookup } from "../connection/lookup.js";
import { known } from "../basics/checks.js";
import { grouped, toJson } from "../basics/format.js";
import { nameOf } from "../connection/nodes.js";
import { isConfirmed } from "../frame/confirmation.js";
import { LocalBook } from "../market/book.js";
import { checkPrice, checkQuantity } from "./order_check.js";
import { priceWarning } from "./order_estimate.js";
import { asNo, describe } from "./order_entry.js";
import { isOpen, partText } from "./own_orders.js";
import { inWords } from "../basics/reasons.js";
import { toast } from "../basics/toasts.js";

/** @typedef {[NoticeKind, string, string]} Notice */

export class Commands {
  #api;
  #stream;
  #account;
  #instrumentOf;
  #tell;
  /** The id of the order whose outcome the ticket shows. */
  #latestId = "";
  /** The new orders whose outcome is not known yet, as JSON by their ids. @type {Map<string, string>} */
  #unanswered = new Map();
  /** The open orders that the ticket tells of, as they were at the log index `since`. @type {{orders: V1.Order[], since: number} | null} */
  #followed = null;
  /** @type {OwnOrders | null} */
  #own = null;

  /**
   * `account()` is the chosen account; `tell(kind, title, text)` shows the outcome of a new order in the ticket.
   * @param {Api} api @param {Stream} stream @param {() => string} account @param {InstrumentOf} instrumentOf @param {Tell} tell
   */
  constructor(api, stream, account, instrumentOf, tell) {
    this.#api = api;
    this.#stream = stream;
    this.#account = account;
    this.#instrumentOf = instrumentOf;
    /** @type {Tell} */
    this.#tell = (...notice) => {
      this.#followed = null;
      tell(...notice);
    };
  }

  /**
   * A new order, or with `exits` a list. Every copy of it has the same id, so the exchange executes it once.
   * It asks first if the same order has no answer yet. Returns whether the answer says that it was accepted.
   * @param {NewOrder} command @param {Exit[]} [exits]
   */
  async enter(command, exits = []) {
    const [account, what] = [this.#account(), this.#describe(command)];
    const terms = toJson({ account, ...command });
    const text = `${what}. The same order has no answer yet, and may still be executed. This would be a second one.`;
    if ([...this.#unanswered.values()].includes(terms) && !(await isConfirmed({ title: "Send a second order?", text, yes: "Send another", no: "Back" }))) return false;
    const id = `page-${crypto.randomUUID().replaceAll("-", "").slice(0, 24)}`;
    /** @type {Command} */
    const named = exits.length === 0 ? { ...command, client_order_id: id } : listOf(command, exits, id);
    this.#tell("wait", "Sending …", `${what}.`);
    this.#latestId = id;
    this.#unanswered.set(id, terms);
    /** @type {V1.Order | null} */
    let found = null;
    /** @type {Tell} */
    const tell = (...notice) => this.#latestId === id && this.#tell(...notice);
    /** @param {Lookup} lookup @returns {Promise<Notice>} */
    const findOut = async (lookup) => {
      found = await lookup.newOrder(account, exits.length === 0 ? id : `${id}-1`);
      if (found === null) return ["bad", "Not entered", `${what}. Its time limit has passed, so you can enter it again.`];
      const [kind, title, text] = outcomeOf({ order: found, events: [] }, command, known(this.#instrumentOf(command.symbol)));
      return [kind, title, `${text} It was entered${exits.length === 0 ? "" : " with its exits"}, but the answer was lost.`];
    };
    const answer = await this.#submit({ ...named, account }, command.symbol, what, tell, findOut, () => {
      this.#unanswered.delete(id);
      if (found !== null && this.#latestId === id) this.#follow([found], this.#api.newestIndex);
    });
    if (answer === null) return false;
    const { report, node, elapsedMs, sent } = answer;
    if (report.status === "rejected") {
      this.#tell("bad", "Rejected", `${what}. ${inWords(report.reason, report.detail)}${warningOf(report)}`);
      return false;
    }
    const [kind, title, outcome] = outcomeOf(report, command, known(this.#instrumentOf(command.symbol)));
    const how = `${elapsedMs.toFixed(elapsedMs < 10 ? 1 : 0)} ms at ${nameOf(node)}${sent > 1 ? `, sent ${sent} times, executed once` : ""}`;
    const isWarned = kind === "good" && report.warning !== undefined;
    this.#tell(isWarned ? "wait" : kind, title, `${outcome}${exitsText(report)}${warningOf(report)} (${how})`);
    this.#follow(report.orders ?? (report.order ? [report.order] : []), report.log_index ?? 0);
    return true;
  }

  /** @param {V1.Order[]} orders @param {number} since */
  #follow(orders, since) {
    if (orders.some(isOpen)) this.#followed = { orders, since };
    if (this.#own !== null) this.ordersChanged(this.#own);
  }

  /**
   * Keeps the ticket's report true while its orders trade, change and end.
   * @param {OwnOrders} own
   */
  ordersChanged(own) {
    this.#own = own;
    if (this.#followed === null) return;
    const { orders: before, since } = this.#followed;
    if (before[0].account !== this.#account()) return this.#tell("plain", "", "");
    if (own.position === null || own.position < since) return;
    const orders = before.map((order) => own.find(order.order_id) ?? (isOpen(order) ? null : order));
    if (!orders.every((order) => order !== null)) return this.#tell("plain", "Ended", `${this.#describe(before[0])}. See Past orders.`);
    if (orders.every((order, index) => this.#progressOf(order) === this.#progressOf(before[index]))) return;
    const [kind, title] = titleOf(orders[0]);
    const why = "reason" in orders[0] && !isOpen(orders[0]) && orders[0].status !== "filled" ? ` ${inWords(String(orders[0].reason))}` : "";
    this.#tell(kind, title, `${this.#describe(orders[0])}.${partText(orders[0])}${why}${exitsText({ orders })}`);
    this.#followed = orders.some(isOpen) ? { orders, since } : null;
  }

  /** @param {V1.Order} order */
  #progressOf(order) {
    return [titleOf(order), order.filled_quantity, this.#describe(order)].join();
  }

  /** @param {V1.Order} order */
  async cancel(order) {
    const { account, order_id: id } = order;
    const answer = await this.#submit({ op: "cancel", account, order_id: id }, order.symbol, `Cancel: ${this.#describe(order)}`, null, async (lookup) => {
      const now = await this.#reread(order, lookup);
      return now.status === "canceled" ? ["plain", "Canceled", this.#describe(now)] : ["bad", "Not canceled", this.#stateOf(now)];
    });
    if (answer === null) return;
    const { report, sent } = answer;
    // The rejection carries the order as it stands. An earlier copy of this command may have canceled it.
    if (report.status === "accepted" || (sent > 1 && report.order?.status === "canceled")) {
      toast("plain", report.events.length > 1 ? "Canceled with its list" : "Canceled", this.#describe(order));
    } else {
      toast("bad", "Not canceled", reasonOf(report, order));
    }
  }

  /**
   * `symbol` null: in every instrument.
   * @param {string | null} symbol
   */
  async cancelAll(symbol) {
    const scope = { account: this.#account(), ...(symbol === null ? {} : { symbol }) };
    const answer = await this.#submit({ op: "cancel_all", ...scope }, symbol, "Cancel all", null, async (lookup) => {
      const { document } = await lookup.afterTimeLimit((query) => this.#api.get(`/v1/orders?limit=1&${new URLSearchParams(scope)}&${query}`));
      return document.length === 0 ? ["plain", "No order is open", ""] : ["bad", "Orders are still open", "Cancel all again to end them."];
    });
    if (answer === null) return;
    const { report } = answer;
    if (report.status === "rejected") {
      toast("bad", "Not canceled", inWords(report.reason, report.detail));
      return;
    }
    const count = report.events.find((event) => event.event === "mass_canceled")?.canceled_count ?? 0;
    toast("plain", count === 1 ? "1 order canceled" : `${count} orders canceled`);
  }

  /**
   * Changes price and total quantity, texts as typed. It asks first if the price is far off. Returns whether that was done.
   * @param {V1.Order} order @param {{price: string | null, quantity: string}} typed @param {Instrument | undefined} instrument
   */
  async replace(order, { price, quantity }, instrument) {
    if (instrument === undefined) {
      toast("bad", "Not changed", `The page has not loaded ${order.symbol} yet. Try again in some seconds.`);
      return false;
    }
    /** @type {Errors} */
    const errors = {};
    // The exchange decides about floor and cap: the page knows the current status only of the market that it shows.
    const priceUnits = price === null ? null : checkPrice(price, instrument, "price", errors, true);
    const quantityUnits = checkQuantity(quantity, instrument, "quantity", errors);
    const [wrong] = Object.entries(errors);
    if (wrong !== undefined) {
      toast("bad", "Not changed", `${wrong[0] === "price" ? "Price" : "Quantity"}: ${wrong[1]}`);
      return false;
    }
    /** @type {Command & {quantity: string, price?: string}} */
    const change = { op: "replace", account: order.account, order_id: order.order_id, quantity: instrument.quantity(known(quantityUnits)) };
    if (priceUnits !== null && instrument.price(priceUnits) !== order.price) change.price = instrument.price(priceUnits);
    const changed = describe({ ...order, ...change }, instrument);
    const doubt = change.price === undefined ? null : await this.#doubtOfPrice(order, priceUnits, instrument);
    if (doubt !== null && !(await isConfirmed({ title: "Change to this price?", text: `${changed}. ${doubt}`, yes: "Change anyway", no: "Back" }))) return false;
    const answer = await this.#submit(change, order.symbol, `Change: ${this.#describe(order)}`, null, async (lookup) => {
      const now = await this.#reread(order, lookup);
      /** @param {{quantity: string, price?: string}} terms */
      const has = (terms) => now.quantity === terms.quantity && now.price === (terms.price ?? order.price);
      if (has(change)) return ["good", "Changed", this.#stateOf(now)];
      return ["bad", has(order) && now.status !== "canceled" ? "Not changed" : "Not as you asked", this.#stateOf(now)];
    });
    if (answer === null) return false;
    if (answer.report.status === "rejected") {
      toast("bad", "Not changed", reasonOf(answer.report, order) + warningOf(answer.report));
      return false;
    }
    const { order: now, events, warning } = answer.report;
    const traded = now ? tradedText(now, events, instrument) : null;
    toast(warning === undefined ? "good" : "wait", "Changed", `${changed}.${traded === null ? "" : ` So far: ${traded}`}${warningOf(answer.report)}`, { stays: warning !== undefined });
    return true;
  }

  /**
   * The ticket's warning for this price, or null. The order may be in a market that the page does not show.
   * @param {V1.Order} order @param {bigint | null} price @param {Instrument} instrument
   */
  async #doubtOfPrice({ symbol, side, order_type: type, stop_price: stop, status }, price, instrument) {
    if (status === "inactive") return null; // An exit must fit its entry order, and the node checks that.
    const answer = await this.#api.getSome("/v1/tickers", { symbol }).catch(() => null);
    const ticker = answer?.document.tickers.find((each) => each.symbol === symbol);
    if (ticker === undefined) return "The page cannot compare this price with the market now.";
    const book = new LocalBook(instrument);
    book.apply({ ...ticker, channel: "book", type: "snapshot", bids: ticker.best_bid && [ticker.best_bid], asks: ticker.best_ask && [ticker.best_ask] });
    return priceWarning({ side, type, price, stopPrice: stop === undefined ? null : instrument.priceOf(stop) }, instrument, book);
  }

  /** @param {NewOrder | V1.Order} order */
  #describe(order) {
    return describe(order, this.#instrumentOf(order.symbol));
  }

  /** @param {V1.Order} order */
  #stateOf(order) {
    return `Order ${order.order_id} is ${order.status}: ${this.#describe(order)}.`;
  }

  /** @param {V1.Order} order @param {Lookup} lookup */
  async #reread({ order_id: id, account }, lookup) {
    return (await lookup.afterTimeLimit((query) => this.#api.get(`/v1/orders/${id}?account=${encodeURIComponent(account)}&${query}`))).document;
  }

  /**
   * The answer, or null without a definite one; then a toast and `tell` say so, and later what `findOut` has found.
   * @param {Command} command @param {string | null} symbol @param {string} what @param {Tell | null} tell
   * @param {(lookup: Lookup) => Promise<Notice>} findOut @param {() => void} [settled] Is called after the last word on the command.
   */
  async #submit(command, symbol, what, tell, findOut, settled = () => {}) {
    const [sending, lookup] = [this.#stream.submit(command), new Lookup(this.#api, symbol)];
    /** The ticket may be out of sight, or show a later order. @param {Notice} notice */
    const announce = (notice) => {
      tell?.(...notice);
      return toast(...notice, { stays: true });
    };
    let searching = Promise.resolve({});
    try {
      return await sending;
    } catch (error) {
      if (!(error instanceof NotTaken)) throw error;
      if (error.code === "outcome_unknown") {
        const waiting = announce(["wait", "Outcome unknown", `${what}. ${error.message} The page keeps asking, and will tell you.`]);
        const giveUp = () => announce(["bad", "Outcome unknown", `${what}. The page cannot find out. Check your open orders and fills before you try again.`]);
        searching = findOut(lookup).finally(() => waiting.remove()).then(announce, giveUp);
      } else {
        (tell === null ? toast : this.#tell)("bad", "Not sent", `${what}. ${inWords(error.code, error.message)}`);
      }
      return null;
    } finally {
      searching.then(settled);
    }
  }
}

/** @param {NewOrder} command @param {Exit[]} exits @param {string} id @returns {Command} */
function listOf(command, exits, id) {
  const { op, symbol, ...entry } = command;
  return { op: "new_list", symbol, client_list_id: id, list_type: exits.length === 1 ? "oto" : "otoco", orders: [entry, ...exits] };
}

/**
 * What has become of the exits of a list. Empty for a single order.
 * @param {Pick<V1.Report, "orders">} report
 */
function exitsText({ orders = [] }) {
  /** @type {Record<string, string>} */
  const words = { inactive: "starts when it is filled", open: "is in the book", untriggered: "is waiting" };
  /** @param {V1.Order} exit */
  const share = (exit) => (isOpen(exit) && orders[0].status === "canceled" ? `, for ${exit.leaves_quantity}` : "");
  /** @param {V1.Order} exit */
  const told = (exit) => ` The ${exit.order_type === "stop" ? "stop loss" : "take profit"} ${words[exit.status] ?? `is ${exit.status}`}${share(exit)}.`;
  return orders.slice(1).map(told).join("");
}

/**
 * The node's warnings, to follow a sentence. Empty without one.
 * @param {V1.Report} report
 */
function warningOf({ warning }) {
  return (warning?.split("\n") ?? []).map((line) => ` Warning: ${line}.`).join("");
}

/**
 * Why a cancel or a change of `order` was rejected.
 * @param {V1.Report} report @param {V1.Order} order
 */
function reasonOf(report, { account, order_id: id }) {
  if (report.reason !== "unknown_order") return inWords(report.reason, report.detail);
  const status = report.order?.status;
  return status === undefined ? `Account ${account} has no order ${id}.` : `Order ${id} is already ${status}.`;
}

/**
 * [kind, title] of an order that has changed after its entry.
 * @param {V1.Order} order @returns {[NoticeKind, string]}
 */
function titleOf(order) {
  if (order.status === "untriggered") return ["good", order.trailing_since === undefined ? "Waiting for the stop price" : "Trailing"];
  if (order.status === "filled") return ["good", "Filled"];
  if (isOpen(order)) return ["good", order.status === "inactive" ? "Waiting for its entry" : partText(order) === "" ? "In the book" : "Partly filled"];
  return ["wait", order.status === "expired" ? "Expired" : "Canceled"];
}

/**
 * [kind, title, text] of an accepted order as it stands.
 * @param {Pick<V1.Report, "order" | "orders" | "events">} report @param {NewOrder} command @param {Instrument} instrument @returns {Notice}
 */
function outcomeOf(report, command, instrument) {
  const order = report.orders?.[0] ?? report.order ?? null;
  const asked = `${describe(command, instrument)}.`;
  const traded = order === null ? null : tradedText(order, report.events, instrument);
  const ended = report.events.filter((event) => event.event === "order_canceled").findLast((event) => event.order_id === order?.order_id);
  const why = ended === undefined ? "" : ` ${inWords(ended.reason)}`;
  switch (order?.status) {
    case "filled":
      return ["good", "Filled", traded ?? asked];
    case "open":
      return traded === null ? ["good", "In the book", asked] : ["good", "Partly filled", `${traded} The rest is in the book.`];
    case "untriggered":
      return [...titleOf(order), asked];
    case "canceled":
    case "expired":
      return traded === null ? ["bad", "Nothing traded", `${asked}${why}`] : ["wait", "Partly filled", `${traded} The rest was canceled.${why}`];
    default:
      return ["good", "Accepted", asked];
  }
}

/**
 * What an order has traded, and at which price: Bought 3 of 5 ACME at 100.25. Null where it has not traded.
 * @param {V1.Order} order @param {ApiEvent[]} events @param {Instrument} instrument
 */
function tradedText(order, events, instrument) {
  const average = instrument.averagePrice(order);
  if (average === null) return null;
  const all = order.filled_quantity === order.quantity;
  const quantity = all ? grouped(order.quantity) : `${grouped(order.filled_quantity)} of ${grouped(order.quantity)}`;
  const trades = events.filter((event) => event.event === "trade").filter((event) => [event.maker_order_id, event.taker_order_id].includes(order.order_id));
  const prices = new Set(trades.map((trade) => trade.price));
  const at = prices.size === 1 ? "at" : "at an average price of";
  return `${order.side === "buy" ? "Bought" : "Sold"} ${quantity} ${instrument.goods} ${at} ${instrument.withQuote(instrument.showPrice(average))}${asNo(order.side, instrument.price(average), instrument)}.`;
}
