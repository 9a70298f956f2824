// The ladder: asks above, bids below, the best prices in the middle. Rows are reused, and a frame writes only what changed.

import { gatherLevels } from "./book.js";
import { known } from "../basics/checks.js";
import { byId, element, everyFrame, setText } from "../basics/dom.js";
import { shareOf } from "../basics/format.js";

/** @typedef {ReturnType<typeof makeRow>} Row */
/** @typedef {Record<Side, Map<bigint, bigint>>} OwnQuantities */

const FEWEST_ROWS = 5;
const ROWS_ON_A_PHONE = 8;
/** Price steps on offer, as multiples of the tick. A fine tick needs larger ones. */
const STEPS = [1n, 2n, 5n, 10n, 50n, 100n, 1_000n];
const STEPS_OF_FINE_TICKS = [1n, 10n, 100n, 1_000n, 10_000n, 100_000n, 1_000_000n, 10_000_000n, 100_000_000n];
const FINE_DECIMALS = 5;
/** Characters that fit a column, and the mark of the own quantity. */
const QUANTITY_ROOM = 9;
const OWN_ROOM = 5;

export class Ladder {
  /** @type {LocalBook | null} */
  #book = null;
  /** @type {Instrument | null} */
  #instrument = null;
  #step = 1n;
  /** @type {OwnQuantities} */
  #ownQuantities = { buy: new Map(), sell: new Map() };
  #direction = 0;
  #fittedRow = "";
  /** @type {{asks: Row[], bids: Row[]}} */
  #rows = { asks: [], bids: [] };
  #container = byId("ladder");
  #sides = { asks: byId("asks"), bids: byId("bids") };
  #stepSelect = byId("step");

  /**
   * `onPick({price, quantity})`: a price was chosen, and how much there is up to it.
   * @param {(picked: {price: bigint, quantity: bigint | null}) => void} onPick
   */
  constructor(onPick) {
    this.render = everyFrame(() => this.#render());
    new ResizeObserver(() => this.render()).observe(this.#container);
    this.#stepSelect.addEventListener("change", () => {
      this.#step = BigInt(this.#stepSelect.value);
      this.render();
    });
    this.#container.addEventListener("click", (event) => {
      const row = this.#rowAt(event);
      if (row?.level) onPick({ price: row.level.price, quantity: event.shiftKey ? row.level.total : null });
    });
    this.#container.addEventListener("keydown", (event) => this.#walk(event));
    this.#container.addEventListener("pointerover", (event) => {
      const row = this.#rowAt(event);
      if (row?.level) row.title = this.#describe(row.level);
    });
  }

  /** @param {LocalBook} book @param {Instrument} instrument */
  show(book, instrument) {
    this.#book = book;
    this.#direction = 0;
    if (instrument !== this.#instrument) {
      this.#instrument = instrument;
      this.#step = instrument.tick;
      this.#stepSelect.replaceChildren(
        ...(instrument.priceDecimals < FINE_DECIMALS ? STEPS : STEPS_OF_FINE_TICKS).map((multiple) => element("option", { value: multiple * instrument.tick }, instrument.showDistance(multiple * instrument.tick))),
      );
    }
    this.render();
  }

  /** @param {Event} event */
  #rowAt(event) {
    const path = event.composedPath();
    return [...this.#rows.asks, ...this.#rows.bids].find((row) => path.includes(row));
  }

  /**
   * The exact quantities, which may be too long for their columns.
   * @param {Level} level
   */
  #describe({ price, quantity, total }) {
    const instrument = known(this.#instrument);
    return `${instrument.showQuantity(quantity)} at ${instrument.showPrice(price)}, ${instrument.showQuantity(total)} up to here`;
  }

  /**
   * The chosen account's quantity at each price.
   * @param {OwnQuantities} quantities
   */
  showOwn(quantities) {
    this.#ownQuantities = quantities;
    this.render();
  }

  /**
   * The last trade and the one before it, for its direction.
   * @param {number} direction
   */
  showDirection(direction) {
    this.#direction = direction;
    this.render();
  }

  focus() {
    const row = this.#rows.asks.find((each) => each.level !== null) ?? this.#rows.bids.find((each) => each.level !== null);
    row?.focus();
  }

  #render() {
    if (this.#book === null) return;
    const count = this.#fit();
    const asks = gatherLevels(this.#book.asks, false, this.#step, count);
    const bids = gatherLevels(this.#book.bids, true, this.#step, count);
    const deepest = [asks.at(-1)?.total ?? 0n, bids.at(-1)?.total ?? 0n].reduce((one, other) => (one > other ? one : other));
    this.#fill("asks", asks, deepest, this.#ownOf("sell", false));
    this.#fill("bids", bids, deepest, this.#ownOf("buy", true));
    this.#renderSpread();
  }

  /**
   * Own quantities by gathered price.
   * @param {Side} side @param {boolean} isBid
   */
  #ownOf(side, isBid) {
    /** @type {Map<bigint, bigint>} */
    const gathered = new Map();
    for (const [price, quantity] of this.#ownQuantities[side]) {
      const rest = price % this.#step;
      const at = rest === 0n ? price : isBid ? price - rest : price - rest + this.#step;
      gathered.set(at, (gathered.get(at) ?? 0n) + quantity);
    }
    return gathered;
  }

  /** As many rows a side as there is room for; on a phone, where the page scrolls, a fixed number. */
  #fit() {
    const rowHeight = Number.parseFloat(getComputedStyle(this.#container).getPropertyValue("--row"));
    const isPhone = matchMedia("(max-width: 759px)").matches;
    const room = Math.min(this.#sides.asks.clientHeight, this.#sides.bids.clientHeight);
    const count = isPhone ? ROWS_ON_A_PHONE : Math.max(FEWEST_ROWS, Math.floor(room / rowHeight));
    const fitted = isPhone ? `${rowHeight}px` : `${Math.max(rowHeight, room / count)}px`;
    if (this.#fittedRow !== fitted) this.#container.style.setProperty("--fitted-row", fitted);
    this.#fittedRow = fitted;
    for (const side of /** @type {const} */ (["asks", "bids"])) {
      const rows = this.#rows[side];
      while (rows.length < count) rows.push(this.#sides[side].appendChild(makeRow()));
      while (rows.length > count) rows.pop()?.remove();
    }
    return count;
  }

  /** @param {"asks" | "bids"} side @param {Level[]} levels @param {bigint} deepest @param {Map<bigint, bigint>} own */
  #fill(side, levels, deepest, own) {
    const instrument = known(this.#instrument);
    this.#rows[side].forEach((row, index) => {
      const level = levels[index] ?? null;
      row.level = level;
      row.disabled = level === null;
      const mine = level === null ? undefined : own.get(level.price);
      setText(row.price, level === null ? "" : instrument.showPrice(level.price));
      setText(row.quantity, level === null ? "" : instrument.showShortQuantity(level.quantity, QUANTITY_ROOM));
      setText(row.total, level === null ? "" : instrument.showShortQuantity(level.total, QUANTITY_ROOM));
      setText(row.own, mine === undefined ? "" : instrument.showShortQuantity(mine, OWN_ROOM));
      if (row.hasAttribute("data-own") !== (mine !== undefined)) row.toggleAttribute("data-own");
      const share = level === null ? 0 : shareOf(level.total, deepest);
      if (row.share !== share) row.style.setProperty("--share", String(share));
      row.share = share;
      row.tabIndex = index === 0 ? 0 : -1;
    });
  }

  #renderSpread() {
    const { bids, asks, indication, status, lastPrice: last, position } = known(this.#book);
    const instrument = known(this.#instrument);
    const lastNode = byId("spread-last");
    const direction = this.#direction;
    setText(lastNode, last === null ? "–" : `${instrument.showPrice(last)}${direction > 0 ? " ↑" : direction < 0 ? " ↓" : ""}`);
    lastNode.className = direction > 0 ? "buy-text" : direction < 0 ? "sell-text" : "";
    setText(byId("spread-text"), spreadText(instrument, bids.best, asks.best, status, indication, position));
  }

  /**
   * Up and down walk through the prices, from one side into the other.
   * @param {KeyboardEvent} event
   */
  #walk(event) {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (step === undefined) return;
    const filled = [...this.#rows.asks].reverse().concat(this.#rows.bids).filter((row) => row.level !== null);
    const next = filled[filled.findIndex((row) => row === document.activeElement) + step];
    if (next !== undefined) {
      event.preventDefault();
      next.focus();
    }
  }
}

function makeRow() {
  const [price, own, quantity, total] = [element("span"), element("span", { class: "own" }), element("span"), element("span", { class: "total" })];
  const row = element("button", { type: "button", class: "ladder-row" }, element("span", { class: "price" }, price, own), quantity, total);
  return Object.assign(row, { price, own, quantity, total, share: -1, level: /** @type {Level | null} */ (null) });
}

/**
 * @param {Instrument} instrument
 * @param {bigint | null} bid
 * @param {bigint | null} ask
 * @param {Status | null} status
 * @param {V1.Indication | null} indication
 * @param {number | null} position
 */
function spreadText(instrument, bid, ask, status, indication, position) {
  if (position === null) return "Loading …";
  if (status === "ended") return "Ended";
  if (status === "auction") {
    return indication?.price === undefined
      ? "Auction: no price yet"
      : `Auction: ${indication.quantity} at ${indication.price}`;
  }
  if (bid === null && ask === null) return "No orders yet";
  if (bid === null || ask === null) return bid === null ? "No bids" : "No asks";
  return `Spread ${instrument.showDistance(ask - bid)}`;
}
