// The views of the page, as elements. Buttons carry what they do in data attributes, which main.js reads.

import { known } from "../basics/checks.js";
import { clusterClock } from "../basics/cluster_clock.js";
import { element } from "../basics/dom.js";
import { DAY, grouped, showMoment, showUnits, unitsOf } from "../basics/format.js";
import { finalPayout, shorter, showAmount } from "../trading/funds.js";
import { estimateOf, sizeOf } from "./odds.js";

/** @import { Board, Choice, Contract, Topic } from "./board.js" */
/** @import { Wallet } from "./wallet.js" */

const ANSWERS_ON_A_CARD = 4;
const MOST_RESULTS = 1_000;
/** @type {Record<string, string>} */
const CORRECTIONS = { settlement_correction: "Result corrected", fee_correction: "Fee taken back", refund: "Refunded" };
const FROM_NOW = new Intl.RelativeTimeFormat("en");

/** @param {keyof HTMLElementTagNameMap} tag @param {string} name Its class. @param {...(Child | false | null | undefined)} children */
const box = (tag, name, ...children) => element(tag, { class: name || null }, ...children.flatMap((child) => child || []));
/** @param {string} title @param {Child[]} cards */
const section = (title, cards) => (cards.length === 0 ? [] : [box("h2", "", title), box("div", "grid", ...cards)]);
/** @param {string} name @param {string} title */
const linkTo = (name, title) => element("a", { href: `#${encodeURIComponent(name)}`, dir: "auto" }, title);
/** @param {...[string, Child]} pairs */
const figures = (...pairs) => box("dl", "figures", ...pairs.map(([name, value]) => box("div", "", box("dt", "", name), box("dd", "", value))));
/** @param {string} text */
const amount = (text) => shorter(grouped(text)).replace("-", "−");
/** @param {string} text An amount for people. */
const signed = (text) => (!/[1-9]/.test(text) ? text : text.startsWith("−") ? box("span", "sell-text", text) : box("span", "buy-text", `+${text}`));
/** @param {bigint} units @param {{decimals: number}} asset */
export const money = (units, { decimals }) => shorter(showUnits(units, decimals)).replace("-", "−");
/** @param {bigint | null} percent */
export const chance = (percent) => (percent === null ? "–" : percent === 0n ? "<1%" : percent === 100n ? ">99%" : `${percent}%`);
/** @param {Topic} topic */
export const isDecided = ({ choices }) => choices.every(({ result }) => result !== undefined);
/** @param {Contract} contract */
const tradingLink = ({ instrument }) => element("a", { class: "button", href: `/#${encodeURIComponent(instrument.symbol)}` }, "Open on the trading page");

/** The title of a contract's question, and the text of its answer. @param {Board} board @param {string} symbol */
export function labelOf(board, symbol) {
  const topic = board.topic(symbol);
  return [topic?.title ?? symbol, topic?.choices.find((each) => each.symbol === symbol)?.text ?? ""];
}

/** @param {Contract} contract */
export function stateOf({ status, document }) {
  if (status === "ended") return document.settlement_price === undefined ? "Closed, waiting for the result" : "Decided";
  const [step, end] = [document.next_step, document.schedule?.end_time];
  const pause = status === "closed" ? "Closed for now" : "Betting is paused";
  // No schedule ends a halt, and betting needs more than an auction.
  if (status !== "trading") return status !== "halted" && step?.status === "trading" ? `${pause}, opens ${when(step.time)}` : status === "closed" && step?.status === "auction" ? `${pause}, opens after an auction ${when(step.time)}` : pause;
  const closes = end === undefined ? null : `Closes ${when(end)}`;
  if (step === undefined || step.status === "ended" || step.status === "trading") return closes ?? "No deadline";
  return `Takes a break ${when(step.time)}${closes === null ? "" : `. ${closes}`}`;
}

/** Such as: in 3 hours. @param {number} time In nanoseconds. */
function when(time) {
  const minutes = Math.max(1, Math.floor((time / 1e6 - clusterClock.now()) / 60_000));
  if (minutes > 14 * 1_440) return DAY.format(time / 1e6);
  return minutes < 120 ? FROM_NOW.format(minutes, "minute") : minutes < 2_880 ? FROM_NOW.format(Math.floor(minutes / 60), "hour") : FROM_NOW.format(Math.floor(minutes / 1_440), "day");
}

/** @param {Topic} topic */
const endOf = ({ group, first }) => group?.status ?? first.document.settled_as;

/** @param {Topic} topic */
function stateOfTopic(topic) {
  if (!isDecided(topic)) return topic.first.status === "ended" ? "Closed, waiting for the result" : stateOf(topic.first);
  if (endOf(topic) === "refunded") return "Refunded: all stakes, gains and fees went back";
  if (endOf(topic) === "void") return `Void: ${topic.group === undefined ? "Yes and No" : "the answers"} share the payout`;
  return (topic.group?.winners?.length ?? 0) > 1 ? "Tied: the winners share the payout" : "Decided";
}

/** @param {Topic} topic @param {string} price */
function resultOf(topic, price) {
  const { instrument } = topic.first;
  const units = instrument.priceOf(price);
  if (endOf(topic) === "refunded") return "Refunded";
  if (endOf(topic) === "void" && units > 0n) return "Void";
  return instrument.answerAt(units) ?? (instrument.isQuestion ? `Yes pays ${showUnits(units * 100n, instrument.priceDecimals).replace(/\.?0+$/, "")}%` : instrument.showPrice(units));
}

/** @param {Choice} choice @param {string} name */
function buttons({ symbol, contract }, name) {
  if (contract?.status !== "trading") return null;
  if (!contract.instrument.isQuestion) return box("div", "yes-no", tradingLink(contract));
  return box("div", "yes-no", ...[["buy", "Yes"], ["sell", "No"]].map(([side, word]) => element("button", { type: "button", class: `button ${side}`, "data-bet": symbol, "data-side": side, "aria-label": `${word}: ${name}` }, word)));
}

/** @param {Topic} topic */
function headline(topic) {
  const { first: { instrument, quote }, choices: [{ result, percent }] } = topic;
  const estimate = estimateOf(quote, instrument.width);
  let texts = [chance(percent), estimate === null ? "no bets yet" : "chance"];
  if (result !== undefined) texts = [resultOf(topic, result), "result"];
  else if (!instrument.isQuestion && estimate !== null) texts = [instrument.showPrice((estimate * instrument.width + 500_000n) / 1_000_000n), "expected"];
  return box("p", "headline", box("b", "", texts[0]), " ", box("small", "", texts[1]));
}

/** The likeliest choices, or the winners. They keep their order, so that no button moves under a finger. @param {Topic} topic @param {number} count */
function leading({ choices }, count) {
  /** @param {Choice} choice */
  const weight = ({ result, percent }) => (result === undefined ? Number(percent ?? 0n) : /[1-9]/.test(result) ? 101 : -1);
  const best = choices.toSorted((one, other) => weight(other) - weight(one)).slice(0, count);
  return choices.filter((choice) => best.includes(choice));
}

/** @param {Topic} topic @param {boolean} isAlone */
function card(topic, isAlone) {
  const { group, choices, title } = topic;
  const shown = isAlone ? choices : leading(topic, ANSWERS_ON_A_CARD);
  /** The state of an answer that differs from its question's. @param {Choice} choice */
  const ownState = ({ result, contract }) => result === undefined && contract !== undefined && contract.status !== topic.first.status && box("p", "meta", stateOf(contract));
  /** @param {Choice} choice */
  const row = (choice) => box(
    "div", "choice",
    box("div", "", box("bdi", "", choice.text), choice.result === undefined && element("progress", { max: 100, value: choice.percent ?? 0, "aria-hidden": "true" }), ownState(choice)),
    box("b", "", choice.result === undefined ? chance(choice.percent) : resultOf(topic, choice.result)),
    buttons(choice, choice.text),
  );
  return box(
    "article", "card",
    box("div", "card-head", isAlone ? element("h1", { dir: "auto" }, title) : box("h3", "", linkTo(topic.id, title)), group === undefined && headline(topic)),
    group === undefined ? buttons(choices[0], title) : box("div", "", ...shown.map(row)),
    box("p", "meta", stateOfTopic(topic), shown.length < choices.length && linkTo(topic.id, `All ${choices.length} answers`)),
  );
}

/** @param {Board} board @param {string} search */
export function listView(board, search) {
  /** @param {string} text */
  const plain = (text) => text.normalize("NFD").replace(/\p{M}/gu, "").toLowerCase();
  /** @param {Topic} topic */
  const end = ({ first }) => first.document.schedule?.end_time ?? Number.MAX_VALUE;
  const found = board.topics().reverse().filter(({ id, title, choices }) => plain(search).split(/\s+/).every((word) => plain([id, title, ...choices.map(({ text }) => text)].join(" ")).includes(word)));
  if (found.length === 0) return [notice(search === "" ? "There are no questions yet." : "No open or recent question has these words.")];
  const parts = {
    Open: found.filter(({ first }) => first.status !== "ended").sort((one, other) => end(one) - end(other)),
    "Waiting for the result": found.filter((topic) => topic.first.status === "ended" && !isDecided(topic)),
    Decided: found.filter(isDecided),
  };
  return [box("h1", "hidden", "Questions"), ...Object.entries(parts).flatMap(([title, topics]) => section(title, topics.map((topic) => card(topic, false))))];
}

/** @param {string} text */
export const notice = (text) => box("p", "nothing", text);

/** @param {Topic} topic @param {Board} board @param {Wallet} wallet */
export function topicView(topic, board, wallet) {
  return [card(topic, true), ...ownSections(board, wallet, topic)];
}

/** @param {Topic} topic */
export function rulesView({ first: { document }, detail }) {
  const { rules, edited_at: editedAt } = detail ?? {};
  const end = document.schedule?.end_time;
  return [
    box("h2", "", "How it is decided"),
    element("p", { class: "rules", dir: "auto" }, detail === undefined ? "Loading …" : rules || "The organizer decides, and has written no rules."),
    box("p", "meta", end !== undefined && `Deadline for bets: ${showMoment(end)}, your time.`),
    box("p", "meta", editedAt !== undefined && `The wording was edited on ${showMoment(editedAt)}.`),
  ];
}

/** @param {Wallet} wallet */
export function fundsOf({ balances }) {
  return balances.all.map(({ free, asset }) => `${amount(free)} ${asset}`).join(", ");
}

/** @param {Board} board @param {Wallet} wallet */
export function mineView(board, wallet) {
  const { ranking, account, balances } = wallet;
  const standing = ranking?.accounts.find((each) => each.account === account);
  const own = ownSections(board, wallet, null);
  const held = balances.all.filter((each) => /[1-9]/.test(each.held)).map((each) => `${amount(each.held)} ${each.asset}`).join(", ");
  const corrections = wallet.corrections.map(({ symbol = "", cause, explanation, amount: moved }) =>
    ownCard(board, symbol, null, null, figures([CORRECTIONS[cause] ?? "Bet taken back", signed(amount(moved))]), box("bdi", "meta", explanation)));
  return [
    box(
      "section", "card",
      box("h1", "", "My bets"),
      figures(["Free to bet", fundsOf(wallet) || (balances.position === null ? "…" : "No money")], ...(held === "" ? [] : [/** @type {[string, Child]} */ (["Set aside", element("a", { href: "#/statement" }, held)])])),
      balances.all.some(({ free }) => free.startsWith("-")) && box("p", "sell-text", "You owe money after a correction. Sales and wins pay it off first."),
      ranking && standing && figures(["Ranking", element("a", { href: `/ranking?in=${encodeURIComponent(ranking.asset)}` }, `Place ${standing.rank} of ${ranking.accounts.length}`)], ["Profit in the ranking", standing.profit === null ? "unknown" : signed(amount(standing.profit))]),
      box("p", "meta", `Account ${account}`),
    ),
    ...(own.length + corrections.length > 0 ? own : [notice(wallet.problem ?? (wallet.results === null ? "Loading …" : "You have no bets yet. Choose a question, and tap Yes or No."))]),
    ...(wallet.results?.length === wallet.resultsWanted && wallet.resultsWanted < MOST_RESULTS ? [element("button", { type: "button", class: "button", "data-more": true }, "Earlier results")] : []),
    ...section("Refunds and corrections", corrections),
    ...(wallet.hasEarlierLines ? [box("p", "meta", element("a", { href: "#/statement" }, "The statement has all earlier payouts, refunds and corrections."))] : []),
  ];
}

/** @param {Board} board @param {string} symbol @param {Topic | null} within @param {string | null} word @param {...(Child | false)} children */
function ownCard(board, symbol, within, word, ...children) {
  const [title, answer] = labelOf(board, symbol);
  const tag = word && box("b", `tag ${{ Yes: "buy", No: "sell" }[word] ?? ""}`, word);
  return box("article", "card", within === null && box("h3", "", linkTo(symbol, title)), (tag || answer) && box("p", "", tag, box("bdi", "", answer)), ...children);
}

/** @param {Instrument} instrument @param {bigint} quantity */
function wordOf({ isQuestion }, quantity) {
  return quantity === 0n ? "Sold" : (isQuestion ? ["No", "Yes"] : ["Lower", "Higher"])[Number(quantity > 0n)];
}

/** A price times a quantity, for people. @param {Instrument} instrument @param {bigint} notional */
const worth = (instrument, notional) => money(notional, { decimals: instrument.priceDecimals + instrument.quantityDecimals });

/** @param {Board} board @param {Wallet} wallet @param {Topic | null} within */
function ownSections(board, wallet, within) {
  /** @template {{symbol: string}} Item @param {Item[]} items @param {(item: Item, contract: Contract) => [string, ...(Child | false)[]]} show */
  const cards = (items, show) => items.flatMap((item) => {
    const contract = within === null ? board.contracts.get(item.symbol) : within.choices.find(({ symbol }) => symbol === item.symbol)?.contract;
    return contract === undefined ? [] : [ownCard(board, item.symbol, within, ...show(item, contract))];
  });
  /** @param {V1.Position} position */
  const isOpen = ({ quantity }) => /[1-9]/.test(quantity);
  const bets = cards(wallet.positions.all.filter(isOpen), ({ paid }, contract) => {
    const { instrument } = contract;
    const held = wallet.held(instrument);
    const word = wordOf(instrument, held);
    const staked = /** @type {[string, string]} */ (paid.startsWith("-") ? ["Already gained", amount(paid.slice(1))] : ["Paid so far", amount(paid)]);
    return [word, figures(staked, [instrument.isQuestion ? `You get if ${word}` : "You get at most", worth(instrument, sizeOf(held) * instrument.width)]), saleOf(contract, wallet)];
  });
  const orders = cards([...wallet.own.orders.values()], ({ side, price, leaves_quantity: leaves, order_id: id }, { instrument }) => {
    const quantity = unitsOf(leaves, instrument.quantityDecimals);
    const word = wordOf(instrument, side === "buy" ? 1n : -1n);
    const stake = price === undefined ? "not fixed" : worth(instrument, quantity * (side === "buy" ? instrument.priceOf(price) : instrument.width - instrument.priceOf(price)));
    return [word, figures(["Stake before fees", stake], ["You can get", worth(instrument, quantity * instrument.width)]), element("button", { type: "button", class: "button", "data-cancel": id }, "Cancel the order")];
  });
  const sold = cards(wallet.positions.all.filter((each) => !isOpen(each)), ({ profit }) => ["No longer held", figures(["Profit", signed(amount(profit))])]);
  const results = cards(wallet.results ?? [], (settled, { instrument }) => {
    const [topic, word] = [known(board.topic(settled.symbol)), wordOf(instrument, unitsOf(settled.quantity, instrument.quantityDecimals))];
    // A refund also undoes the payout of an answer that was ruled out.
    if (endOf(topic) === "refunded") return [word, figures(["Result", "Refunded"])];
    const { result, isCorrected, payout, profit } = finalPayout(settled);
    const decided = `Decided ${DAY.format(settled.timestamp / 1e6)}${isCorrected ? ", and corrected later" : ""}`;
    return [word, figures(["Result", resultOf(topic, result)], ["Payout", amount(payout)], ["Profit", signed(amount(profit))]), box("p", "meta", decided)];
  });
  return [...section("Your open bets", bets), ...section("Your waiting orders", orders), ...section("Your results", [...results, ...sold])];
}

/** @param {Contract} contract @param {Wallet} wallet */
function saleOf(contract, wallet) {
  const { instrument, status } = contract;
  if (status !== "trading") return box("p", "meta", stateOf(contract));
  if (wallet.isBlocked) return box("p", "meta", "You cannot sell while your account is blocked.");
  if (!instrument.isQuestion) return tradingLink(contract);
  const sale = wallet.sale(contract);
  if (sale === null) return element("a", { class: "button", href: `#${encodeURIComponent(instrument.symbol)}` }, "See what selling pays");
  const { quantity, payout, cost } = sale.offer;
  if (quantity === 0n) return box("p", "meta", "Nobody buys this bet right now.");
  const share = (quantity * 100n) / sizeOf(wallet.held(instrument));
  return box(
    "div", "sales",
    element("button", { type: "button", class: "button", "data-sell": instrument.symbol }, `Sell ${share < 100n ? `${chance(share)} of it` : "now"} for ${showAmount(payout - cost, sale.terms.costs.quote)}`),
    quantity > instrument.lot && element("button", { type: "button", class: "button", "data-bet": instrument.symbol, "data-side": sale.terms.side, "data-part": true }, "Sell a part"),
  );
}
