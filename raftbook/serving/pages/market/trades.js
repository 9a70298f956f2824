// The list of the latest trades, the newest first.

import { byId, element, everyFrame, setClass, setText } from "../basics/dom.js";
import { showTime } from "../basics/format.js";

const MOST_ROWS = 60;
const QUANTITY_ROOM = 7;

export class TradesView {
  /** @type {{tape: TradeTape, instrument: Instrument} | null} */
  #shown = null;
  #rows = Array.from({ length: MOST_ROWS }, makeRow);

  constructor() {
    this.render = everyFrame(() => this.#render());
    byId("tape").append(...this.#rows);
  }

  /** @param {TradeTape} tape @param {Instrument} instrument */
  show(tape, instrument) {
    this.#shown = { tape, instrument };
    this.render();
  }

  #render() {
    if (this.#shown === null) return;
    const { tape, instrument } = this.#shown;
    const { trades, position } = tape;
    const empty = byId("tape-empty");
    empty.hidden = trades.length > 0;
    setText(empty, position === null ? "Loading …" : "No trades yet");
    this.#rows.forEach((row, index) => {
      const trade = trades[trades.length - 1 - index];
      row.hidden = trade === undefined;
      if (trade === undefined) return;
      setText(row.price, instrument.showPrice(trade.price));
      setClass(row.price, trade.auction ? "soft" : trade.takerSide === "buy" ? "buy-text" : "sell-text");
      setText(row.quantity, instrument.showShortQuantity(trade.quantity, QUANTITY_ROOM));
      setText(row.time, showTime(trade.timestamp));
      const how = trade.auction ? "in an auction" : trade.takerSide === "buy" ? "bought at the ask" : "sold at the bid";
      row.title = `${instrument.showQuantity(trade.quantity)}, ${trade.corrected ? "busted" : how}`;
      row.toggleAttribute("data-corrected", trade.corrected);
    });
  }
}

function makeRow() {
  const cells = { price: element("span"), quantity: element("span"), time: element("span") };
  return Object.assign(element("li", { hidden: true }, ...Object.values(cells)), cells);
}
