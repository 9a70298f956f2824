// The commands of this page: sends them, and tells in words what became of them.

import { NotTaken } from "../connection/delivery.js";
import { known } from "../basics/checks.js";
import { grouped } from "../basics/format.js";
import { nameOf } from "../connection/nodes.js";
import { checkPrice, checkQuantity } from "./order_check.js";
import { asNo, describe } from "./order_entry.js";
import { inWords } from "../basics/reasons.js";
import { toast } from "../basics/toasts.js";

export class Commands {
  #stream;
  #account;
  #instrumentOf;
  #tell;

  /**
   * `account()` is the chosen account; `tell(kind, title, text)` shows the outcome of a new order in the ticket.
   * @param {Stream} stream @param {() => string} account @param {InstrumentOf} instrumentOf @param {Tell} tell
   */
  constructor(stream, account, instrumentOf, tell) {
    this.#stream = stream;
    this.#account = account;
    this.#instrumentOf = instrumentOf;
    this.#tell = tell;
  }

  /**
   * A new order, or with `exits` a list. Every copy of it has the same id, so the exchange executes it once.
   * @param {NewOrder} command @param {Exit[]} [exits]
   */
  async enter(command, exits = []) {
    const id = `page-${crypto.randomUUID().replaceAll("-", "").slice(0, 24)}`;
    /** @type {Command} */
    const named = exits.length === 0 ? { ...command, client_order_id: id } : listOf(command, exits, id);
    this.#tell("wait", "Sending …", `${this.#describe(command)}.`);
    const answer = await this.#submit({ ...named, account: this.#account() }, this.#tell);
    if (answer === null) return;
    const { report, node, elapsedMs, sent } = answer;
    if (report.status === "rejected") {
      this.#tell("bad", "Rejected", `${this.#describe(command)}. ${inWords(report.reason, report.detail)}${warningOf(report)}`);
    } else {
      const [kind, title, text] = outcomeOf(report, command, known(this.#instrumentOf(command.symbol)));
      const how = `${elapsedMs.toFixed(elapsedMs < 10 ? 1 : 0)} ms at ${nameOf(node)}${sent > 1 ? `, sent ${sent} times, executed once` : ""}`;
      const isWarned = kind === "good" && report.warning !== undefined;
      this.#tell(isWarned ? "wait" : kind, title, `${text}${exitsText(report)}${warningOf(report)} (${how})`);
    }
  }

  /** @param {V1.Order} order */
  async cancel(order) {
    const { account, order_id: id } = order;
    const answer = await this.#submit({ op: "cancel", account, order_id: id }, toast);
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
    const answer = await this.#submit({ op: "cancel_all", account: this.#account(), symbol: symbol ?? undefined }, toast);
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
   * Changes price and quantity, texts as typed. Returns whether the exchange accepted that.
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
    const answer = await this.#submit(change, toast);
    if (answer === null) return false;
    if (answer.report.status === "rejected") {
      toast("bad", "Not changed", reasonOf(answer.report, order) + warningOf(answer.report));
      return false;
    }
    const changed = describe({ ...order, ...change }, instrument);
    if (answer.report.warning === undefined) toast("good", "Changed", changed);
    else toast("wait", "Changed", `${changed}.${warningOf(answer.report)}`, { stays: true });
    return true;
  }

  /** @param {NewOrder | V1.Order} order */
  #describe(order) {
    return describe(order, this.#instrumentOf(order.symbol));
  }

  /**
   * The answer, or null without a definite one; then `tell(kind, title, text)` says so.
   * @param {Command} command @param {Tell} tell
   */
  async #submit(command, tell) {
    try {
      return await this.#stream.submit(command);
    } catch (error) {
      if (!(error instanceof NotTaken)) throw error;
      if (error.code === "outcome_unknown") {
        tell("bad", "Outcome unknown", `${error.message} Check your open orders and fills before you try again.`);
      } else {
        tell("bad", "Not sent", inWords(error.code, error.message));
      }
      return null;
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
 * @param {V1.Report} report
 */
function exitsText({ orders = [] }) {
  /** @type {Record<string, string>} */
  const words = { inactive: "starts when it is filled", open: "is in the book", untriggered: "is waiting" };
  /** @param {V1.Order} exit */
  const told = (exit) => ` The ${exit.order_type === "stop" ? "stop loss" : "take profit"} ${words[exit.status] ?? `is ${exit.status}`}.`;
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
 * [kind, title, text] of an accepted order as it stands.
 * @param {V1.Report} report @param {NewOrder} command @param {Instrument} instrument @returns {[NoticeKind, string, string]}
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
      return ["good", order.trailing_since === undefined ? "Waiting for the stop price" : "Trailing", asked];
    case "canceled":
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
