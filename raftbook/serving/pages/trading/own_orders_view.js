// The table of open orders, with the buttons to cancel and change them, and the tabs of their panel.

import { known } from "../basics/checks.js";
import { byId, element, everyFrame, icon, setText } from "../basics/dom.js";
import { grouped, parseUnits, shareOf, showMoment } from "../basics/format.js";
import { timeInForceInWords, TYPE_WORDS } from "../basics/reasons.js";
import { Pages } from "../basics/table.js";

/** @typedef {ReturnType<typeof makeRow>} Row */

/**
 * @typedef {object} OrderActions
 * @property {(order: V1.Order) => Promise<void>} cancel
 * @property {(order: V1.Order, typed: TypedChange) => Promise<boolean>} replace
 * @property {() => void} cancelAll
 * @property {() => void} tabChanged
 */

export class OwnOrdersView {
  /** @type {OwnOrders | null} */
  #orders = null;
  /** @type {Map<number, Row>} */
  #rows = new Map();
  #symbol = "";
  #pages = new Pages(() => this.#render());
  #body = byId("order-rows");
  #actions;
  #instrumentOf;

  /** @param {OrderActions} actions @param {InstrumentOf} instrumentOf */
  constructor(actions, instrumentOf) {
    this.#actions = actions;
    this.#instrumentOf = instrumentOf;
    this.render = everyFrame(() => this.#render());
    byId("cancel-all").addEventListener("click", () => actions.cancelAll());
    byId("only-market").addEventListener("change", () => {
      this.#pages.page = 0;
      this.render();
    });
    byId("orders-foot").append(this.#pages.turns.node);
    this.#startTabs();
  }

  /** @param {OwnOrders} orders */
  show(orders) {
    this.#orders = orders;
    this.#pages.page = 0;
    this.render();
  }

  /** @param {string} symbol The chosen market. */
  showMarket(symbol) {
    this.#symbol = symbol;
    setText(byId("only-market-text"), `Only ${symbol}`);
  }

  /** The market to which the table is narrowed, or null. */
  get onlyMarket() {
    return byId("only-market").checked ? this.#symbol : null;
  }

  /** The open orders of all pages. */
  get listed() {
    const only = this.onlyMarket;
    return [...(this.#orders?.orders.values() ?? [])].filter(({ symbol }) => only === null || symbol === only);
  }

  #render() {
    if (this.#orders === null) return;
    const [all, listed, only] = [[...this.#orders.orders.values()], this.listed, this.onlyMarket];
    // A row that is being changed stays, even if new orders push it off the page.
    const edited = all.filter((order) => this.#rows.get(order.order_id)?.editing);
    const orders = [...new Set([...this.#pages.of(listed.sort(latestFirst)), ...edited])].sort(latestFirst);
    const shown = new Set(orders.map((order) => order.order_id));
    for (const [id, row] of this.#rows) {
      if (shown.has(id)) continue;
      row.remove();
      this.#rows.delete(id);
    }
    orders.forEach((order, index) => {
      const row = this.#rows.get(order.order_id) ?? this.#addRow(order);
      this.#fill(row, order);
      row.toggleAttribute("data-follows", order.list_id !== undefined && order.list_id === orders[index - 1]?.list_id);
      if (this.#body.children[index] !== row) this.#body.insertBefore(row, this.#body.children[index] ?? null);
    });
    setText(byId("open-count"), grouped(all.length));
    byId("cancel-all").disabled = listed.length === 0;
    known(byId("only-market").parentElement).hidden = only === null && all.every(({ symbol }) => symbol === this.#symbol);
    const empty = byId("orders-empty");
    empty.hidden = orders.length > 0;
    setText(empty, this.#orders.problem ?? (this.#orders.position === null ? "Loading …" : `No open orders${only === null ? "" : ` in ${only}`}`));
  }

  /** @param {V1.Order} order */
  #addRow(order) {
    const row = makeRow(order);
    this.#offerActions(row, order.order_id);
    this.#rows.set(order.order_id, row);
    return row;
  }

  /** @param {Row} row @param {number} id */
  #offerActions(row, id) {
    row.editing = false;
    const edit = element("button", { type: "button", title: "Change prices or quantity", "aria-label": `Change order ${id}` }, icon("edit"));
    edit.addEventListener("click", () => this.#edit(row, row.order));
    const title = row.dataset.list === undefined ? "Cancel" : "Cancel it and the other orders of its list";
    const cancel = element("button", { type: "button", class: "cancel", title, "aria-label": `Cancel order ${id}` }, icon("close"));
    cancel.addEventListener("click", async () => {
      cancel.disabled = true;
      await this.#actions.cancel(row.order);
      cancel.disabled = false;
    });
    row.buttons.replaceChildren(edit, cancel);
  }

  /** @param {Row} row @param {V1.Order} order */
  #fill(row, order) {
    const { parts } = row;
    row.order = order;
    const decimals = this.#instrumentOf(order.symbol)?.quantityDecimals ?? 0;
    setText(parts.symbol, order.symbol);
    setText(parts.side, order.side === "buy" ? "Buy" : "Sell");
    parts.side.className = `of-side ${order.side}-text`;
    setText(parts.type, order.display_quantity === undefined ? (TYPE_WORDS[order.order_type] ?? order.order_type) : "Iceberg");
    if (!row.editing) {
      setText(parts.price, pricesOf(order, this.#orders?.triggerPrices.get(order.order_id)));
      setText(parts.quantity, `${grouped(order.quantity)}${order.display_quantity === undefined ? "" : ` · displayed ${grouped(order.display_quantity)}`}`);
    }
    setText(row.filledText, grouped(order.filled_quantity));
    const share = shareOf(parseUnits(order.filled_quantity, decimals) ?? 0n, parseUnits(order.quantity, decimals) ?? 1n);
    if (row.share !== share) row.bar.style.setProperty("--share", String(share));
    row.share = share;
    setText(parts.force, `${lifeOf(order)}${order.post_only ? " · post only" : ""}`);
    parts.force.title = timeInForceInWords(order.time_in_force, this.#instrumentOf(order.symbol)) ?? "";
    setText(parts.status, statusOf(order));
  }

  /**
   * Turns prices and quantity into fields. Enter saves, Escape discards.
   * @param {Row} row @param {V1.Order} order
   */
  #edit(row, order) {
    row.editing = true;
    const inputmode = (this.#instrumentOf(order.symbol)?.floor ?? 0n) < 0n ? "text" : "decimal";
    /** @param {string} label @param {string} value */
    const field = (label, value) => element("input", { value, inputmode, "aria-label": `${label} of order ${order.order_id}` });
    // The exchange sets the price of a stop that buys.
    const price = order.price === undefined || order.order_type === "stop" ? null : field("Price", order.price);
    const stop = order.stop_price === undefined || order.status === "open" ? null : field("Stop", order.stop_price);
    const quantity = field("Total quantity", order.quantity);
    const first = price ?? stop ?? quantity;
    if (first !== quantity) row.parts.price.replaceChildren(price ?? "", ...(stop === null ? [] : [" ", element("label", {}, element("small", { class: "soft" }, "stop "), stop)]));
    row.parts.quantity.replaceChildren(element("small", { class: "soft", title: "With what has been filled" }, "in total "), quantity);
    const leave = () => {
      row.parts.price.replaceChildren();
      row.parts.quantity.replaceChildren();
      this.#offerActions(row, order.order_id);
      this.render();
    };
    let isSaving = false;
    const save = async () => {
      if (isSaving) return;
      isSaving = true;
      const accepted = await this.#actions.replace(order, { price: price?.value, stop_price: stop?.value, quantity: quantity.value });
      isSaving = false;
      if (accepted) leave();
      else first.focus();
    };
    for (const input of [price, stop, quantity].filter((each) => each !== null)) {
      input.addEventListener("keydown", (event) => {
        event.stopPropagation();
        if (event.key === "Enter") save();
        if (event.key === "Escape") leave();
      });
    }
    const accept = element("button", { type: "button", title: "Save", "aria-label": `Save order ${order.order_id}` }, icon("check"));
    accept.addEventListener("click", save);
    const discard = element("button", { type: "button", title: "Discard the change", "aria-label": `Discard the change of order ${order.order_id}` }, icon("close"));
    discard.addEventListener("click", leave);
    row.buttons.replaceChildren(accept, discard);
    first.select();
  }

  #startTabs() {
    const tabs = ["tab-open", "tab-fills", "tab-ended", "tab-balances"].map((id) => byId(id));
    /** @param {HTMLElement} chosen */
    const choose = (chosen) => {
      for (const tab of tabs) {
        tab.setAttribute("aria-selected", String(tab === chosen));
        tab.tabIndex = tab === chosen ? 0 : -1;
        byId(known(tab.getAttribute("aria-controls"))).hidden = tab !== chosen;
      }
      this.#actions.tabChanged();
    };
    for (const tab of tabs) {
      tab.addEventListener("click", () => choose(tab));
      tab.addEventListener("keydown", (event) => {
        if (event.key !== "ArrowLeft" && event.key !== "ArrowRight") return;
        const shown = tabs.filter((each) => !each.hidden);
        const step = event.key === "ArrowLeft" ? -1 : 1;
        const other = shown[(shown.indexOf(tab) + step + shown.length) % shown.length];
        choose(other);
        other.focus();
      });
    }
  }
}

/** @param {V1.Order} order @param {string} [trigger] The price at which a stop that trails would run now. */
export function pricesOf({ price, stop_price: stop, trailing_percent: trailing, status }, trigger) {
  const runs = status === "untriggered" && trigger && `runs at ${grouped(trigger)}`;
  return [price && grouped(price), stop && `stop ${grouped(stop)}`, trailing && `trailing ${trailing}%`, runs].filter(Boolean).join(" · ") || "Market";
}

/** The time in force, or the expiry that was chosen. @param {V1.Order} order */
export function lifeOf({ time_in_force: name, expire_time: time }) {
  return name === "gtd" && time !== undefined ? `Until ${showMoment(time)}` : name.toUpperCase();
}

/**
 * The row keeps the order that it shows. So its buttons also work if the order has ended since the last frame.
 * @param {V1.Order} order
 */
function makeRow(order) {
  const row = element("tr", { "data-order": order.order_id, "data-list": order.list_id });
  /** @type {Record<string, HTMLElement>} */
  const parts = {};
  for (const name of ["symbol", "side", "type", "price", "quantity", "filled", "force", "status"]) {
    parts[name] = row.appendChild(element("td", { class: `${["price", "quantity", "filled"].includes(name) ? "number " : ""}of-${name}` }));
  }
  const [bar, filledText] = [element("i"), element("span")];
  parts.filled.append(element("span", { class: "filled" }, filledText, bar));
  const buttons = row.appendChild(element("td", { class: "actions of-actions" }));
  return Object.assign(row, { order, parts, bar, filledText, buttons, share: -1, editing: false });
}

/**
 * The orders of a list stay together, in their own sequence.
 * @param {V1.Order} one @param {V1.Order} other
 */
function latestFirst(one, other) {
  return (other.list_id ?? other.order_id) - (one.list_id ?? one.order_id) || one.order_id - other.order_id;
}

/** @param {V1.Order} order */
function statusOf({ status, trailing_since: trailingSince }) {
  if (status === "untriggered") return trailingSince === undefined ? "Waiting for stop" : "Trailing";
  return status === "inactive" ? "Waiting for entry" : "Open";
}
