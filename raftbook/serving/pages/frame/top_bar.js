// The top bar: the last price, the day so far, the market's status, and the connection.

import { clusterClock } from "../basics/cluster_clock.js";
import { known } from "../basics/checks.js";
import { byId, setClass, setText } from "../basics/dom.js";
import { classOfChange, showCompact, showTime, unitsOf } from "../basics/format.js";
import { nameOf } from "../connection/nodes.js";
import { keyProblem, STATUS_WORDS } from "../basics/reasons.js";

const DAY_S = 86_400;

export class TopBar {
  /** @type {Candle | null} */
  #day = null;
  /** @type {Instrument | null} */
  #instrument = null;

  /**
   * `day` is the candle of the last day with a trade, null before the first one. It counts only if that day is today.
   * @param {Instrument} instrument @param {Candle | null} day
   */
  setDay(instrument, day) {
    this.#instrument = instrument;
    this.#day = day !== null && day.start + DAY_S > clusterClock.now() / 1_000 ? day : null;
  }

  /**
   * `direction` is above zero where the price rose against the trade before.
   * @param {bigint | null} price @param {number} direction
   */
  showTrade(price, direction) {
    this.#render(price, direction);
  }

  /** @param {Status} status */
  showStatus(status) {
    const pill = byId("status");
    pill.hidden = false;
    pill.dataset.status = status;
    setText(pill, STATUS_WORDS[status] ?? status);
  }

  /** @param {bigint | null} price @param {number} direction */
  #render(price, direction) {
    const instrument = this.#instrument;
    if (instrument === null) return;
    const day = this.#day;
    /** @param {bigint | null | undefined} units */
    const show = (units) => (units === null || units === undefined ? "–" : instrument.showPrice(units));
    setText(byId("quote-last"), show(price));
    setClass(byId("quote-last"), `quote-last ${direction > 0 ? "buy-text" : direction < 0 ? "sell-text" : ""}`);
    const change = day === null || price === null ? null : instrument.showChange(price, day.open);
    setText(byId("stat-change"), change ?? "–");
    setClass(byId("stat-change"), classOfChange(change));
    setText(byId("stat-high"), show(day?.high));
    setText(byId("stat-low"), show(day?.low));
    setText(byId("stat-volume"), day === null ? "–" : showCompact(day.volume, instrument.quantityDecimals));
    document.title = price === null ? `${instrument.symbol} · raftbook` : `${show(price)} ${instrument.symbol} · raftbook`;
  }
}

/**
 * Shows the connection. Returns the text of the banner, null where all is well.
 * @param {StreamState} streamState @param {Nodes} nodes @param {number} underWay @param {Key | null} key
 */
export function showConnection({ phase, node, reason, latencyMs, staleSince, unreachable }, nodes, underWay, key) {
  const pill = byId("connection");
  const name = nameOf(phase === "live" ? known(node) : nodes.current);
  pill.dataset.phase = unreachable ? "unreachable" : phase;
  const texts = {
    connecting: `Connecting to ${name}`,
    live: name,
    moving: `Moving to ${name}`,
    locked: "Key needed",
  };
  const isReplaced = unreachable && nodes.all.some((each) => each.isForeign);
  setText(byId("connection-text"), isReplaced ? "Another cluster" : unreachable ? "No node answers" : texts[phase]);
  setText(byId("connection-latency"), phase === "live" && latencyMs !== null ? `${latencyMs.toFixed(latencyMs < 10 ? 1 : 0)} ms` : "");
  document.body.toggleAttribute("data-stale", phase !== "live" || staleSince !== null);
  const waiting = underWay === 0 ? "" : ` ${underWay === 1 ? "One command is" : `${underWay} commands are`} waiting for an answer.`;
  if (isReplaced) return "The exchange was restored or replaced, and may lack your latest orders and trades. Reload the page to see it.";
  if (unreachable) return `No node answers. Trying again …${waiting} Prices may be out of date.`;
  if (phase === "locked") return `${keyProblem(reason, key)} Enter a key with the key button.`;
  if (staleSince !== null && !byId("confirmed").hidden) return `Prices may be out of date: the voters have confirmed nothing since ${showTime(staleSince)}.${waiting}`;
  if (staleSince !== null) return `Prices may be out of date: most nodes have been unreachable since ${showTime(staleSince)}.${waiting}`;
  return null;
}

/**
 * The text of the banner about an auction, null where there is none.
 * @param {Instrument} instrument @param {LocalBook} localBook
 */
export function auctionText(instrument, { status, indication }) {
  if (status !== "auction") return null;
  if (indication?.price === undefined) return "Auction: orders are collected and trade later, at one price. There is no price yet.";
  const imbalance = unitsOf(indication.imbalance_quantity, instrument.quantityDecimals);
  const left = imbalance === 0n ? "" : `, with ${instrument.showQuantity(imbalance)} more to ${indication.imbalance_side}`;
  return `Auction: ${indication.quantity} would trade at ${indication.price} now${left}.`;
}
