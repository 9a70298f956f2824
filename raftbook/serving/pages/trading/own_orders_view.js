// The tables of open orders and fills, with the buttons to cancel and change orders.

import { known } from "../basics/checks.js";
import { byId, element, everyFrame, icon, setText } from "../basics/dom.js";
import { grouped, parseUnits, shareOf, showMoment } from "../basics/format.js";
import { inWords, timeInForceInWords, TYPE_WORDS } from "../basics/reasons.js";
import { shorter } from "./funds.js";

/** @typedef {ReturnType<typeof makeRow>} Row */

/**
 * @typedef {object} OrderActions
 * @property {(order: V1.Order) => Promise<void>} cancel
 * @property {(order: V1.Order, typed: TypedChange) => Promise<boolean>} replace
 * @property {() => void} cancelAll
 * @property {() => void} loadEnded Loads the past orders, if their tab is open.
 * @property {(fill: Fill) => void} saveReceipt
 */

const MOST_ROWS = 200;

export class OwnOrdersView {
  /** @type {OwnOrders | null} */
  #orders = null;
  /** @type {Map<number, Row>} */
  #rows = new Map();
  #fillsShown = "";
  #body = byId("order-rows");
  #actions;
  #instrumentOf;

  /** @param {OrderActions} actions @param {InstrumentOf} instrumentOf */
  constructor(actions, instrumentOf) {
    this.#actions = actions;
    this.#instrumentOf = instrumentOf;
    this.render = everyFrame(() => this.#render());
    byId("cancel-all").addEventListener("click", () => actions.cancelAll());
    this.#startTabs();
  }

  /** @param {OwnOrders} orders */
  show(orders) {
    this.#orders = orders;
    this.#fillsShown = "";
    this.showEnded([], "Loading …"); // Those of another account.
    this.#actions.loadEnded();
    this.render();
  }

  #render() {
    if (this.#orders === null) return;
    const orders = [...this.#orders.orders.values()].sort(latestFirst).slice(0, MOST_ROWS);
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
    setText(byId("open-count"), String(this.#orders.orders.size));
    byId("cancel-all").disabled = this.#orders.orders.size === 0;
    const empty = byId("orders-empty");
    empty.hidden = orders.length > 0;
    setText(empty, this.#orders.problem ?? (this.#orders.position === null ? "Loading …" : "No open orders"));
    this.#renderFills(this.#orders);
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
    setText(parts.force, order.post_only ? `${order.time_in_force.toUpperCase()} · post only` : order.time_in_force.toUpperCase());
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

  /** @param {Fill} fill */
  #receiptButton(fill) {
    const button = element("button", { type: "button", class: "quiet", title: "Save a receipt that the voters have signed" }, "Receipt");
    button.addEventListener("click", () => this.#actions.saveReceipt(fill));
    return button;
  }

  /** A trade names the fee's asset only if that is not the quote asset. @param {Fill} fill */
  #feeOf({ fee, fee_asset: asset, symbol }) {
    return fee === undefined ? "" : `${shorter(grouped(fee))} ${asset ?? this.#instrumentOf(symbol)?.quoteAsset ?? ""}`;
  }

  /** @param {OwnOrders} orders */
  #renderFills({ fills, explanations, problem, pastProblem }) {
    setText(byId("fill-count"), pastProblem === null ? String(fills.length) : "…");
    byId("fills-empty").hidden = fills.length > 0;
    setText(byId("fills-empty"), problem ?? pastProblem ?? "No fills yet");
    // New fills come first, and past ones last.
    const shown = `${fills[0]?.trade_id} ${fills.length} ${fills.filter((fill) => fill.corrected).length} ${explanations.size}`;
    if (shown === this.#fillsShown) return;
    this.#fillsShown = shown;
    byId("fill-rows").replaceChildren(
      ...fills.slice(0, MOST_ROWS).flatMap((fill) => [
        element(
          "tr",
          { "data-corrected": fill.corrected },
          element("td", { class: "soft" }, showMoment(fill.timestamp)),
          element("td", {}, element("b", {}, fill.symbol)),
          element("td", { class: `${fill.side}-text` }, fill.side === "buy" ? "Bought" : "Sold"),
          element("td", { class: "number" }, grouped(fill.price)),
          element("td", { class: "number" }, grouped(fill.quantity)),
          element("td", { class: "number of-fee" }, this.#feeOf(fill)),
          element("td", { class: "soft" }, fill.auction ? "Auction" : fill.role === "maker" ? "Maker" : "Taker"),
          element("td", { class: "number soft" }, String(fill.order_id)),
          element("td", { class: "number soft of-trade" }, String(fill.trade_id)),
          element("td", { class: "number" }, this.#receiptButton(fill)),
        ),
        ...(fill.corrected ? [explanationRow(explanations.get(fill.trade_id))] : []),
      ]),
    );
  }

  /**
   * `orders` have ended, the latest first, as GET /v1/orders?status=closed has them. `empty` stands in place of none.
   * @param {V1.EndedOrder[]} orders
   */
  showEnded(orders, empty = "No past orders") {
    setText(byId("ended-empty"), empty);
    byId("ended-empty").hidden = orders.length > 0;
    byId("ended-rows").replaceChildren(
      ...orders.map((order) =>
        element(
          "tr",
          {},
          element("td", { class: "soft" }, showMoment(order.ended_at)),
          element("td", {}, element("b", {}, order.symbol)),
          element("td", { class: `${order.side}-text` }, order.side === "buy" ? "Buy" : "Sell"),
          element("td", { class: "number" }, pricesOf(order)),
          element("td", { class: "number" }, `${grouped(order.filled_quantity)} of ${grouped(order.quantity)}`),
          element("td", { class: "number" }, order.average_price === undefined ? "" : grouped(order.average_price)),
          element("td", { class: "soft" }, endOf(order, this.#orders?.bustedOf(order) ?? null)),
        ),
      ),
    );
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
      this.#actions.loadEnded();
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
function pricesOf({ price, stop_price: stop, trailing_percent: trailing, status }, trigger) {
  const runs = status === "untriggered" && trigger && `runs at ${grouped(trigger)}`;
  return [price && grouped(price), stop && `stop ${grouped(stop)}`, trailing && `trailing ${trailing}%`, runs].filter(Boolean).join(" · ") || "Market";
}

/** @param {V1.EndedOrder} order @param {string | null} busted */
function endOf({ reason, filled_quantity: filled }, busted) {
  const why = reason === undefined ? null : inWords(reason);
  if (busted === null) return why ?? "Filled";
  const part = busted === filled ? "Busted" : `${grouped(busted)} busted`;
  return why === null ? part : `${part}. ${why}`;
}

/** @param {string | undefined} explanation */
function explanationRow(explanation) {
  const words = explanation === undefined ? ["Busted"] : ["Busted: ", element("bdi", {}, explanation)];
  return element("tr", { class: "explanation" }, element("td", { colspan: 10 }, ...words));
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
