// The page for people who are no traders: /questions lists, /questions#NAME shows one question, /questions#/mine one's bets,
// and /questions#/statement one's money.

import { allOf, byId, everyFrame, patch, setText } from "../basics/dom.js";
import { inWords, keyProblem } from "../basics/reasons.js";
import { Api, Refused } from "../connection/api.js";
import { NotTaken } from "../connection/delivery.js";
import { NodeList } from "../connection/nodes.js";
import { Credentials } from "../connection/signing.js";
import { Stream } from "../connection/stream.js";
import { ACCOUNT, recentAccounts, rememberAccount } from "../frame/accounts.js";
import { startKeyDialog } from "../frame/key_dialog.js";
import { takeLink } from "../frame/link.js";
import { startTheme } from "../frame/theme.js";
import { Statement } from "../statement/statement.js";
import { Board } from "./board.js";
import { Dealer } from "./dealer.js";
import { Sheet, Shown } from "./sheet.js";
import { Trend } from "./trend.js";
import { fundsOf, labelOf, listView, mineView, notice, rulesView, topicView } from "./views.js";
import { BLOCKED, RESULTS_AT_ONCE, Wallet } from "./wallet.js";

const MINE = "/mine";
const STATEMENT = "/statement";
/** The list is loaded this often while somebody uses the page. After IDLE_MS without that, it is loaded once in that time. */
const INTERVAL_MS = 5_000;
const IDLE_MS = 60_000;
/** The account's fees and status are read this often during a bet, and while it is blocked. */
const ACCOUNT_INTERVAL_MS = 2_000;
const KEY = { role: "trade", advice: "Scan the code on your card again, or paste its link here." };

const nodes = new NodeList(location.origin);
const credentials = new Credentials(sessionStorage, localStorage);
const linkedAccount = takeLink(credentials);
const api = new Api(nodes, credentials);
const stream = new Stream(nodes, credentials, api, (accounts) => {
  isAccountFixed = accounts.length === 1 && accounts[0] !== "*";
  if (accounts.length > 0 && !accounts.includes("*") && !accounts.includes(wallet.account)) useAccount(accounts[0]);
});
const render = everyFrame(draw);
const board = new Board(api, stream, changed);
const sheet = new Sheet(board, new Dealer(api, stream), () => wallet);
const trend = new Trend(api);
const statement = new Statement(api, { nameOf: (symbol) => (board.topic(symbol) === null ? symbol : `“${labelOf(board, symbol).filter(Boolean).join(" ")}”`) });
byId("statement").append(statement.node);

/** @type {Wallet} */
let wallet;
let isAccountFixed = false;
/** What the Sell buttons have shown, by symbol. @type {Map<string, Shown>} */
let sales = new Map();
/** The view and the wallet of the last complete load. @type {{name: string | null, wallet: Wallet | null}} */
let loaded = { name: null, wallet: null };
let [isLoading, isOutdated, problem] = [false, false, ""];
let [loadedAt, usedAt] = [0, Date.now()];

const isInUse = () => Date.now() - usedAt < IDLE_MS;
/** Unlike decodeURIComponent, this takes a damaged link. */
const viewName = () => new URLSearchParams(`name=${location.hash.replace(/^#(\/$)?/, "")}`).get("name") ?? "";

/** @param {string | null} name */
function useAccount(name) {
  const account = name !== null && ACCOUNT.test(name) ? name : (recentAccounts()[0] ?? "default");
  for (const feed of wallet?.feeds ?? []) stream.unsubscribe(feed);
  wallet = new Wallet(account, api, stream, board, changed);
  rememberAccount(account);
  statement.clear(account);
  byId("who").elements.account.value = account;
  changed(true);
}

function changed(needsLoad = false) {
  isOutdated ||= needsLoad;
  if (needsLoad) load();
  render();
}

/** One load runs at a time. Unless something is outdated, it makes one request. */
async function load() {
  if (isLoading || document.hidden || stream.state.value.phase !== "live") return;
  const [name, own, isWhole] = [viewName(), wallet, isOutdated || problem !== ""];
  [isLoading, isOutdated] = [true, false];
  try {
    if (own !== loaded.wallet) nodes.learn((await api.get("/v1/cluster")).document.nodes);
    const isNew = (await board.refresh(isInUse())) || own !== loaded.wallet || problem !== "";
    render();
    if (name === STATEMENT) statement.refresh(own.account);
    else if (name !== "" && name !== MINE && (isNew || name !== loaded.name)) await board.load(name);
    if (own.problem === null) await Promise.all([isNew && own.loadTerms(), (isNew || isWhole) && own.loadPast(name === MINE)]);
    [loaded, problem] = [{ name, wallet: own }, ""];
  } catch (error) {
    problem = error instanceof Refused ? inWords(error.code, error.message) : "The exchange does not answer. What you see may be out of date.";
  }
  loadedAt = Date.now();
  render();
  await api.pause(250);
  isLoading = false;
  if (isOutdated) load();
}

function draw() {
  const name = viewName();
  const topic = board.topic(name);
  const symbols = topic?.choices.map(({ symbol }) => symbol) ?? [];
  const held = wallet.positions.all.filter(({ symbol, quantity }) => /[1-9]/.test(quantity) && (name === MINE || symbols.includes(symbol))).map(({ symbol }) => symbol);
  board.follow([sheet.contract?.instrument.symbol ?? "", ...held, ...symbols]);
  sales = new Map(held.flatMap((symbol) => {
    const contract = board.contracts.get(symbol);
    const sale = contract && wallet.sale(contract);
    return sale?.offer.quantity ? [[symbol, (sales.get(symbol) ?? new Shown()).add(sale)]] : [];
  }));
  const { phase, staleSince, reason } = stream.state.value;
  let view = [notice(phase === "locked" ? KEY.advice : loaded.name === name ? "There is no such question." : "Loading …")];
  if (name === STATEMENT) view = [];
  else if (topic !== null) view = topicView(topic, board, wallet);
  else if (board.isLoaded && name === MINE) view = mineView(board, wallet);
  else if (board.isLoaded && name === "") view = listView(board, byId("search").value.trim());
  patch(byId("shown"), view);
  patch(byId("rules"), topic === null ? [] : rulesView(topic));
  byId("background").hidden = topic === null;
  byId("statement").hidden = name !== STATEMENT;
  setText(byId("statement-title"), `Statement of ${wallet.account}`);
  byId("search").hidden = name !== "";
  byId("who").hidden = name !== MINE || isAccountFixed;
  document.title = `${topic?.title ?? (name === MINE ? "My bets" : name === STATEMENT ? "Statement" : "Questions")} · raftbook`;
  for (const link of allOf("nav a")) link.ariaCurrent = link.getAttribute("href") === `#${name || "/"}` ? "page" : null;
  setText(byId("funds"), fundsOf(wallet));
  setText(byId("trouble"), phase === "locked" ? keyProblem(reason, credentials.key) : phase === "moving" || staleSince !== null ? "Connecting again. What you see may be out of date." : problem || troubleOfAccount());
  const [seenAs, latest] = [`raftbook.result.${wallet.account}`, String(wallet.results?.[0]?.log_index ?? "")];
  if (name === MINE && latest !== "") localStorage.setItem(seenAs, latest);
  byId("news").hidden = latest === "" || localStorage.getItem(seenAs) === latest;
  byId("trend-card").hidden = topic?.group !== undefined;
  trend.show(topic?.group === undefined ? topic : null);
  sheet.render();
}

function troubleOfAccount() {
  const { isBlocked, lostOrder } = wallet;
  if (isBlocked || lostOrder === null) return isBlocked ? BLOCKED : "";
  return `Your waiting order on “${labelOf(board, lostOrder.symbol).filter(Boolean).join(" ")}” has ended. ${inWords(lostOrder.reason)}`;
}

/** After a failure, the next call tries again. */
const loadAccount = () => wallet.loadAccount().then(render, () => {});

/** @param {V1.Order} order @returns {Promise<Parameters<Tell>>} */
async function cancel({ account, order_id }) {
  const answer = await stream.submit({ op: "cancel", account, order_id }).catch((/** @type {NotTaken} */ error) => error);
  if (answer instanceof NotTaken && answer.code !== "outcome_unknown") return ["bad", "Not canceled", inWords(answer.code, answer.message)];
  if (answer instanceof Error) return ["wait", "No confirmation", "If the order is still listed when the page is connected, cancel it again."];
  const { report } = answer;
  if (report.order?.status === "canceled") return ["good", "Order canceled", /[1-9]/.test(report.order.filled_quantity) ? "Somebody had taken a part of it. That part stays a bet." : "Its money is free again."];
  return ["bad", "Not canceled", report.order?.status === "filled" ? "Somebody has taken it, so it is a bet now." : inWords(report.reason, report.detail)];
}

byId("shown").addEventListener("click", ({ target }) => {
  const data = (target instanceof Element ? target.closest("button") : null)?.dataset ?? {};
  const order = wallet.own.orders.get(Number(data.cancel));
  const contract = board.contracts.get(data.bet ?? order?.symbol ?? "");
  if (contract && order) sheet.run(contract, () => cancel(order));
  else if (contract && data.side) sheet.open(contract, data.side, "part" in data);
  else if (data.sell) sheet.carryOut(sales.get(data.sell)?.seen);
  else if ("more" in data) wallet.resultsWanted += RESULTS_AT_ONCE;
  if (sheet.isEditing) loadAccount();
  changed("more" in data);
});
byId("search").addEventListener("input", render);
byId("who").addEventListener("submit", (event) => {
  event.preventDefault();
  useAccount(byId("who").elements.account.value);
});

/** How far each view was scrolled. @type {Map<string, number>} */
const scrolled = new Map();
history.scrollRestoration = "manual";
addEventListener("scroll", () => scrolled.set(viewName(), scrollY), { passive: true });
addEventListener("hashchange", () => {
  const top = viewName() === STATEMENT ? 0 : (scrolled.get(viewName()) ?? 0);
  wallet.lostOrder = null;
  statement.reset();
  draw();
  byId("shown").focus({ preventScroll: true });
  scrollTo(0, top);
  changed(true);
});
for (const kind of ["pointerdown", "keydown", "scroll", "visibilitychange"]) {
  document.addEventListener(kind, () => {
    usedAt = Date.now();
  });
}
setInterval(() => Date.now() - loadedAt >= (isInUse() ? INTERVAL_MS : IDLE_MS) && load(), 1_000);
api.every(ACCOUNT_INTERVAL_MS, () => (sheet.isEditing || wallet.isBlocked) && isInUse() && loadAccount());

const openKeyDialog = startKeyDialog(credentials, KEY, (account) => {
  isAccountFixed = false;
  stream.reconnect();
  useAccount(account ?? wallet.account);
});
useAccount(linkedAccount);
let before = stream.state.value;
stream.state.subscribe((state) => {
  if (state.phase === "locked") openKeyDialog(credentials.key === null ? "" : keyProblem(state.reason, credentials.key));
  if (state.phase !== before.phase || state.staleSince !== before.staleSince) changed(true);
  before = state;
});
startTheme(render);
stream.start();
