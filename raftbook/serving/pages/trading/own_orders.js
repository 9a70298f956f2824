// The open orders and fills of one account, kept up to date from the channel `orders`.

import { formatUnits, grouped, unitsOf } from "../basics/format.js";

/** @typedef {(symbol: string, one: string, other: string, sign: bigint) => string} AddDecimals */

const OPEN = new Set(["open", "untriggered", "inactive"]);
const FILLS_KEPT = 200;
const ENDED_KEPT = 500;

export class OwnOrders {
  /** Open orders by id, each as GET /v1/orders has it. @type {Map<number, V1.Order & {enteredAt?: number}>} */
  orders = new Map();
  /** The last ones of the feed, the latest first. @type {Fill[]} */
  fills = [];
  /** Where the stops that trail would run now, by order id. No feed tells it. @type {Map<number, string | undefined>} */
  triggerPrices = new Map();
  /** Why trades were taken back, by trade id, as far as it is known. @type {Map<number, string>} */
  explanations = new Map();
  /** The log index of the last message; null before the first snapshot. @type {number | null} */
  position = null;
  /** Why the orders cannot be shown, or null. @type {string | null} */
  problem = null;
  /** The quantities of busted trades, by order id and trade id. @type {Map<number, Map<number, string>>} */
  #busts = new Map();
  /** The orders that have ended last, by id. @type {Map<number, V1.Order>} */
  #ended = new Map();
  #account;
  #addDecimals;
  #onFill;
  #onEnd;

  /**
   * `addDecimals(symbol, one, other, sign)` adds quantities of that symbol, given as texts: one + sign × other. `onFill(fill)`
   * gets each fill, `onEnd(order)` each order that ended in another way.
   * @param {string} account @param {{addDecimals: AddDecimals, onFill?: (fill: Fill) => void, onEnd?: (order: OrderEvent) => void}} calls
   */
  constructor(account, { addDecimals, onFill = () => {}, onEnd = () => {} }) {
    this.#account = account;
    this.#addDecimals = addDecimals;
    this.#onFill = onFill;
    this.#onEnd = onEnd;
  }

  reset() {
    this.position = null;
  }

  /**
   * Updates come in log order, so one that is not later than `position` was applied already.
   * @param {OrdersMessage} message
   */
  apply(message) {
    if (message.type === "snapshot") {
      this.orders = new Map(message.orders.map((order) => [order.order_id, order]));
      this.position = message.sequence;
      this.problem = null;
      return true;
    }
    if (this.position === null) return false;
    if (message.sequence <= this.position) return true;
    for (const event of [...message.events, ...(message.adjustments ?? [])]) this.#applyEvent(event);
    this.position = message.sequence;
    return true;
  }

  /**
   * A page of the history's fills, the latest first. The first page also gets those that only the feed has told so far.
   * @param {V1.Fill[]} page @param {boolean} isFirst @returns {Fill[]}
   */
  withPast(page, isFirst) {
    const past = page.map((fill) => ({ ...fill, role: fill.liquidity, corrected: fill.corrected || this.explanations.has(fill.trade_id) }));
    const names = new Set(past.map(nameOf));
    return [...this.fills.filter((fill) => isFirst && fill.trade_id >= (page[0]?.trade_id ?? 0) && !names.has(nameOf(fill))), ...past];
  }

  /** @param {Pick<V1.Fill, "order_id" | "trade_id" | "quantity">[]} fills The fills of busted trades. */
  noteBusts(fills) {
    for (const { order_id: orderId, trade_id: tradeId, quantity } of fills) {
      this.#busts.set(orderId, (this.#busts.get(orderId) ?? new Map()).set(tradeId, quantity));
      this.markCorrected(tradeId);
    }
  }

  /**
   * How much of an order was busted, or null. The order's own figures still count that part as filled.
   * @param {V1.Order} order
   */
  bustedOf({ order_id: id, symbol }) {
    const quantities = [...(this.#busts.get(id)?.values() ?? [])];
    return quantities.length === 0 ? null : quantities.reduce((sum, each) => this.#addDecimals(symbol, sum, each, 1n));
  }

  /**
   * An order that is open or has ended lately.
   * @param {number} id @returns {V1.Order | undefined}
   */
  find(id) {
    return this.orders.get(id) ?? this.#ended.get(id);
  }

  /** @param {V1.Order} order */
  #end(order) {
    this.orders.delete(order.order_id);
    this.#ended.set(order.order_id, order);
    const [oldest] = this.#ended.keys();
    if (this.#ended.size > ENDED_KEPT) this.#ended.delete(oldest);
  }

  /** The other open orders of an order's list. @param {V1.Order} order */
  othersOf({ order_id: id, list_id: list }) {
    return list === undefined ? [] : [...this.orders.values()].filter((each) => each.list_id === list && each.order_id !== id);
  }

  /**
   * The orders that rest in one book.
   * @param {string} symbol
   */
  restingIn(symbol) {
    return [...this.orders.values()].filter((order) => order.symbol === symbol && order.status === "open" && order.price !== undefined);
  }

  /** @param {number} tradeId @param {string} [explanation] */
  markCorrected(tradeId, explanation) {
    if (explanation !== undefined) this.explanations.set(tradeId, explanation);
    for (const fill of this.fills) if (fill.trade_id === tradeId) fill.corrected = true;
  }

  /** @param {ApiEvent} event */
  #applyEvent(event) {
    if (event.event === "trade") this.#applyTrade(event);
    else if (event.event === "fill_corrected") {
      this.noteBusts([event]);
      this.markCorrected(event.trade_id, event.explanation);
    } else if ("leaves_quantity" in event) {
      const before = this.orders.get(event.order_id);
      if (isOpen(event)) {
        const enteredAt = event.event === "order_accepted" && event.status !== "inactive" ? event.log_index : before?.enteredAt;
        delete before?.trailing_since; // A change can make a stop start anew.
        if (event.trailing_since === undefined) this.triggerPrices.delete(event.order_id);
        this.orders.set(event.order_id, { ...before, ...event, enteredAt });
      } else {
        this.#end(event);
        if (event.status !== "filled" && !("duplicate" in event)) this.#onEnd(event);
      }
    }
  }

  /**
   * The account may be on both sides.
   * @param {V1.Trade} trade
   */
  #applyTrade(trade) {
    for (const role of /** @type {const} */ (["maker", "taker"])) {
      if (trade[`${role}_account`] !== this.#account) continue;
      const orderId = trade[`${role}_order_id`];
      const side = role === "taker" ? trade.taker_side : trade.taker_side === "buy" ? "sell" : "buy";
      const order = this.orders.get(orderId);
      // The answer to a new order reports what it traded on arrival.
      const atEntry = order?.enteredAt !== undefined && order.enteredAt === trade.log_index;
      const fill = { ...trade, role, side, order_id: orderId, atEntry, fee: trade[`${role}_fee`], fee_asset: trade[`${role}_fee_asset`] };
      this.fills.unshift(fill);
      if (this.fills.length > FILLS_KEPT) this.fills.pop();
      if (order !== undefined) {
        const filled = this.#addDecimals(trade.symbol, order.filled_quantity, trade.quantity, 1n);
        const leaves = this.#addDecimals(trade.symbol, order.leaves_quantity, trade.quantity, -1n);
        const traded = { ...order, filled_quantity: filled, leaves_quantity: leaves, notional: withTrade(order.notional, trade) };
        if (isZero(leaves)) this.#end({ ...traded, status: "filled" });
        else this.orders.set(orderId, traded);
      }
      this.#onFill(fill);
    }
  }
}

/** @param {Pick<V1.Order, "status">} order */
export function isOpen({ status }) {
  return OPEN.has(status);
}

/**
 * A sentence on an order that has traded in part, to follow another. Empty otherwise.
 * @param {Pick<V1.Order, "quantity" | "filled_quantity">} order
 */
export function partText({ quantity, filled_quantity: filled }) {
  return isZero(filled) || filled === quantity ? "" : ` ${grouped(filled)} of ${grouped(quantity)} traded.`;
}

/** A notional has the decimals of a price and a quantity together. @param {string} notional @param {V1.Trade} trade */
function withTrade(notional, { price, quantity }) {
  const [ofPrice, ofQuantity] = [price, quantity].map((text) => text.split(".")[1]?.length ?? 0);
  return formatUnits(unitsOf(notional, ofPrice + ofQuantity) + unitsOf(price, ofPrice) * unitsOf(quantity, ofQuantity), ofPrice + ofQuantity);
}

/** @param {string} decimal */
function isZero(decimal) {
  return /^[0.]+$/.test(decimal);
}

/** @param {Fill} fill */
function nameOf(fill) {
  return `${fill.trade_id} ${fill.order_id}`;
}
