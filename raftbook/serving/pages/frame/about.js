// The line below the top bar: the title of the market, the range or the result of a contract, the position and its limit, and the next step.

import { clusterClock } from "../basics/cluster_clock.js";
import { byId, setText } from "../basics/dom.js";
import { grouped, showCountdown, showMoment } from "../basics/format.js";
import { stepInWords } from "../basics/reasons.js";
import { shorter } from "../trading/funds.js";

/**
 * `positions` as in trading/funds.js, or null.
 * @param {Instrument} instrument @param {LocalBook} book @param {Positions | null} positions
 */
export function showAbout(instrument, book, positions) {
  const { nextStep: step, status } = instrument;
  const texts = {
    title: (instrument.title ?? "") + (instrument.editedAt === null ? "" : ` (edited ${showMoment(instrument.editedAt)})`),
    terms: termsText(instrument, book.settlementPrice),
    position: instrument.isContract ? positionText(instrument, positions) : "",
    limit: instrument.maxPosition === null || status === "ended" ? "" : `Largest position: ${instrument.showQuantity(instrument.maxPosition)}`,
    step: step === null || status === "ended" ? "" : `${stepInWords(step, status)} ${showCountdown(step.time, clusterClock.now())}`,
  };
  for (const [name, text] of Object.entries(texts)) setText(byId(`about-${name}`), text);
  Object.assign(byId("about-plain"), { hidden: !instrument.isQuestion, hash: encodeURIComponent(instrument.symbol) });
  byId("about").hidden = Object.values(texts).every((text) => text === "");
}

/** @param {Instrument} instrument @param {bigint | null} result */
function termsText(instrument, result) {
  if (!instrument.isContract) return "";
  /** @param {bigint} units */
  const show = (units) => instrument.withQuote(instrument.showPrice(units));
  if (result !== null) {
    if (instrument.settledAs === "refunded") return "Refunded: all stakes went back";
    const answer = instrument.settledAs ?? instrument.answerAt(result);
    return `Settled at ${show(result)}${answer === null ? "" : `: ${answer}`}`;
  }
  if (instrument.status === "ended") return "Waiting for the result";
  return instrument.isQuestion ? `The right answer pays ${show(instrument.width)}` : `Settles from ${instrument.showPrice(0n)} to ${show(instrument.width)}`;
}

/** @param {Instrument} instrument @param {Positions | null} positions */
function positionText(instrument, positions) {
  if (positions === null || positions.position === null) return positions?.problem ?? "";
  const held = positions.of(instrument.symbol);
  if (held === undefined) return "No position";
  return `Position: ${instrument.showPosition(held.quantity)}, profit ${instrument.withQuote(shorter(grouped(held.profit)))}`;
}
