// The operator's first view: the alerts, the nodes, and all instruments.

import { addQuestion, editQuestion } from "./adjustments.js";
import { addInstrument, changeFees, changeLimits, clearBook, end, halt, haltAll, resume, uncross } from "./instrument_actions.js";
import { counted, listingPill, ENDED_SHOWN, named, numbers, panel, searchField } from "./parts.js";
import { button, Table } from "../basics/table.js";
import { editSchedule } from "./schedule_form.js";
import { clusterClock } from "../basics/cluster_clock.js";
import { known } from "../basics/checks.js";
import { element } from "../basics/dom.js";
import { grouped, showCountdown, showTime } from "../basics/format.js";
import { stepInWords } from "../basics/reasons.js";

/** @typedef {V1.Instrument & Partial<V1.Ticker>} Listing */
/** @typedef {Record<string, (venue: Venue, listing: Listing) => unknown>} ListingActions */

/** Each indication takes a request, so the auctions alternate. */
const INDICATIONS_AT_ONCE = 8;
/** The node lists these needs once for a question. */
const FOR_ALL_ANSWERS = new Set(["halted", "not_settled"]);

/** @param {Venue} _ @param {Listing} listing */
const toSettle = (_, { symbol }) => location.assign(`#settle/${symbol}`);
/** @param {Venue} _ @param {Listing} listing */
const toSchedule = (_, { symbol }) => location.assign(`#schedule/${symbol}`);

/**
 * The words and the buttons for the needs of an instrument. Other needs are shown in the node's words.
 * @type {Partial<Record<V1.OperatorNeed["reason"], {text: (listing: Listing) => string, actions: ListingActions}>>}
 */
const NEEDS = {
  halted: { text: ({ symbol, question }) => (question === undefined ? "It is halted until you resume it." : `Answers are halted until you resume them, ${symbol} first.`), actions: { Resume: resume } },
  volatility_auction: { text: (listing) => `A volatility auction began at ${showTime(known(listing.volatility_auction_since))}, and nothing ends it.`, actions: { Uncross: uncross } },
  not_settled: {
    text: ({ question, position_count: count }) => (question === undefined ? `It has ended, and is not settled. That keeps ${counted(known(count), "account")} waiting.` : "Answers have ended, and are not settled."),
    actions: { Settle: toSettle },
  },
  offsets_run_out: { text: ({ schedule }) => `Its offsets of ${schedule?.time_zone} run out within a year. Save the schedule again.`, actions: { "Edit schedule": editSchedule } },
  holidays_run_out: { text: () => "Its last holiday has passed. Enter the next holidays, or remove the old ones.", actions: { "Edit schedule": editSchedule } },
  zone_changed: { text: ({ schedule }) => `This node has other rules for ${schedule?.time_zone}. Update tzdata on all nodes, and save the schedule again.`, actions: { "Edit schedule": editSchedule } },
};

/** @param {Venue} venue @returns {View} */
export function instrumentsView(venue) {
  /** @type {Listing[]} */
  let listings = [];
  /** The open questions, by the symbols of their contracts. @type {Map<string, string>} */
  let questions = new Map();
  /** By symbol, the one that was read longest ago first. @type {Map<string, V1.Indication | undefined>} */
  const indications = new Map();
  /** @param {ListingActions} actions @param {Listing} listing */
  const bound = (actions, listing) => Object.fromEntries(Object.entries(actions).map(([text, act]) => [text, () => act(venue, listing)]));
  /** @type {Table<V1.OperatorNeed & {listing?: Listing}>} */
  const needs = new Table({
    columns: [
      { title: "Where", cell: ({ listing, symbol, node, reason }) => (listing ? named(FOR_ALL_ANSWERS.has(reason) ? { ...listing, answer_text: undefined, symbol: listing.question ?? listing.symbol } : listing) : element("b", {}, symbol ?? node ?? (reason === "debts" ? "Accounts" : "Cluster"))) },
      { title: "Why", cell: ({ listing, reason, detail }) => (listing && NEEDS[reason]?.text(listing)) ?? withCommands(detail) },
    ],
    key: ({ symbol, reason, detail }) => (symbol === undefined ? detail : `${symbol} ${reason}`),
    actions: ({ listing, reason }) => (listing ? bound(NEEDS[reason]?.actions ?? {}, listing) : {}),
    empty: "No alerts.",
  });
  /** @type {Table<V1.Cluster["nodes"][number]>} */
  const nodes = new Table({
    columns: [
      { title: "Node", cell: ({ id, api_address: address }) => element("b", { title: address }, id) },
      { title: "Role", cell: ({ reachable, role }) => element("span", { class: `role ${reachable ? role : "down"}` }, reachable ? (role ?? "connected") : "unreachable") },
      { title: "Lag", isNumber: true, cell: ({ reachable, lag }) => (reachable && lag !== null ? grouped(lag) : "–") },
      { title: "Release", cell: ({ release }) => release ?? "–" },
    ],
    key: ({ id }) => id,
    empty: "",
  });
  /** @type {Table<Listing>} */
  const table = new Table({
    columns: [
      { title: "Instrument", cell: named },
      { title: "Status", cell: listingPill },
      { title: "Next step", cell: nextStep },
      numbers("Last price", "last_price"),
      { title: "Indication", isNumber: true, cell: ({ symbol, status }) => (status === "auction" ? indicationText(indications.get(symbol)) : "–") },
      numbers("Open interest", "open_interest"),
      numbers("Orders", "resting_orders"),
    ],
    key: ({ symbol }) => symbol,
    actions: (listing) => ({ ...(questions.has(listing.symbol) && { Edit: () => editQuestion(venue, known(questions.get(listing.symbol))) }), ...bound(actionsOf(listing), listing) }),
    empty: "No instruments.",
  });
  /** @returns {Listing[]} */
  const found = () => search.filter(listings);
  const search = searchField(() => table.show(found()));
  const withEnded = element("input", { type: "checkbox" });
  withEnded.addEventListener("change", venue.refresh);

  async function loadIndications() {
    const wanted = new Set(table.shown.filter(({ status }) => status === "auction").map(({ symbol }) => symbol));
    for (const symbol of indications.keys()) if (!wanted.has(symbol)) indications.delete(symbol);
    const inOrder = [...[...wanted].filter((symbol) => !indications.has(symbol)), ...indications.keys()];
    for (const symbol of inOrder.slice(0, INDICATIONS_AT_ONCE)) {
      const { indication } = await venue.read(`/v1/book/${symbol}?depth=1`);
      indications.delete(symbol);
      indications.set(symbol, indication);
    }
  }

  async function refresh() {
    const [ended, symbol] = withEnded.checked ? [ENDED_SHOWN, search.text()] : [0, ""];
    const [listed, { tickers }] = await Promise.all([venue.listings(ended, symbol), venue.readSome("/v1/tickers", { ended })]);
    if (listed.some((each) => each.symbol === symbol)) tickers.push(...(await venue.readSome("/v1/tickers", { symbol })).tickers);
    const bySymbol = new Map(tickers.map((ticker) => [ticker.symbol, ticker]));
    listings = listed.map((listing) => ({ ...bySymbol.get(listing.symbol), ...listing }));
    const asked = listed.some((each) => each.cap_price !== undefined) ? await venue.readSome("/v1/questions", { ended }) : [];
    questions = new Map(asked.filter(({ status }) => status === "open").flatMap(({ question, answers }) => answers.map((answer) => [answer.symbol, question])));
    table.show(found());
    await loadIndications();
    table.show(found());
  }

  /** @param {Health | null} health */
  function showHealth(health) {
    const unknown = "Unknown, since no node has answered.";
    const bySymbol = new Map(listings.map((listing) => [listing.symbol, listing]));
    needs.show((health?.needs ?? []).map((need) => ({ ...need, listing: bySymbol.get(need.symbol ?? "") })), health === null ? unknown : undefined);
    nodes.show(health?.cluster.nodes ?? [], unknown);
    needs.node.parentElement?.classList.toggle("urgent", health?.needs.length !== 0);
  }

  const tools = [
    element("label", { class: "check" }, withEnded, "Show ended"),
    search.node,
    button("Halt all", () => haltAll(venue)),
    button("Add question", () => addQuestion(venue)),
    button("Add instrument", () => addInstrument(venue), "primary"),
  ];
  needs.node.classList.add("needs");
  needs.show([], "Checking …");
  nodes.show([], "Checking …");
  const panels = [panel("Alerts", [], needs.node), panel("Instruments", tools, table.node), panel("Nodes", [], nodes.node)];
  return { panels: [element("div", { class: "overview" }, ...panels)], refresh, showHealth };
}

/**
 * A sentence of the node, with its commands as code.
 * @param {string} detail
 */
function withCommands(detail) {
  return element("span", {}, ...`${detail}.`.split("`").map((part, index) => (index % 2 === 1 ? element("code", {}, part) : part)));
}

/** @param {Listing} listing @returns {ListingActions} */
function actionsOf({ status, floor_price: floor, quote_asset: quote, settlement_price: result }) {
  if (status === "ended") return floor !== undefined && result === undefined ? { Settle: toSettle } : {};
  return {
    ...(status === "auction" && { Uncross: uncross }),
    ...((status === "halted" || status === "closed") && { Resume: resume }),
    ...(status !== "halted" && { Halt: halt }),
    ...(quote !== undefined && { Fees: changeFees }),
    Limits: changeLimits,
    Schedule: toSchedule,
    "Cancel orders": clearBook,
    End: end,
  };
}

/** @param {Listing} listing */
function nextStep({ next_step: step, status }) {
  return step === undefined ? "–" : `${stepInWords(step, status)} ${showCountdown(step.time, clusterClock.now())}`;
}

/** @param {V1.Indication | undefined} indication */
function indicationText(indication) {
  if (indication === undefined) return "…";
  return indication.price === undefined ? "No price" : `${grouped(indication.quantity)} at ${grouped(indication.price)}`;
}
