// Puts the page together: the chosen market and account, the feeds, and the panels that show them.

import { showAbout } from "./frame/about.js";
import { ACCOUNT, recentAccounts, rememberAccount } from "./frame/accounts.js";
import { AnswerList } from "./market/answers.js";
import { Api, Refused } from "./connection/api.js";
import { BalancesView } from "./trading/balances_view.js";
import { LocalBook } from "./market/book.js";
import { CandleHistory } from "./charts/candle_history.js";
import { PriceChart } from "./charts/chart.js";
import { ClusterView } from "./frame/cluster.js";
import { Commands } from "./trading/commands.js";
import { isConfirmed } from "./frame/confirmation.js";
import { DepthChart } from "./charts/depth_chart.js";
import { clusterClock } from "./basics/cluster_clock.js";
import { known } from "./basics/checks.js";
import { allOf, byId, element, everyFrame, setText } from "./basics/dom.js";
import { formatUnits, grouped, unitsOf } from "./basics/format.js";
import { Balances, Costs, Positions } from "./trading/funds.js";
import { Instrument } from "./market/instrument.js";
import { showConfirmed } from "./frame/instance.js";
import { startKeyDialog } from "./frame/key_dialog.js";
import { Ladder } from "./market/ladder.js";
import { fieldsOfLink, takeLink } from "./frame/link.js";
import { MarketList } from "./market/markets.js";
import { NodeList, nameOf } from "./connection/nodes.js";
import { Ticket } from "./trading/order_entry.js";
import { asNo, describe } from "./trading/order_notes.js";
import { OwnOrders, partText } from "./trading/own_orders.js";
import { OwnOrdersView } from "./trading/own_orders_view.js";
import { PastView } from "./trading/past_view.js";
import { inWords, keyProblem } from "./basics/reasons.js";
import { ignoreRepeats } from "./basics/repeats.js";
import { saveReceipt } from "./trading/receipts.js";
import { startShortcuts } from "./frame/shortcuts.js";
import { Credentials } from "./connection/signing.js";
import { Statement } from "./statement/statement.js";
import { Steering } from "./frame/steering.js";
import { Stream } from "./connection/stream.js";
import { startTabs } from "./frame/tabs.js";
import { startTheme } from "./frame/theme.js";
import { clearToasts, toast } from "./basics/toasts.js";
import { auctionText, showConnection, TopBar } from "./frame/top_bar.js";
import { TradesView } from "./market/trades.js";
import { TradeTape } from "./market/trade_tape.js";
import { venueRules } from "./basics/venue_rules.js";

const BOOK_INTERVAL_MS = 100;
const INSTRUMENTS_INTERVAL_MS = 15_000;
/** Longer prices need wider columns. */
const USUAL_PRICE_LENGTH = 10;
/** No feed tells of an account's own fees. So they are read this often while the ticket shows a fee. */
const FEES_INTERVAL_MS = 2_000;
/** Nor does a feed tell of trigger prices, or of holds that will pay the account. */
const POLL_INTERVAL_MS = 2_000;

const nodes = new NodeList(location.origin);
const credentials = new Credentials(sessionStorage, localStorage);
/** The card that led here, until the page knows whether it is the right one for this venue. */
let card = fieldsOfLink(location.hash);
const linkedAccount = takeLink(credentials);
const api = new Api(nodes, credentials);
const stream = new Stream(nodes, credentials, api, useAccountsOfKey);

/** @type {Map<string, Instrument>} */
const instruments = new Map();
/** The decimals of each asset. @type {Map<string, number>} */
const assets = new Map();
/** What the account pays in each instrument that has fees. @type {Map<string, V1.AccountFees>} */
let fees = new Map();
/** The log index at which they were read. */
let feesReadAt = 0;
/** @type {Instrument | null} */
let instrument = null;
let account = "";
/** @type {LocalBook | null} */
let book = null;
/** @type {TradeTape | null} */
let tape = null;
/** @type {{instrument: Instrument, history: CandleHistory} | null} */
let day = null;
/** @type {OwnOrders | null} */
let own = null;
/** @type {Feed | null} */
let bookFeed = null;
/** @type {Feed | null} */
let tradesFeed = null;
/** @type {Feed | null} */
let ordersFeed = null;
let balances = new Balances();
/** @type {Feed | null} */
let balancesFeed = null;
let positions = new Positions();
/** @type {Feed | null} */
let positionsFeed = null;

const topBar = new TopBar();
const marketList = new MarketList(api, instruments, showInstrument);
const answerList = new AnswerList(api, (symbol) => showSymbol(symbol).catch(showProblem));
const chart = new PriceChart(api);
const depthChart = new DepthChart();
const tradesView = new TradesView();
const ladder = new Ladder((picked) => {
  ticket.take(picked);
  startedTabs.show("trade");
});
/** @type {Ticket} */
const ticket = new Ticket((command, exits) => commands.enter(command, exits));
/** @param {string} symbol */
const instrumentOf = (symbol) => instruments.get(symbol);
/** @type {Commands} */
const commands = new Commands(api, stream, () => account, instrumentOf, (kind, title, text) => ticket.report(kind, title, text));
const ordersView = new OwnOrdersView(
  {
    cancel: (order) => commands.cancel(order),
    replace: (order, change) => commands.replace(order, change, instruments.get(order.symbol)),
    cancelAll: confirmCancelAll,
    tabChanged: () => pastView.load(),
  },
  instrumentOf,
);
const pastView = new PastView(api, instrumentOf, (fill) => saveReceipt(api, nodes, account, fill.trade_id));
const balancesView = new BalancesView(api, instruments, assets);
const statement = new Statement(api);
const steering = new Steering(api);
const startedTabs = startTabs();

// --- Instruments -------------------------------------------------------------------------------------------------------

/** The log index at which the instruments, assets and fees were read. Null after a request has failed. @type {number | null} */
let instrumentsReadAt = null;

/** Whether the venue has only questions. Some of them may ask for a number. */
async function isForQuestions() {
  const live = (await api.get("/v1/instruments")).document.map((each) => new Instrument(each));
  if (!live.every(({ isContract }) => isContract)) return false;
  if (live.some(({ isQuestion }) => isQuestion)) return true;
  const all = (await api.getSome("/v1/instruments", { ended: 10 })).document.map((each) => new Instrument(each));
  // Before the first market, the assets decide: a single one can back only contracts. Otherwise it is unknown, or null.
  if (all.length === 0) return (await api.get("/v1/assets")).document.length === 1 ? true : null;
  return all.every(({ isContract }) => isContract) && all.some(({ isQuestion }) => isQuestion);
}

/** In a venue for questions, a card leads to their page. */
async function followCard() {
  const leadsAway = await isForQuestions();
  if (card === null || leadsAway === null) return;
  if (leadsAway) {
    location.replace(`/questions#${card}`);
    await new Promise(() => {}); // Showing a market would change the address again.
  }
  card = null;
}

async function loadInstruments() {
  if (card !== null) await followCard();
  const { document, logIndex } = await api.get("/v1/instruments");
  instrumentsReadAt = logIndex;
  const asked = decodeURIComponent(location.hash.slice(1));
  if ((instrument === null || instrument.isQuestion) && asked !== "" && !document.some(({ symbol }) => symbol === asked)) {
    // A link may lead to a market that has ended. Only its listing says whether a question was refunded.
    document.push(...(await api.instrumentsNamed(asked)));
  }
  for (const each of document) {
    if (!instruments.has(each.symbol)) instruments.set(each.symbol, new Instrument(each));
    instruments.get(each.symbol)?.update(each);
  }
  if (instruments.size === 0) {
    marketList.show(null);
    showBanner("setup", "There are no markets yet. The administrator adds one with: raftbook instrument add ACME,price_decimals=2,tick_size=0.01");
  } else if (instrument === null) {
    showBanner("setup", null);
    const all = [...instruments.values()];
    showInstrument(instruments.get(asked) ?? all.find(({ status }) => status !== "ended") ?? all[0]);
  }
  followPositions();
  aboutChanged();
  if (document.some((each) => each.quote_asset !== undefined)) await loadAssets();
}

/** The assets, and what the account pays. */
async function loadAssets() {
  const [{ document: listed }] = await Promise.all([api.get("/v1/assets"), loadFees()]);
  for (const { asset, decimals } of listed) assets.set(asset, decimals);
  byId("tab-balances").hidden = byId("open-statement").hidden = false;
  showFunds();
}

/** @returns {Promise<void>} */
async function loadFees() {
  const asked = account;
  const { document, logIndex } = await api.getSome(`/v1/accounts/${encodeURIComponent(asked)}`, { ended: 0 }).catch(withoutFees);
  if (asked !== account) return loadFees();
  if (logIndex < feesReadAt) return; // A later answer came first.
  [fees, feesReadAt] = [new Map(document.fees.map((each) => [each.symbol, each])), logIndex];
  showFunds();
}

/**
 * A key that is not for the account may still show the market.
 * @param {unknown} error
 */
function withoutFees(error) {
  if (!(error instanceof Refused) || error.code !== "forbidden") throw error;
  return { document: { fees: [] }, logIndex: feesReadAt };
}

function showFunds() {
  if (instrument === null) return;
  balancesView.showValuesFor(instrument);
  const [base, quote] = [instrument.baseAsset, instrument.quoteAsset].map(assetOf);
  const hasAssets = quote !== null && (base !== null || instrument.isContract);
  const own = fees.get(instrument.symbol);
  ticket.showFunds(balances, positions, own === undefined || !hasAssets ? null : new Costs(instrument, base, quote, own));
}

/**
 * Null if the page does not know the asset yet.
 * @param {string | null} name
 */
function assetOf(name) {
  const decimals = assets.get(name ?? "");
  return name === null || decimals === undefined ? null : { name, decimals };
}

async function keepInstruments() {
  for (;;) {
    try {
      await loadInstruments();
    } catch (error) {
      showProblem(error);
    }
    const pause = instruments.size === 0 ? 1_000 : INSTRUMENTS_INTERVAL_MS;
    await api.untilOutdated(pause, () => instrumentsReadAt);
  }
}

/** @param {Instrument} chosen */
function showInstrument(chosen) {
  if (chosen !== instrument) commands.clearNote();
  instrument = chosen;
  marketList.show(chosen);
  showAssetNames(chosen);
  history.replaceState(null, "", `#${encodeURIComponent(chosen.symbol)}`);
  if (bookFeed !== null) stream.unsubscribe(bookFeed);
  if (tradesFeed !== null) stream.unsubscribe(tradesFeed);
  book = new LocalBook(chosen);
  followBook(chosen, book);
  followTrades(chosen);
  topBar.showStatus(chosen.status);
  showFunds();
  ticket.show(chosen, book);
  steering.show(chosen, book);
  ordersView.showMarket(chosen.symbol);
  aboutChanged();
  ordersChanged();
}

/**
 * Also one that is settled, which the usual list lacks.
 * @param {string} symbol
 */
async function showSymbol(symbol) {
  if (!instruments.has(symbol)) {
    const [found] = await api.instrumentsNamed(symbol);
    instruments.set(symbol, new Instrument(known(found)));
  }
  showInstrument(known(instruments.get(symbol)));
}

/** Shows the market that the address names. If it cannot, the address goes back to the market that the ticket trades. */
async function followAddress() {
  const { hash } = location;
  try {
    const symbol = decodeURIComponent(hash.slice(1));
    const [found] = symbol === "" || instruments.has(symbol) ? [] : await api.instrumentsNamed(symbol);
    if (found !== undefined && !instruments.has(symbol)) instruments.set(symbol, new Instrument(found));
    if (location.hash !== hash) return;
    if (symbol !== "") showInstrument(known(instruments.get(symbol)));
  } catch {
    toast("bad", `Cannot open the market ${hash.slice(1)}`, "Check the link, or choose a market from the list.");
  }
  if (instrument !== null && location.hash === hash) history.replaceState(null, "", `#${encodeURIComponent(instrument.symbol)}`);
}

function aboutChanged() {
  if (instrument === null || book === null) return;
  showAbout(instrument, book, positions);
  answerList.show(instrument, positions);
}

/** Counts down to the next step of the schedule, and then asks for the one after it. */
function countDown() {
  aboutChanged();
  if (instrument === null || instrument.nextStep === null || instrument.nextStep.time / 1e6 > clusterClock.now()) return;
  instrument.nextStep = null;
  loadInstruments().catch(showProblem);
}

/**
 * Labels name their unit: Price (USDT).
 * @param {Instrument} instrument
 */
function showAssetNames({ baseAsset, quoteAsset }) {
  for (const label of allOf("[data-unit]")) {
    const asset = label.dataset.unit === "base" ? baseAsset : quoteAsset;
    setText(label, asset === null ? "" : ` (${asset})`);
  }
}

/** @param {Instrument} instrument @param {LocalBook} book */
function followBook(instrument, book) {
  ladder.show(book, instrument);
  depthChart.show(book, instrument);
  const { symbol } = instrument;
  /** @param {BookMessage} message */
  const changed = (message) => {
    if (message.instrument !== undefined && message.type === "update") loadInstruments().catch(showProblem); // Its fees or limits.
    bookChanged();
  };
  bookFeed = stream.subscribe({ channel: "book", symbol, interval_ms: BOOK_INTERVAL_MS }, book, changed, tellFailure("Order book"));
}

const showQuote = everyFrame(() => {
  if (instrument === null || book === null || tape === null) return;
  topBar.setDay(instrument, day?.instrument === instrument ? day.history.last : null);
  topBar.showTrade(book.lastPrice, tape.direction);
  ladder.showDirection(tape.direction);
});

function bookChanged() {
  if (instrument === null || book === null) return;
  showQuote();
  ladder.render();
  depthChart.render();
  const price = book.asks.best ?? book.bids.best ?? book.lastPrice;
  document.body.toggleAttribute("data-long-prices", price !== null && instrument.showPrice(price).length > USUAL_PRICE_LENGTH);
  if (book.status !== null && book.status !== instrument.status) {
    instrument.status = book.status;
    topBar.showStatus(book.status);
    loadInstruments().catch(showProblem); // The next step may be another one.
  }
  ticket.renderMarket();
  aboutChanged();
  showBanner("auction", auctionText(instrument, book));
}

/** @param {Instrument} followed */
function followTrades(followed) {
  /** @type {number | null} */
  let previous = null;
  day = null;
  const candlesShown = chart.show(followed);
  const dayShown = loadDay(followed);
  tape = new TradeTape(followed, (trade) => {
    chart.add(trade);
    dayShown.then(() => day?.instrument === followed && day.history.add(trade));
  });
  tradesView.show(tape, followed);
  chart.showTrades(tape);
  showQuote();
  candlesShown.then(showQuote);
  dayShown.then(showQuote);
  tradesFeed = stream.subscribe(
    { channel: "trades", symbol: followed.symbol },
    tape,
    (message) => {
      // A second snapshot means that trades may be missing before it, or that one was busted. So the candles are loaded again.
      if (message.type === "snapshot" && previous !== null && message.sequence !== previous) {
        chart.show(followed);
        loadDay(followed).then(showQuote);
      }
      previous = message.sequence;
      tradesView.render();
      chart.showTrades(known(tape));
      showQuote();
    },
    tellFailure("Trades"),
  );
}

/**
 * Loads the candle of the day, which the trades then continue.
 * @param {Instrument} followed
 */
async function loadDay(followed) {
  try {
    const answer = await api.getInTheEnd(`/v1/candles/${encodeURIComponent(followed.symbol)}?interval=1d&limit=1`, () => instrument === followed);
    if (answer !== null) day = { instrument: followed, history: new CandleHistory(followed, "1d", answer.document.candles, answer.logIndex) };
  } catch (error) {
    showProblem(error);
  }
}

// --- Own orders --------------------------------------------------------------------------------------------------------

/** @param {string} chosen */
function showAccount(chosen) {
  const isValid = ACCOUNT.test(chosen);
  byId("account").value = chosen;
  byId("account").ariaInvalid = String(!isValid);
  ticket.setHasAccount(isValid);
  if (!isValid) toast("bad", "Not an account name", "Use up to 36 letters, digits and . _ : - without spaces.");
  if (!isValid || chosen === account) return;
  if (account !== "") clearToasts();
  commands.clearNote();
  account = chosen;
  rememberAccount(chosen);
  offerAccounts(recentAccounts());
  if (ordersFeed !== null) stream.unsubscribe(ordersFeed);
  own = new OwnOrders(chosen, { addDecimals, onFill: tellFill, onEnd: tellEnd });
  ordersView.show(own);
  pastView.show(chosen, own);
  const shown = own;
  /** @param {FeedMessage} message */
  const changed = (message) => {
    const update = /** @type {OrdersMessage} */ (message);
    if (update.type === "update" && update.adjustments?.length) tellAdjustment(update.adjustments[0]);
    pastView.changed(update);
    ordersChanged();
  };
  ordersFeed = stream.subscribe({ channel: "orders", account: chosen }, shown, changed, (code, detail) => {
    shown.problem = inWords(code, detail);
    pastView.refuse(shown.problem);
    ordersChanged();
  });
  ordersChanged();
  followBalances(chosen);
  if (assets.size > 0) loadAssets().catch(showProblem);
}

/** The log index at which the trigger prices were read. */
let triggersReadAt = 0;

async function loadTriggerPrices() {
  const shown = own;
  if (shown === null || ![...shown.orders.values()].some((order) => order.status === "untriggered" && order.trailing_since !== undefined)) return;
  if (api.logIndex === triggersReadAt && shown.triggerPrices.size > 0) return;
  const answer = await api.get(`/v1/orders?status=untriggered&account=${encodeURIComponent(account)}&at_least=${shown.position ?? 0}`).catch(() => null);
  // An old price would be untrue, so a failure shows none.
  shown.triggerPrices = new Map(answer?.document.map((order) => [order.order_id, order.trigger_price]));
  triggersReadAt = answer?.logIndex ?? 0;
  ordersView.render();
}

function loadStatement() {
  setText(byId("statement-title"), `Statement of ${account}`);
  return statement.refresh(account);
}

/** @param {ApiEvent} event The first that an entry has for the account. */
function tellAdjustment(event) {
  if (event.event === "fill_corrected") toast("wait", `Your trade in ${event.symbol} was busted (taken back)`, event.explanation, { stays: true, many: ["trades were busted (taken back)", "See Fills."] });
  else if (event.event === "money_moved") toast("wait", event.cause === "dividend" ? `Dividend on ${event.dividend_asset}` : event.cause === "payment" ? "Payment" : `${event.cause === "refund" ? "Refund" : "Correction"} in ${event.symbol}`, event.explanation ?? `${grouped(event.amount)} ${event.asset}`);
}

/** @param {string} chosen */
function followBalances(chosen) {
  if (balancesFeed !== null) stream.unsubscribe(balancesFeed);
  balances = new Balances();
  if (positionsFeed !== null) stream.unsubscribe(positionsFeed);
  positionsFeed = null;
  positions = new Positions();
  followPositions();
  balancesView.show(chosen, balances, positions);
  [fees, feesReadAt] = [new Map(), 0];
  showFunds();
  const shown = balances;
  const changed = () => {
    balancesView.render();
    ticket.renderMarket();
  };
  const subscription = { channel: "balances", account: chosen, interval_ms: BOOK_INTERVAL_MS };
  balancesFeed = stream.subscribe(subscription, shown, changed, (code, detail) => {
    shown.problem = inWords(code, detail);
    changed();
  });
}

/** Begins when there is a contract. */
function followPositions() {
  if (positionsFeed !== null || ![...instruments.values()].some(({ isContract }) => isContract)) return;
  const shown = positions;
  /** @type {V1.Position[] | null} */
  let before = null;
  const changed = () => {
    if (shown.position !== null && (before?.some(({ symbol }) => shown.of(symbol) === undefined) ?? true)) pastView.paid(shown.position);
    before = shown.all;
    aboutChanged();
    balancesView.render();
    ticket.renderMarket();
  };
  positionsFeed = stream.subscribe({ channel: "positions", account, interval_ms: BOOK_INTERVAL_MS }, shown, changed, (code, detail) => {
    shown.problem = inWords(code, detail);
    changed();
  });
}

/**
 * A key is for certain accounts, `*` for all. Shows the first of them if the present one is not among them.
 * @param {string[]} accounts
 */
function useAccountsOfKey(accounts) {
  if (accounts.includes("*") || accounts.length === 0) return;
  offerAccounts(accounts);
  if (!accounts.includes(account)) showAccount(accounts[0]);
}

function ordersChanged() {
  ordersView.render();
  if (own === null || instrument === null) return;
  commands.ordersChanged(own);
  /** @type {Record<Side, Map<bigint, bigint>>} */
  const quantities = { buy: new Map(), sell: new Map() };
  for (const order of own.restingIn(instrument.symbol)) {
    const price = instrument.priceOf(known(order.price));
    const leaves = unitsOf(order.leaves_quantity, instrument.quantityDecimals);
    const side = quantities[order.side];
    side.set(price, (side.get(price) ?? 0n) + leaves);
  }
  ladder.showOwn(quantities);
}

/** @param {string} symbol @param {string} one @param {string} other @param {bigint} sign */
function addDecimals(symbol, one, other, sign) {
  const decimals = instruments.get(symbol)?.quantityDecimals ?? (one.split(".")[1] ?? "").length;
  return formatUnits(unitsOf(one, decimals) + sign * unitsOf(other, decimals), decimals);
}

/** @param {Fill} fill */
function tellFill(fill) {
  if (fill.atEntry) return;
  const verb = fill.side === "buy" ? "Bought" : "Sold";
  const traded = instruments.get(fill.symbol);
  const price = grouped(fill.price);
  toast("good", `${verb} ${grouped(fill.quantity)} ${traded?.goods ?? fill.symbol}`, `at ${traded?.withQuote(price) ?? price}${asNo(fill.side, fill.price, traded)}`);
}

/** @param {OrderEvent} order */
function tellEnd(order) {
  const reason = "reason" in order ? order.reason : undefined;
  const isStop = order.order_type === "stop" || order.order_type === "stop_limit";
  if (reason === "requested" || reason === "replaced_to_zero" || reason === "mass_cancel" || (!isStop && (reason === "ioc" || reason === "fok"))) return;
  const verb = order.status === "expired" ? "Expired" : "Canceled";
  // The user counts on a stop, and may be away. Its pair's fill is the one expected end.
  const stays = isStop && reason !== "oco";
  const many = [`${isStop ? "stops" : "orders"} ${order.status === "expired" ? "have expired" : "were canceled"}`, `${order.status === "expired" ? "" : `${inWords(reason)} `}See Past orders.`];
  toast(stays ? "bad" : "wait", `${verb}: ${describe(order, instruments.get(order.symbol))}`, `${inWords(reason)}${partText(order)}`, { stays, many });
}

async function confirmCancelAll() {
  const [count, symbol] = [ordersView.listed.length, ordersView.onlyMarket];
  if (count === 0) return;
  const text = `This cancels ${count === 1 ? "one order" : `${count} orders`} of account ${account}, in ${symbol ?? "all markets"}.`;
  if (await isConfirmed({ title: "Cancel all open orders?", text, yes: "Cancel all", no: "Keep them" })) commands.cancelAll(symbol);
}

/** @param {string[]} names */
function offerAccounts(names) {
  byId("accounts").replaceChildren(...names.map((each) => element("option", { value: each })));
}

// --- Banner and connection ---------------------------------------------------------------------------------------------

/** @type {Record<"connection" | "setup" | "auction", string | null>} */
const banners = { connection: null, setup: null, auction: null };

/**
 * Shows the first banner that has a text.
 * @param {keyof typeof banners} kind @param {string | null} text
 */
function showBanner(kind, text) {
  banners[kind] = text;
  const [shown] = Object.entries(banners).filter(([, each]) => each !== null);
  const banner = byId("banner");
  banner.hidden = shown === undefined;
  if (shown === undefined) return;
  banner.dataset.kind = shown[0];
  setText(banner, shown[1] ?? "");
}

/** @type {{node: ClusterNode | null, reason: string | null, at: number} | null} */
let away = null;

stream.state.subscribe((state) => {
  showBanner("connection", showConnection(state, nodes, stream.underWay, credentials.key));
  if (state.phase === "moving" && away === null) {
    away = { node: state.previous, reason: state.reason, at: state.lostAt ?? performance.now() };
  } else if (state.phase === "live" && state.latencyMs !== null && state.staleSince === null && away !== null) {
    const seconds = ((performance.now() - away.at) / 1_000).toFixed(1);
    const where = away.node === state.node ? `Back at ${nameOf(known(state.node))}` : `Moved to ${nameOf(known(state.node))}`;
    toast("plain", where, away.reason === null ? "" : `${away.node?.isInstance ? "It" : nameOf(known(away.node))} ${away.reason}. The page was offline for ${seconds} s and missed nothing.`);
    away = null;
  } else if (state.phase === "locked") {
    openKeyDialog(keyProblem(state.reason, credentials.key));
  }
});

/** @param {string} feed @returns {Feed["failed"]} */
function tellFailure(feed) {
  return (code, detail) => toast("bad", `${feed} not available`, inWords(code, detail));
}

/** @param {unknown} error */
function showProblem(error) {
  instrumentsReadAt = null;
  if (!(error instanceof Refused) || (error.status !== 401 && error.status !== 403)) return;
  // A late refusal of an earlier key says nothing about this one.
  if (error.key === credentials.key) openKeyDialog(keyProblem(error.code, error.key));
}

const KEY = { role: "trade", advice: "If this exchange requires a key, paste it here. The secret of a key that can trade never leaves your browser." };
const openKeyDialog = startKeyDialog(credentials, KEY, (linked) => {
  card = null;
  stream.reconnect();
  if (linked !== null) showAccount(linked);
  loadInstruments().catch(showProblem);
  if (instrument !== null) chart.show(instrument);
  ticket.setReadOnly(credentials.key?.role === "read");
});
ticket.setReadOnly(credentials.key?.role === "read");

const toggleTheme = startTheme(() => {
  chart.recolour();
  depthChart.recolour();
});

byId("account").addEventListener("change", () => showAccount(byId("account").value.trim()));
byId("account").addEventListener("keydown", (event) => event.key === "Enter" && byId("account").blur());
byId("connection").addEventListener("click", () => {
  if (document.body.hasAttribute("data-single-node")) return;
  startedTabs.show("cluster");
  byId("cluster-title").scrollIntoView({ block: "nearest" });
});
// A link to a market that is opened in this tab changes only the fragment.
addEventListener("hashchange", () => fieldsOfLink(location.hash) === null && followAddress());
byId("statement-dialog").append(statement.node);
byId("open-statement").addEventListener("click", () => {
  statement.reset();
  loadStatement();
  byId("statement-dialog").showModal();
});
byId("open-help").addEventListener("click", () => byId("help-dialog").showModal());

ignoreRepeats("#submit, #ticket :is(input, select), #order-rows :is(button, input), #confirm-dialog button");
startShortcuts({
  buy: () => toTicket("buy"),
  sell: () => toTicket("sell"),
  price: () => ticket.focusFirst(),
  quantity: () => ticket.focus("quantity"),
  ladder: () => ladder.focus(),
  cancelAll: confirmCancelAll,
  instrument: () => marketList.open(),
  account: () => byId("account").select(),
  key: () => openKeyDialog(),
  theme: toggleTheme,
  help: () => byId("help-dialog").showModal(),
});

/** @param {Side} side */
function toTicket(side) {
  startedTabs.show("trade");
  ticket.side(side);
  ticket.focusFirst();
}

const clusterView = new ClusterView(api, nodes, stream, (cluster, error) => {
  showConfirmed(api, cluster);
  venueRules.level = cluster?.feature_level ?? venueRules.level;
  if (cluster === null) showProblem(error);
  else showSingleNode(cluster.nodes.length === 1 && cluster.is_instance !== true);
});

/**
 * One node has nothing to compare. A badge takes the place of the cluster's panel.
 * @param {boolean} isSingle
 */
function showSingleNode(isSingle) {
  document.body.toggleAttribute("data-single-node", isSingle);
  byId("single-node").hidden = !isSingle;
  if (isSingle && document.body.dataset.tab === "cluster") startedTabs.show("chart");
}

showAccount(linkedAccount !== null && ACCOUNT.test(linkedAccount) ? linkedAccount : (recentAccounts()[0] ?? "default"));
stream.start();
clusterView.start();
keepInstruments();
api.every(FEES_INTERVAL_MS, () => ticket.showsFee && api.logIndex !== feesReadAt && loadFees().catch(showProblem));
api.every(POLL_INTERVAL_MS, loadTriggerPrices);
api.every(POLL_INTERVAL_MS, () => byId("statement-dialog").open && loadStatement());
setInterval(countDown, 1_000);
