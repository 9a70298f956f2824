// The tables of an account's past: fills, ended orders and payouts. Each reads one page of the history at a time.

import { known } from "../basics/checks.js";
import { byId, element, everyFrame, setText } from "../basics/dom.js";
import { grouped, showMoment } from "../basics/format.js";
import { BY_TIME, PagedTable } from "../basics/paged_table.js";
import { inWords } from "../basics/reasons.js";
import { PAGE_ROWS } from "../basics/table.js";
import { finalPayout, shorter } from "./funds.js";
import { pricesOf } from "./own_orders_view.js";

const INTERVAL_MS = 1_000;
/** A page of past orders is marked with the busts among this many fills, up to its latest order. */
const FILLS_SEARCHED = 1_000;

export class PastView {
  #account = "";
  /** @type {OwnOrders | null} */
  #own = null;
  /** The log index of the latest change of the payouts. */
  #paidAt = 0;
  #areBustsOutdated = true;
  #fillsShown = "";
  #api;
  #instrumentOf;
  #saveReceipt;
  /** @type {PagedTable<V1.Fill>} */
  #fills;
  /** @type {PagedTable<V1.EndedOrder>} */
  #ended;
  /** @type {PagedTable<V1.PositionSettled>} */
  #payouts;
  #drawFills = everyFrame(() => this.#fills.render());

  /** @param {Api} api @param {InstrumentOf} instrumentOf @param {(fill: Fill) => void} saveReceipt */
  constructor(api, instrumentOf, saveReceipt) {
    this.#api = api;
    this.#instrumentOf = instrumentOf;
    this.#saveReceipt = saveReceipt;
    const paging = { turns: BY_TIME, pageRows: PAGE_ROWS };
    this.#fills = new PagedTable(api, { node: byId("fills"), show: this.#showFills.bind(this) }, { ...paging, prepare: this.#readExplanations.bind(this) });
    this.#ended = new PagedTable(api, { node: byId("ended-orders"), show: this.#showEnded.bind(this) }, { ...paging, prepare: this.#readBusts.bind(this) });
    this.#payouts = new PagedTable(api, { node: byId("payouts"), show: showPayouts }, paging);
    api.every(INTERVAL_MS, () => this.load());
  }

  /** @param {string} account @param {OwnOrders} own */
  show(account, own) {
    [this.#account, this.#own, this.#fillsShown] = [account, own, ""];
    for (const table of [this.#fills, this.#ended, this.#payouts]) table.clear();
  }

  /** Reads the outdated pages that are needed. The fills of the feed are shown at once, so a hidden tab needs no read. */
  load() {
    const position = this.#own?.position ?? null;
    if (position === null) return;
    const [query, options] = [`account=${encodeURIComponent(this.#account)}`, { keepMs: Infinity, atLeast: Math.max(position, this.#paidAt) }];
    if (this.#fills.items === null || !byId("fills").hidden) this.#fills.load(`/v1/fills?${query}`, options);
    if (!byId("ended-orders").hidden) this.#ended.load(`/v1/orders?status=closed&${query}`, options);
    this.#payouts.load(`/v1/settlements?${query}`, options);
  }

  /** Notes a message of the account's orders, after it was applied. @param {OrdersMessage} message */
  changed(message) {
    const isSnapshot = message.type === "snapshot";
    if (isSnapshot || message.adjustments?.length) {
      this.#areBustsOutdated = true;
      for (const table of [this.#fills, this.#ended]) table.expire();
      this.paid(message.sequence);
      if (isSnapshot) this.#fills.load(`/v1/fills?account=${encodeURIComponent(this.#account)}`, { atLeast: message.sequence });
    }
    if (this.#ended.isFirstPage) this.#ended.expire();
    if (this.#fills.isFirstPage && !isSnapshot && message.events.some(({ event }) => event === "trade")) this.#fills.expire();
    this.#drawFills();
  }

  /** Notes that the payouts may have changed at this log index. @param {number} index */
  paid(index) {
    this.#paidAt = Math.max(this.#paidAt, index);
    this.#payouts.expire();
    this.load();
  }

  /** Shows why the account cannot be read. @param {string} problem */
  refuse(problem) {
    for (const table of [this.#fills, this.#ended]) table.clear([], problem);
  }

  /** The latest lines of the ledger explain earlier busts. The feed explains later ones. @param {V1.Fill[]} fills */
  async #readExplanations(fills) {
    const own = known(this.#own);
    if (!fills.some((fill) => fill.corrected && !own.explanations.has(fill.trade_id))) return;
    const { document } = await this.#api.get(`/v1/ledger?account=${encodeURIComponent(this.#account)}&limit=${PAGE_ROWS}&at_least=${this.#api.newestIndex}`);
    for (const { cause, trade_id: tradeId, explanation } of document) if (cause === "trade_correction") own.markCorrected(known(tradeId), explanation);
  }

  /** An order does not say that its trades were busted. The feed tells of later busts. @param {V1.EndedOrder[]} orders */
  async #readBusts([latest]) {
    const [own, isFirst] = [known(this.#own), this.#ended.isFirstPage];
    if (latest === undefined || (isFirst && !this.#areBustsOutdated)) return;
    const until = isFirst ? "" : `&to_time=${new Date(latest.ended_at / 1e6 + 2).toISOString()}`;
    const { document } = await this.#api.get(`/v1/fills?account=${encodeURIComponent(this.#account)}&limit=${FILLS_SEARCHED}${until}&at_least=${own.position ?? 0}`);
    own.noteBusts(document.filter((fill) => fill.corrected));
    if (isFirst && own === this.#own) this.#areBustsOutdated = false;
  }

  /** @param {V1.Fill[]} page */
  #showFills(page, empty = "No fills yet") {
    const [own, table] = [known(this.#own), this.#fills];
    const fills = own.withPast(page, table.isFirstPage);
    setText(byId("fill-count"), !table.isWhole || fills.length > PAGE_ROWS ? `${PAGE_ROWS}+` : table.items === null ? "…" : String(fills.length));
    byId("fills-empty").hidden = fills.length > 0;
    setText(byId("fills-empty"), empty);
    const shown = `${fills[0]?.trade_id} ${fills.length} ${fills.filter((fill) => fill.corrected).length} ${own.explanations.size}`;
    if (shown === this.#fillsShown) return;
    this.#fillsShown = shown;
    byId("fill-rows").replaceChildren(...fills.flatMap((fill) => [this.#fillRow(fill), ...(fill.corrected ? [explanationRow(own.explanations.get(fill.trade_id))] : [])]));
  }

  /** A trade names the fee's asset only if that is not the quote asset. @param {Fill} fill */
  #fillRow(fill) {
    const receipt = element("button", { type: "button", class: "quiet", title: "Save a receipt that the voters have signed" }, "Receipt");
    receipt.addEventListener("click", () => this.#saveReceipt(fill));
    const fee = fill.fee === undefined ? "" : `${shorter(grouped(fill.fee))} ${fill.fee_asset ?? this.#instrumentOf(fill.symbol)?.quoteAsset ?? ""}`;
    return element(
      "tr",
      { "data-corrected": fill.corrected },
      cell("soft", showMoment(fill.timestamp)),
      cell(null, element("b", {}, fill.symbol)),
      cell(`${fill.side}-text`, fill.side === "buy" ? "Bought" : "Sold"),
      cell("number", grouped(fill.price)),
      cell("number", grouped(fill.quantity)),
      cell("number of-fee", fee),
      cell("soft", fill.auction ? "Auction" : fill.role === "maker" ? "Maker" : "Taker"),
      cell("number soft", String(fill.order_id)),
      cell("number soft of-trade", String(fill.trade_id)),
      cell("number", receipt),
    );
  }

  /** @param {V1.EndedOrder[]} orders */
  #showEnded(orders, empty = "No past orders") {
    setText(byId("ended-empty"), empty);
    byId("ended-empty").hidden = orders.length > 0;
    byId("ended-rows").replaceChildren(...orders.map((order) => element(
      "tr",
      {},
      cell("soft", showMoment(order.ended_at)),
      cell(null, element("b", {}, order.symbol)),
      cell(`${order.side}-text`, order.side === "buy" ? "Buy" : "Sell"),
      cell("number", pricesOf(order)),
      cell("number", `${grouped(order.filled_quantity)} of ${grouped(order.quantity)}`),
      cell("number", order.average_price === undefined ? "" : grouped(order.average_price)),
      cell("soft", endOf(order, known(this.#own).bustedOf(order))),
    )));
  }
}

/** @param {string | null} name Its class. @param {Child} content */
function cell(name, content) {
  return element("td", { class: name }, content);
}

/** @param {V1.PositionSettled[]} settlements */
function showPayouts(settlements) {
  byId("payout-rows").replaceChildren(...settlements.map((settled) => {
    if (settled.refunded) return element("tr", {}, element("td", { colspan: 3 }, `${settled.symbol} was refunded`));
    const { result, isCorrected, payout, profit } = finalPayout(settled);
    const amounts = [payout, profit].map((text) => cell("number", `${shorter(grouped(text))} ${settled.asset}`));
    return element("tr", {}, cell(null, `${settled.symbol} at ${grouped(result)}${isCorrected ? " (corrected)" : ""}`), ...amounts);
  }));
  known(byId("payout-rows").parentElement).hidden = settlements.length === 0;
  if (settlements.length > 0) byId("tab-balances").hidden = false;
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
