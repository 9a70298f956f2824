// Questions, corrections and dividends. Each form that moves money first shows its dry run.

import { amountField, ask, assetOptions, doubtOfAccount, WrongInput } from "./forms.js";
import { FEES, MAX_POSITION } from "./instrument_actions.js";
import { amounts, counted, numbers, panel } from "./parts.js";
import { withLabels } from "./venue.js";
import { BY_TIME, PagedTable } from "../basics/paged_table.js";
import { button, Table } from "../basics/table.js";
import { known, messageOf } from "../basics/checks.js";
import { element } from "../basics/dom.js";
import { grouped, showMoment } from "../basics/format.js";
import { sentence } from "../basics/reasons.js";
import { shorter } from "../trading/funds.js";

/** @type {Field} */
const EXPLANATION = { name: "explanation", label: "Reason", hint: "the accounts can read it", required: true, isWide: true };
/** @type {Field} */
const ALLOW_DEBT = { name: "allow_debt", label: "If an account lacks money", options: { "": "Refuse", yes: "Allow a debt" }, value: "", isWide: true };
const TRADES_SHOWN = 20;
const MOST_PREVIEWED = 10_000;
/** No answer can have these names. */
const [VOID, REFUND] = ["(void)", "(refund)"];
/** @type {Field} */
const TITLE = { name: "title", label: "Title", placeholder: "Will it rain on 1 May?", required: true, dir: "auto", isWide: true };
/** @type {Field} */
const RULES = { name: "rules", label: "Rules", hint: "what decides it, and when it is void", rows: 4, dir: "auto", isWide: true };

/** @param {Venue} venue */
export async function addQuestion(venue) {
  await ask(venue, {
    title: "Add a question",
    text: "It trades at once. You can edit its title and its rules later, but not its answers.",
    fields: [
      TITLE,
      { name: "answers", label: "Answers", hint: "one on each line; none for yes or no", rows: 3, dir: "auto", isWide: true },
      RULES,
      { name: "deadline", label: "Deadline", hint: `trading ends then; time in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`, type: "datetime-local", max: "2200-01-01T00:00", isWide: true },
      { name: "question", label: "Short name", placeholder: "RAIN", required: true },
      { name: "quote_asset", label: "Quote asset", options: await someAssets(venue) },
      ...FEES,
      { ...MAX_POSITION, placeholder: "none" },
    ],
    yes: "Add",
    commands: ({ answers, deadline, ...values }) => [
      { op: "add_question", ...values, answers: answersIn(String(answers ?? "")), end_time: deadline === undefined ? undefined : BigInt(Date.parse(String(deadline))) * 1_000_000n },
    ],
    done: ({ question }) => `${question} was added`,
  });
}

/** One answer on each line, or a single line with commas. Yes and no need no answers. @param {string} text */
function answersIn(text) {
  const answers = text.split(text.includes("\n") ? "\n" : /(?<!\d),|,(?!\d{3})|[，、،]/).map((each) => each.trim()).filter(Boolean);
  return text === "" || answers.map((each) => each.toLowerCase()).sort().join("\n") === "no\nyes" ? undefined : answers;
}

/** @param {Venue} venue @param {string} name */
async function questionNamed(venue, name) {
  return known((await venue.read(`/v1/questions?question=${name}`)).find((each) => each.question === name));
}

/** @param {Venue} venue @param {string} question */
export async function editQuestion(venue, question) {
  const { title, rules } = await questionNamed(venue, question);
  await ask(venue, {
    title: `Edit ${question}`,
    text: "People may have bet on these words. Everybody sees that they were edited, and when.",
    fields: [{ ...TITLE, value: title }, { ...RULES, value: rules, required: rules !== undefined }],
    yes: "Save",
    commands: (values) => [{ op: "edit_question", question, ...values }],
    done: () => `${question} was edited`,
  });
}

/**
 * Enters the result of a question, or with `correct_question` another one.
 * @param {Venue} venue @param {string} question @param {"settle_question" | "correct_question"} op
 */
export async function chooseWinner(venue, question, op) {
  const { answers, yes_no: isYesNo } = await questionNamed(venue, question);
  const isFirst = op === "settle_question";
  const offered = answers.filter((each) => !isFirst || each.settlement_price === undefined);
  /** @type {Record<string, string>} */
  const choices = { ...(isYesNo ? { YES: "Yes", NO: "No" } : Object.fromEntries(offered.map(({ answer, text }) => [answer, text ?? answer]))), [VOID]: "Void: all answers pay the same" };
  if (isFirst) choices[REFUND] = "Refund: all stakes go back";
  await askWithDryRun(venue, {
    title: isFirst ? `Settle ${question}` : `Correct the result of ${question}`,
    text: [
      answers.some((each) => each.settlement_price === undefined) && "This ends the trading in all its answers, and cancels their orders.",
      isFirst ? "With Void, people still win or lose, by the price that they paid. With Refund, nobody does." : "Each position gets or pays the difference.",
    ].filter(Boolean).join(" "),
    fields: [{ name: "winner", label: "Winner", hint: isYesNo ? undefined : "several share equally", choices, isWide: true }, ...(isFirst ? [{ ...ALLOW_DEBT, label: "If a refund lacks money" }] : [EXPLANATION, ALLOW_DEBT])],
    yes: ([command]) => (command.op === "refund_question" ? "Refund" : isFirst ? "Settle" : "Correct"),
    commands: ({ winner, ...rest }) => [String(winner) === REFUND ? { op: "refund_question", question } : { op, question, ...resultOf(winner, isYesNo), ...rest }],
    done: ({ winner }) => (String(winner) === REFUND ? `${question} is refunded` : String(winner) === VOID ? `${question} is void` : `${question} is won by ${[winner].flat().map((each) => choices[String(each)]).join(" and ")}`),
  });
}

/** The fields of a command for the ticked answers. Raises WrongInput. @param {Values[string]} ticked */
function resultOf(ticked, isYesNo = false) {
  const winners = [ticked].flat().map(String);
  if (winners.length === 1) return winners[0] === VOID ? { void: true } : { winner: winners[0] };
  if (winners.includes(REFUND)) throw new WrongInput("A refund has no winner. Choose only Refund.");
  if (winners.length === 0 || winners.includes(VOID)) throw new WrongInput("Choose one or more winners, or only Void.");
  if (isYesNo) throw new WrongInput("Yes and No cannot both win. Choose one, or Void to pay each side half.");
  return { winners };
}

/** @param {Venue} venue @param {string} symbol @param {string | undefined} question */
export function correctResult(venue, symbol, question) {
  if (question !== undefined) return chooseWinner(venue, question, "correct_question");
  return askWithDryRun(venue, {
    title: `Correct the result of ${symbol}`,
    text: "Each position gets or pays the difference.",
    fields: [{ name: "price", label: "Price", isDecimal: true, required: true, isWide: true }, EXPLANATION, ALLOW_DEBT],
    yes: "Correct",
    commands: (values) => [{ op: "correct_settlement", symbol, ...values }],
    done: ({ price }) => `${symbol} is settled at ${price}`,
  });
}

/** @param {Venue} venue @param {number} [tradeId] */
function bust(venue, tradeId) {
  return askWithDryRun(venue, {
    title: "Bust a trade",
    text: "The effect is that of the opposite trade, and the fees go back. The orders stay as they are. This cannot be undone.",
    fields: [{ name: "trade_id", label: "Trade id", hint: "see Latest trades, or the account's fills", type: "number", min: 1, value: tradeId, required: true, isWide: true }, { ...EXPLANATION, autofocus: tradeId !== undefined }, ALLOW_DEBT],
    yes: "Bust",
    commands: (values) => [{ op: "correct_trade", ...values }],
    done: (values) => `Trade ${values.trade_id} was busted`,
  });
}

/** @param {Venue} venue */
async function payDividend(venue) {
  const options = { "": "Choose …", ...(await someAssets(venue)) };
  await askWithDryRun(venue, {
    title: "Pay a dividend",
    text: "Each account gets the amount for each unit that it has, and a negative balance pays. The same reference counts once.",
    fields: [
      { name: "asset", label: "To the holders of", options, value: "", required: true },
      { name: "from_account", label: "From the account", required: true },
      { name: "amount", label: "Amount for each unit", isDecimal: true, inputmode: "decimal", required: true },
      { name: "paid_asset", label: "Paid in", options, value: "", required: true },
      { name: "reference", label: "Reference", placeholder: "2027-q1", required: true, isWide: true },
      ALLOW_DEBT,
    ],
    yes: "Pay",
    commands: (values) => [{ op: "pay_dividend", ...values }],
    done: ({ asset }) => `The dividend on ${asset} was paid`,
  });
}

/** @param {Venue} venue */
async function pay(venue) {
  await askWithDryRun(venue, {
    title: "Make a payment",
    text: "Unlike a transfer, it counts as profit and loss. The same reference counts once.",
    fields: [
      await amountField(venue, "amount", "Amount"),
      { name: "asset", label: "Asset", options: { "": "Choose …", ...(await someAssets(venue)) }, value: "", required: true },
      { name: "from_account", label: "From the account", required: true },
      { name: "to_account", label: "To the account", required: true },
      { name: "reference", label: "Reference", required: true, isWide: true },
      EXPLANATION,
      ALLOW_DEBT,
    ],
    yes: "Pay",
    commands: (values) => [{ op: "correct_payment", ...values }],
    done: (values) => `${values.to_account} was paid`,
  });
}

/** @param {Venue} venue */
async function someAssets(venue) {
  const options = await assetOptions(venue);
  if (Object.keys(options).length === 0) throw new Error("there are no assets yet; add one under Money");
  return options;
}

/** @param {Venue} venue @param {import("./forms.js").Question<Values>} question */
function askWithDryRun(venue, question) {
  /** @param {Values} values */
  const commands = ({ allow_debt: allows, ...values }) => question.commands(values).map((command) => (allows && command.op !== "settle_question" ? { ...command, allow_debt: true } : command));
  /** @param {Command[]} commands */
  const warning = async ([{ from_account: payer, to_account: payee }]) => (await Promise.all([payer, payee].map((each) => doubtOfAccount(venue, each)))).filter(Boolean).join(" ") || null;
  return ask(venue, { ...question, commands, warning, isDangerous: true, preview: ([command]) => dryRun(venue, command) });
}

/** @param {Venue} venue @param {Command} command @returns {Promise<Preview>} */
async function dryRun(venue, { explanation: _, ...command }) {
  const fields = Object.entries({ ...command, limit: MOST_PREVIEWED, consistency: "linearizable" }).filter(([, value]) => value !== undefined);
  const query = fields.map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`).join("&");
  const found = await venue.read(`/v1/dry-run?${query}`).catch((error) => {
    throw new WrongInput(sentence(messageOf(error)));
  });
  const { trade, outcome } = found;
  const sentences = [
    trade && `${trade.buyer} bought ${grouped(trade.quantity)} ${trade.symbol} from ${trade.seller} at ${grouped(trade.price)}.`,
    Array.isArray(command.winners) && `The ${command.winners.length} winners share the payout equally.`,
    found.refund && "All stakes, gains and fees go back. A refund cannot be corrected.",
    found.warning && sentence(found.warning),
    ...found.results.map(({ symbol, price }) => `${symbol} at ${grouped(price)}.`),
    outcome === "duplicate" && "This was done before, and would change nothing.",
    outcome === "possible" && found.amount_count === 0 && "No money would move.",
    ...Object.entries(found.debts ?? {}).map(([asset, amount]) => `The venue risks debts of ${shorter(grouped(amount))} ${asset}.`),
    found.debtor_order_count && `The debtors keep ${counted(found.debtor_order_count, "order")}, which can still fill.`,
    outcome === "refused" && found.shortfall_count > 0 && "Cancel orders of the accounts that lack money, give them money, or allow a debt.",
    outcome === "refused" && found.shortfall_count === 0 && sentence(withLabels(known(found.detail), [])),
  ];
  return {
    isPossible: outcome === "possible",
    text: sentences.filter(Boolean).join(" "),
    tables: [...amountTable(found.debts ? "Would owe" : "Lacks", found.shortfalls, found.shortfall_count), ...amountTable("Would get", found.amounts, found.amount_count)],
  };
}

/** @param {string} title @param {V1.DryRun["amounts"]} rows @param {number} count */
function amountTable(title, rows, count) {
  if (count === 0) return [];
  /** @type {Table<V1.DryRun["amounts"][number]>} */
  const table = new Table({
    columns: [{ title: "Account", cell: ({ account }) => account }, amounts(title, "amount"), { title: "Asset", cell: ({ asset }) => asset }],
    key: ({ account, asset }) => `${title} ${account} ${asset}`,
    empty: "",
  });
  table.show(rows);
  return [table.node, element("p", { class: "note" }, count > rows.length ? `The first ${rows.length} of ${counted(count, "line")}` : "")];
}

/**
 * The list of all corrections and dividends, the latest first.
 * @param {Venue} venue
 */
export function adjustmentsPanel(venue) {
  /** @type {Table<V1.Adjustment>} */
  const table = new Table({
    columns: [
      { title: "When", cell: ({ made_at: time }) => showMoment(time) },
      { title: "What", cell: inWords },
      { title: "Reason or reference", cell: ({ explanation, reference }) => element("bdi", {}, explanation ?? reference ?? "") },
    ],
    key: (adjustment) => `adjustment ${adjustment.adjustment_id}`,
    empty: "Nothing was corrected, and no dividend was paid.",
  });
  table.node.classList.add("wordy");
  const tools = [button("Bust a trade", () => bust(venue)), button("Correct a result", () => location.assign("#settle")), button("Make a payment", () => pay(venue)), button("Pay a dividend", () => payDividend(venue))];
  const paged = new PagedTable(venue.api, table, { turns: BY_TIME });
  return { node: panel("Corrections and dividends", tools, paged.node), refresh: () => paged.load("/v1/adjustments?sort=newest") };
}

/**
 * The latest trades with their ids: those of the venue, or the fills of one account.
 * @param {Venue} venue @param {string} [account]
 */
export function tradesPanel(venue, account) {
  /** Whether an instrument's trades are final. A contract is missing until it is settled. @type {Map<string, boolean>} */
  const isSettled = new Map();
  /** @type {Table<V1.Trade | V1.Fill>} */
  const table = new Table({
    columns: [
      { title: "Trade id", cell: ({ trade_id: id }) => element("b", {}, String(id)) },
      { title: "When", cell: ({ timestamp }) => showMoment(timestamp) },
      { title: "Instrument", cell: ({ symbol }) => symbol },
      { title: "Who", cell: whoTraded },
      numbers("Price", "price"),
      numbers("Quantity", "quantity"),
      { title: "Status", cell: ({ corrected, symbol }) => (corrected ? "Busted" : isSettled.get(symbol) ? "Settled" : "–") },
    ],
    key: (trade) => `trade ${trade.trade_id}${"side" in trade ? ` ${trade.side}` : ""}`,
    actions: ({ trade_id: id, corrected, symbol }) => /** @type {Actions} */ (corrected || isSettled.get(symbol) ? {} : { Bust: () => bust(venue, id) }),
    empty: "No trades.",
  });
  /** @param {{symbol: string}[]} trades */
  const prepare = async (trades) => {
    const symbols = trades.map(({ symbol }) => symbol).filter((symbol) => !isSettled.has(symbol));
    for (const { symbol, floor_price: floor, settlement_price: result } of symbols.length === 0 ? [] : await venue.listings(0, ...symbols)) {
      if (floor === undefined || result !== undefined) isSettled.set(symbol, result !== undefined);
    }
  };
  const paged = new PagedTable(venue.api, table, { turns: BY_TIME, pageRows: TRADES_SHOWN, prepare });
  // The history may be slow or unavailable. The rest of the view does not wait for it.
  const refresh = () => void paged.load(account === undefined ? "/v1/trades?sort=newest" : `/v1/fills?account=${encodeURIComponent(account)}`);
  return { node: panel(account === undefined ? "Latest trades" : "Latest fills", [], paged.node), refresh };
}

/** @param {V1.Trade | V1.Fill} trade */
function whoTraded(trade) {
  if ("side" in trade) return `${trade.account} ${trade.side === "buy" ? "bought" : "sold"}`;
  return `${trade.taker_account} ${trade.taker_side === "buy" ? "bought from" : "sold to"} ${trade.maker_account}`;
}

/** @param {V1.Adjustment} made */
function inWords({ adjustment_type: type, symbol, price = "", ...made }) {
  if (type === "trade") return `Trade ${made.trade_id} busted: ${grouped(known(made.quantity))} ${symbol} at ${grouped(price)}`;
  if (type === "settlement") return `Result of ${symbol}: ${grouped(price)} instead of ${grouped(known(made.former_price))}`;
  if (type === "question") return `Result of ${made.question}: ${made.winners?.join(" and ") ?? made.winner ?? "void"}`;
  if (type === "refund") return `${made.question} refunded`;
  if (type === "payment") return `Payment of ${grouped(known(made.amount))} ${made.asset} from ${made.from_account} to ${made.to_account}`;
  return `Dividend of ${grouped(known(made.amount))} ${made.paid_asset} for each ${made.asset}, from ${made.from_account}`;
}
