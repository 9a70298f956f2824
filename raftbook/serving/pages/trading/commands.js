// The commands of this page: sends them, and tells in words what became of them.

import { NotTaken } from "../connection/delivery.js";
import { Lookup } from "../connection/lookup.js";
import { known } from "../basics/checks.js";
import { parseUnits, toJson } from "../basics/format.js";
import { nameOf } from "../connection/nodes.js";
import { choice, isConfirmed } from "../frame/confirmation.js";
import { LocalBook } from "../market/book.js";
import { checkPrice, checkQuantity } from "./order_check.js";
import { priceWarning, stopWarning } from "./order_estimate.js";
import { describe, inOwnWords, nameOfExit, noteOf, noteOfReport, warningOf } from "./order_notes.js";
import { isOpen, partText } from "./own_orders.js";
import { inWords } from "../basics/reasons.js";
import { toast } from "../basics/toasts.js";
import { venueRules } from "../basics/venue_rules.js";

const LABELS = { price: "Price", stop_price: "Stop price", quantity: "Quantity" };
/** For this long after an order was entered, an equal one needs a confirmation. */
const EQUAL_ORDER_MS = 5_000;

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
  /** The same for those that were entered a moment ago. @type {Map<string, string>} */
  #justEntered = new Map();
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

  /** Clears the ticket's note, for another account or market. An answer that is still due appears as a notice. */
  clearNote() {
    this.#latestId = "";
    this.#tell("plain", "", "");
  }

  /**
   * A new order, or with `exits` a list. Every copy of it has the same id, so the exchange executes it once.
   * It asks first if the same order has no answer yet, or was just entered. Returns whether the answer says that it was accepted.
   * @param {NewOrder} command @param {Exit[]} [exits]
   */
  async enter(command, exits = []) {
    const [account, what] = [this.#account(), this.#describe(command)];
    const terms = toJson({ account, ...command });
    const state = [...this.#unanswered.values()].includes(terms) ? "has no answer yet, and may still be executed" : [...this.#justEntered.values()].includes(terms) && "was entered a moment ago";
    const text = `${what}. The same order ${state}. This would be a second one.`;
    if (state && !(await isConfirmed({ title: "Send a second order?", text, yes: "Send another", no: "Back" }))) return false;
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
    /** The last word is never dropped, even if the ticket has moved on. @type {Tell} */
    const conclude = (...notice) => (this.#latestId === id ? this.#tell(...notice) : toast(...notice, { stays: notice[0] === "bad" }));
    /** @param {Lookup} lookup @returns {Promise<Notice>} */
    const findOut = async (lookup) => {
      found = await lookup.newOrder(account, exits.length === 0 ? id : `${id}-1`);
      if (found === null) return ["bad", "Not entered", `${what}. Its time limit has passed, so you can enter it again.`];
      const [kind, title, text] = asNew(noteOf(found, this.#instrumentOf(command.symbol), []));
      return [kind, title, `${text} It was entered${exits.length === 0 ? "" : " with its exits"}, but the answer was lost.`];
    };
    const answer = await this.#submit({ ...named, account }, command.symbol, what, { tell, conclude }, findOut, () => {
      this.#unanswered.delete(id);
      if (found !== null && this.#latestId === id) this.#follow([found], this.#api.newestIndex);
    });
    if (answer === null) return false;
    const { report, node, elapsedMs, sent } = answer;
    const orders = [command, ...exits];
    if (report.status === "rejected") {
      conclude("bad", "Rejected", `${what}. ${refusalOf(report, orders)}`);
      return false;
    }
    const [kind, title, outcome] = asNew(noteOfReport(report, this.#instrumentOf(command.symbol)));
    if (kind !== "bad") this.#justEntered.set(id, terms);
    setTimeout(() => this.#justEntered.delete(id), EQUAL_ORDER_MS);
    const how = `${elapsedMs.toFixed(elapsedMs < 10 ? 1 : 0)} ms at ${nameOf(node)}${sent > 1 ? `, sent ${sent} times, executed once` : ""}`;
    conclude(kind, title, `${outcome}${warningOf(report, orders)} (${how})`);
    if (this.#latestId === id) this.#follow(report.orders ?? [known(report.order)], report.log_index ?? 0);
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
    const fills = own.fills.filter((fill) => fill.order_id === orders[0].order_id);
    this.#tell(...noteOf(orders[0], this.#instrumentOf(orders[0].symbol), fills, orders.slice(1)));
    this.#followed = orders.some(isOpen) ? { orders, since } : null;
  }

  /** @param {V1.Order} order */
  #progressOf(order) {
    return [order.status, order.trailing_since === undefined, order.filled_quantity, this.#describe(order)].join();
  }

  /**
   * It asks first if other orders would end too, unless they only wait for an entry order that has not traded.
   * @param {V1.Order} order
   */
  async cancel(order) {
    const { account, order_id: id } = order;
    const others = this.#own?.othersOf(order) ?? [];
    const hasExits = order.list_id === id && others.some(({ status }) => status === "inactive");
    if (hasExits && partText(order) !== "" && (await this.#mayKeepExits(order))) {
      const text = `${this.#describe(order)}.${partText(order)} Its exits can start for that part, or be canceled with it.`;
      const chosen = await choice({ title: "Keep the exits?", text, yes: "Cancel them too", no: "Back", other: "Keep the exits" });
      // A quantity that is already filled ends the order, and starts its exits (rule 73). More may have traded meanwhile.
      if (chosen === "other") await this.#change(order, { quantity: (this.#own?.find(id) ?? order).filled_quantity });
      if (chosen !== "yes") return;
    } else if (others.length > 0 && (!hasExits || partText(order) !== "")) {
      /** @param {V1.Order} other */
      const name = (other) => (other.list_type === "oco" ? "other order" : other.order_id === other.list_id ? "entry order" : nameOfExit(other));
      const text = `${this.#describe(order)}. This also cancels ${others.map((other) => `the ${name(other)} (${this.#describe(other)})`).join(" and ")}.`;
      if (!(await isConfirmed({ title: "Cancel the whole list?", text, yes: others.length === 1 ? "Cancel both" : "Cancel all three", no: "Back" }))) return;
    }
    const answer = await this.#submit({ op: "cancel", account, order_id: id }, order.symbol, `Cancel: ${this.#describe(order)}`, null, async (lookup) => {
      const now = await this.#reread(order, lookup);
      return now.status === "canceled" ? ["plain", "Canceled", this.#describe(now)] : ["bad", "Not canceled", this.#stateOf(now)];
    });
    if (answer === null) return;
    const { report, sent } = answer;
    // The rejection carries the order as it stands. An earlier copy of this command may have canceled it.
    if (report.status === "accepted" || (sent > 1 && report.order?.status === "canceled")) {
      const [now, ended] = [report.order ?? order, report.events.filter(({ event }) => event === "order_canceled")];
      toast("plain", ended.length > 1 ? "Canceled with its list" : "Canceled", `${this.#describe(now)}.${partText(now)}`);
    } else {
      toast("bad", "Not canceled", reasonOf(report, order));
    }
  }

  /** Only a read tells the rules of a list. If it fails, the user is asked, and the report tells what happened. @param {V1.Order} order */
  async #mayKeepExits(order) {
    const answer = await this.#api.get(`/v1/orders/${order.order_id}?account=${encodeURIComponent(order.account)}`).catch(() => null);
    return !answer?.document.legacy_rules;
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
   * Changes an order. It sends only the fields that differ, so it never undoes what the exchange has changed meanwhile.
   * It asks first if a price is far off. Returns whether the editing is over.
   * @param {V1.Order} order As it was when the editing began. @param {TypedChange} typed @param {Instrument | undefined} instrument
   */
  async replace(order, typed, instrument) {
    if (instrument === undefined) {
      toast("bad", "Not changed", `The page has not loaded ${order.symbol} yet. Try again in some seconds.`);
      return false;
    }
    /** @type {TypedChange} */
    const change = {};
    for (const name of /** @type {const} */ (["price", "stop_price", "quantity"])) {
      /** @type {Errors} */
      const errors = {};
      const text = typed[name];
      if (text === undefined || text === order[name]) continue;
      // The exchange decides about floor and cap: the page knows the current status only of the market that it shows.
      const units = name === "quantity" ? checkQuantity(text, instrument, name, errors) : checkPrice(text, instrument, name, errors, name === "price");
      if (units === null) {
        toast("bad", "Not changed", `${LABELS[name]}: ${errors[name]}`);
        return false;
      }
      const value = name === "quantity" ? instrument.quantity(units) : instrument.price(units);
      if (value !== order[name]) change[name] = value;
    }
    if (Object.keys(change).length === 0) return true;
    const wanted = { ...(this.#own?.find(order.order_id) ?? order), ...change };
    if (wanted.order_type === "stop") delete wanted.price; // The exchange sets it.
    const doubt = (change.price ?? change.stop_price) === undefined ? null : await this.#doubtOfPrices(wanted, change, instrument);
    if (doubt !== null && !(await isConfirmed({ title: "Change to this price?", text: `${describe(wanted, instrument)}. ${doubt}`, yes: "Change anyway", no: "Back" }))) return false;
    return this.#change(order, change);
  }

  /** Sends a replace, and tells what the order is afterwards. Returns whether it was accepted. @param {V1.Order} order @param {TypedChange} change */
  async #change(order, change) {
    const { account, order_id: id, symbol } = order;
    /** @param {V1.Order} now @param {TypedChange} terms */
    const has = (now, terms) => /** @type {(keyof TypedChange)[]} */ (Object.keys(change)).every((name) => now[name] === terms[name]);
    const answer = await this.#submit({ op: "replace", account, order_id: id, ...change }, symbol, `Change: ${this.#describe(order)}`, null, async (lookup) => {
      const now = await this.#reread(order, lookup);
      if (has(now, change)) return ["good", "Changed", this.#stateOf(now)];
      return ["bad", has(now, order) && now.status !== "canceled" ? "Not changed" : "Not as you asked", this.#stateOf(now)];
    });
    if (answer === null) return false;
    const { report } = answer;
    if (report.status === "rejected") {
      toast("bad", "Not changed", reasonOf(report, order));
      return false;
    }
    const now = known(report.order);
    const events = report.events.filter((event) => "leaves_quantity" in event).filter((event) => event.list_id === id && event.order_id !== id);
    const exits = now.list_type === "oco" ? [] : [...new Map(events.map((event) => [event.order_id, event])).values()];
    const [kind, state, text] = noteOfReport(report, this.#instrumentOf(symbol), exits);
    const isAsked = !isOpen(now) || has(now, change);
    const title = !isOpen(now) ? state : isAsked ? "Changed" : "Not as you asked";
    toast(isAsked ? kind : "wait", title, text + warningOf(report, []), { stays: !isAsked || kind !== "good" });
    return true;
  }

  /**
   * The ticket's warning for the prices of this order, or null. The order may be in a market that the page does not show.
   * @param {V1.Order} order @param {TypedChange} change @param {Instrument} instrument
   */
  async #doubtOfPrices({ symbol, side, order_type: type, status, trigger, ...order }, change, instrument) {
    const [price, stopPrice] = [order.price, order.stop_price].map((text) => (text === undefined ? null : instrument.priceOf(text)));
    const draft = { side, type: type === "stop_limit" && status === "open" ? "limit" : type, trigger, price, stopPrice, trailing: parseUnits(order.trailing_percent ?? "", 2) ?? undefined };
    const book = new LocalBook(instrument);
    // An exit must fit its entry order, and the node checks that. The market says nothing about it yet.
    if (status === "inactive") return priceWarning(draft, instrument, book);
    const answer = await this.#api.getSome("/v1/tickers", { symbol }).catch(() => null);
    const ticker = answer?.document.tickers.find((each) => each.symbol === symbol);
    if (ticker === undefined) return "The page cannot compare this price with the market now.";
    book.apply({ ...ticker, channel: "book", type: "snapshot", bids: ticker.best_bid && [ticker.best_bid], asks: ticker.best_ask && [ticker.best_ask] });
    const mayRun = change.stop_price !== undefined && !venueRules.refusesReachedStops;
    return (mayRun ? stopWarning(draft, instrument, book) : null) ?? priceWarning(draft, instrument, book);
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
   * The answer, or null without a definite one; then a toast and the `ticket` say so, and later what `findOut` has found.
   * @param {Command} command @param {string | null} symbol @param {string} what @param {{tell: Tell, conclude: Tell} | null} ticket
   * @param {(lookup: Lookup) => Promise<Notice>} findOut @param {() => void} [settled] Is called after the last word on the command.
   */
  async #submit(command, symbol, what, ticket, findOut, settled = () => {}) {
    const [sending, lookup] = [this.#stream.submit(command), new Lookup(this.#api, symbol)];
    /** The ticket may be out of sight, or show a later order. @param {Notice} notice */
    const announce = (notice) => {
      ticket?.tell(...notice);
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
        (ticket?.conclude ?? toast)("bad", "Not sent", `${what}. ${inWords(error.code, error.message)}`);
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

/** A new order that ends without a trade has failed. @param {Notice} note @returns {Notice} */
function asNew([kind, title, text]) {
  return title === "Canceled" || title === "Expired" ? ["bad", "Nothing traded", text] : [kind, title, text];
}

/** @param {V1.Report} report @param {Exit[]} orders Those that were sent. */
function refusalOf(report, orders) {
  return inWords(report.reason, report.detail && inOwnWords(report.detail, orders)) + warningOf(report, orders);
}

/**
 * Why a cancel or a change of `order` was rejected.
 * @param {V1.Report} report @param {V1.Order} order
 */
function reasonOf(report, { account, order_id: id }) {
  if (report.reason !== "unknown_order") return refusalOf(report, []);
  const now = report.order;
  return now ? `Order ${id} is already ${now.status}.${partText(now)}` : `Account ${account} has no order ${id}.`;
}
