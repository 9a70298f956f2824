// Settles a contract: what longs and shorts would get at a price, and then the accounts that are still to be paid.

import { chooseWinner, correctResult } from "./adjustments.js";
import { ask, plainNumber, WrongInput } from "./forms.js";
import { crossingOf, halt } from "./instrument_actions.js";
import { chooser, counted, ENDED_SHOWN, facts, panel, POSITION_COLUMNS } from "./parts.js";
import { PagedTable } from "../basics/paged_table.js";
import { button, Table } from "../basics/table.js";
import { known } from "../basics/checks.js";
import { element } from "../basics/dom.js";
import { grouped } from "../basics/format.js";
import { sentence } from "../basics/reasons.js";
import { Refused } from "../connection/api.js";
import { Instrument } from "../market/instrument.js";
import { shorter } from "../trading/funds.js";

/** @param {Venue} venue @param {string | null} subject @returns {View} */
export function settleView(venue, subject) {
  let symbol = subject;
  /** @type {V1.Instrument | null} */
  let listing = null;
  /** The question that the contract belongs to. @type {V1.Question | undefined} */
  let asked;
  const contracts = chooser("settle", "No contracts.");
  const terms = facts();
  const preview = facts();
  /** @type {Table<V1.Position>} */
  const positions = new Table({
    columns: [
      { title: "Account", cell: ({ account }) => element("a", { href: `#accounts/${account}` }, account) },
      ...POSITION_COLUMNS,
    ],
    key: ({ account }) => account,
    empty: "No account is left to be paid.",
  });
  const holders = new PagedTable(venue.api, positions);
  const price = element("input", { "aria-label": "Price", placeholder: "Price", autocomplete: "off" });
  price.addEventListener("input", () => {
    preview.show({});
    venue.refresh();
  });
  /** @param {string} text @param {(instrument: Instrument) => bigint} unitsOf */
  const propose = (text, unitsOf) =>
    button(text, () => {
      const instrument = new Instrument(known(listing));
      price.value = instrument.price(unitsOf(instrument));
      price.dispatchEvent(new Event("input"));
    });
  const answers = [propose("Yes", ({ width }) => width), propose("No", () => 0n)];
  const middle = propose("Void", ({ width, tick }) => (width / tick / 2n) * tick);
  middle.title = "The middle of the range. If your terms name another price, type it.";
  const halting = button("Halt first", () => halt(venue, known(listing)));
  const settling = button("Settle", settle, "danger");
  const result = panel("Result", [], element("div", { class: "controls" }, ...answers, middle, price, element("span", { class: "grow" }), halting, settling), preview.node);
  const choosing = button("Choose the winner", () => chooseWinner(venue, known(asked).question, "settle_question"), "primary");
  const correcting = button("Correct the result", () => correctResult(venue, known(symbol), asked?.question));
  const details = [panel("Contract", [choosing, correcting], terms.node), result, panel("Accounts to be paid", [], holders.node)];

  /** @param {string} text */
  const readPayout = async (text) => venue.read(`/v1/instruments/${symbol}/payout?price=${encodeURIComponent(plainNumber(text))}`);

  /** The question names the price and the amounts as the node has read them. */
  async function settle() {
    if (price.value.trim() === "") throw new Error("choose the result, or enter a price");
    const payout = await readPayout(price.value.trim());
    const { Longs: longs, Shorts: shorts } = payoutTexts(payout);
    const contract = known(listing);
    const instrument = new Instrument(contract);
    const answer = instrument.answerAt(instrument.priceOf(payout.price));
    const crossing = await crossingOf(venue, contract);
    const ending = contract.status === "ended" ? "" : ` This also ends it, and cancels all its orders.${crossing === null ? "" : ` ${crossing} They do not trade.`}`;
    await ask(venue, {
      title: `Settle ${symbol} at ${grouped(payout.price)}${answer === null ? "" : ` (${answer})`}?`,
      text: `Longs get ${longs}. Shorts get ${shorts}.${ending} It never trades again.`,
      typed: symbol,
      yes: "Settle",
      commands: () => [{ op: "settle", symbol: contract.symbol, price: payout.price }],
      done: () => `${symbol} is settled at ${grouped(payout.price)}`,
    });
  }

  async function showPreview() {
    const typed = price.value.trim();
    if (typed === "" || typed === "-" || result.hidden) return preview.show({});
    const texts = await readPayout(typed).then(payoutTexts, (error) => {
      if (!(error instanceof WrongInput || (error instanceof Refused && [400, 409].includes(error.status)))) throw error;
      return { "Not possible": sentence(error.message) };
    });
    if (typed === price.value.trim()) preview.show(texts);
  }

  async function refresh() {
    const listings = (await venue.listings(ENDED_SHOWN, symbol, contracts.searched())).filter((each) => each.floor_price !== undefined).sort((one, other) => rankOf(one) - rankOf(other));
    symbol ??= listings[0]?.symbol ?? null;
    listing = listings.find((each) => each.symbol === symbol) ?? null;
    contracts.show(listings, symbol);
    if (listing === null) {
      for (const each of details) each.hidden = true;
      return;
    }
    asked = (await venue.read(`/v1/questions?question=${listing.question ?? symbol}`)).find((each) => each.answers.some((answer) => answer.symbol === symbol));
    const { settlement_price: settledAt, position_count: count = 0, status } = listing;
    for (const each of details) each.hidden = each === result && settledAt !== undefined;
    // An answer can only be ruled out alone, and only while another is left.
    const { question } = listing;
    const left = (asked?.answers ?? []).filter((each) => each.settlement_price === undefined);
    for (const each of answers) each.hidden = !new Instrument(listing).isQuestion;
    for (const each of [middle, price]) each.hidden = question !== undefined;
    if (asked !== undefined) {
      answers[0].hidden = true;
      result.hidden ||= left.length < 2;
    }
    choosing.hidden = left.length === 0;
    correcting.hidden = settledAt === undefined || listing.settled_as === "refunded";
    settling.disabled = status === "trading" || status === "auction";
    halting.hidden = !settling.disabled;
    terms.show({
      Name: listing.title === undefined ? listing.symbol : `${symbol}: ${listing.title}`,
      ...(listing.answer_text !== undefined && { Answer: listing.answer_text }),
      ...(asked?.rules !== undefined && { Rules: asked.rules }),
      Range: `${grouped(known(listing.floor_price))} to ${grouped(known(listing.cap_price))}`,
      "Open interest": grouped(known(listing.open_interest)),
      Collateral: `${shorter(grouped(known(listing.collateral)))} ${listing.quote_asset}`,
      ...(settledAt !== undefined && { Settled: listing.settled_as === "refunded" ? "Refunded. All stakes went back." : `${listing.settled_as === "void" ? "Void, at" : "At"} ${grouped(settledAt)}. ${count === 0 ? "All accounts are paid." : `${counted(count, "account")} left.`}` }),
    });
    await holders.load(`/v1/positions?symbol=${symbol}`);
    await showPreview();
  }

  return { panels: contracts.beside("Contracts", details), refresh };
}

/**
 * Contracts that wait for their result come first, and settled ones last.
 * @param {V1.Instrument} listing
 */
function rankOf({ status, settlement_price: price }) {
  return price !== undefined ? 2 : status === "ended" ? 0 : 1;
}

/** @param {V1.Payout} payout */
function payoutTexts({ asset, ...payout }) {
  /** @param {"long" | "short"} side */
  const text = (side) => `${shorter(grouped(payout[`${side}_amount`]))} ${asset}, which is ${grouped(payout[`${side}_per_unit`])} for each unit`;
  return { Longs: text("long"), Shorts: text("short") };
}
