// The sheet in which a person enters a bet, and learns what became of a bet, a sale or a cancel.

import { allOf, byId, setText } from "../basics/dom.js";
import { parseUnits } from "../basics/format.js";
import { inWords } from "../basics/reasons.js";
import { ignoreRepeats } from "../basics/repeats.js";
import { doubtOfPoint, fits, readNumber } from "../basics/typed_numbers.js";
import { showAmount } from "../trading/funds.js";
import { farPrice, leastPayoutOf, offerOf, proceedsOf, sizeOf } from "./odds.js";
import { chance, labelOf, money, stateOf } from "./views.js";
import { BLOCKED } from "./wallet.js";

/** @import { Board, Contract } from "./board.js" */
/** @import { Deal, Dealer, Done } from "./dealer.js" */
/** @import { Wallet } from "./wallet.js" */

/** A person needs this long to notice a change. A tap within this time was meant for what was there before. */
const NOTICE_MS = 600;
/** @type {Record<string, string>} */
const REASONS = {
  moved: "The odds have changed. Look at the new ones, and try again.",
  fee_raised: "The fee has gone up. Look at the new figures, and try again.",
  account_blocked: BLOCKED,
  bet_changed: "Your bet on this question has changed meanwhile. Look at it, and try again.",
  interrupted: "The connection broke, so the page stopped trying.",
  left: "You closed the ticket, so the page stopped trying.",
  not_sent: "The exchange could not be reached. Try again in a moment.",
  instrument_halted: "Betting is paused.",
  instrument_closed: "Betting is closed for now.",
  instrument_ended: "Betting has closed.",
  insufficient_funds: "You do not have enough money. Waiting orders and holds may have set some aside.",
  position_limit: "You have reached the most that one person may bet here. Waiting orders count too.",
};

/** The deals that a button has shown. */
export class Shown {
  /** @type {{deal: Deal, at: number}[]} */
  #all = [];

  /** @param {Deal} deal */
  add(deal) {
    this.#all = [...this.#recent(), { deal, at: performance.now() }];
    return this;
  }

  /** The deal that the person had time to read. */
  get seen() {
    return this.#recent().at(0)?.deal;
  }

  #recent() {
    return this.#all.slice(Math.max(0, this.#all.findLastIndex(({ at }) => performance.now() - at > NOTICE_MS)));
  }
}

export class Sheet {
  /** Its book must be followed. @type {Contract | null} */
  contract = null;
  #isBusy = false;
  #sellsPart = false;
  #openedAt = 0;
  #toldAt = Number.NEGATIVE_INFINITY;
  #shown = new Shown();
  #dialog = byId("sheet");
  #form = byId("bet");
  #board;
  #dealer;
  #wallet;

  /** @param {Board} board @param {Dealer} dealer @param {() => Wallet} wallet */
  constructor(board, dealer, wallet) {
    this.#board = board;
    this.#dealer = dealer;
    this.#wallet = wallet;
    this.#form.addEventListener("input", () => this.#edit());
    this.#form.addEventListener("submit", (event) => {
      event.preventDefault();
      this.carryOut(this.#shown.seen);
    });
    for (const button of allOf("[data-amount]")) {
      button.addEventListener("click", () => {
        this.#form.elements.amount.value = button.dataset.amount ?? "";
        this.#edit();
      });
    }
    byId("bet-again").addEventListener("click", () => this.#edit());
    this.#dialog.addEventListener("click", ({ target, detail }) => {
      const closes = target === this.#dialog ? performance.now() - this.#toldAt > NOTICE_MS : target instanceof Element && target.closest("[data-close]") !== null;
      if (closes && detail < 2) history.back();
    });
    this.#dialog.addEventListener("close", () => !this.#dialog.open && history.state === "sheet" && history.back());
    addEventListener("popstate", () => {
      this.#dialog.close();
      if (history.state === "sheet") history.back();
    });
    if (history.state === "sheet") history.back();
    ignoreRepeats("[data-sell], [data-cancel], #bet-send");
    addEventListener("beforeunload", (event) => this.#isBusy && event.preventDefault());
  }

  /**
   * While a bet is under way, this shows that one instead. With `sellsPart`, an empty amount sells nothing.
   * @param {Contract} contract @param {string} side
   */
  open(contract, side, sellsPart = false) {
    if (!this.#isBusy) {
      [this.#sellsPart, this.#openedAt] = [sellsPart, performance.now()];
      this.#name(contract);
      this.#form.reset();
      this.#form.elements.side.value = side;
      this.#edit();
    }
    this.#raise();
    this.#form.elements.amount.focus();
  }

  /** Whether the person is entering a bet or a sale. */
  get isEditing() {
    return this.#dialog.open && !this.#form.hidden;
  }

  /** @param {Contract} contract */
  #name(contract) {
    this.contract = contract;
    const [title, answer] = labelOf(this.#board, contract.instrument.symbol);
    setText(byId("sheet-title"), title);
    setText(byId("sheet-answer"), answer);
  }

  #raise() {
    this.#toldAt = performance.now();
    if (this.#dialog.open) return;
    history.pushState("sheet", "");
    this.#dialog.showModal();
  }

  #edit() {
    this.#form.hidden = false;
    byId("told").hidden = true;
    this.#shown = new Shown();
    this.render();
  }

  render() {
    if (this.contract === null || this.#form.hidden) return;
    const side = this.#form.elements.side.value === "buy" ? "buy" : "sell";
    const word = side === "buy" ? "Yes" : "No";
    const { deal, note, warning = "", waits = false } = this.#propose(this.contract, side, this.#wallet());
    this.#shown = deal === undefined ? new Shown() : this.#shown.add(deal);
    let [summary, action] = ["", this.#sellsPart ? "Sell a part" : waits ? "Leave an order" : `Bet on ${word}`];
    if (deal !== undefined) {
      const { offer, terms: { costs: { quote } } } = deal;
      const held = this.#wallet().held(this.contract.instrument);
      if (deal.kind === "sale") action = `Sell ${offer.quantity === sizeOf(held) ? "it" : "a part"} for ${showAmount(proceedsOf(offer), quote)}`;
      if (deal.kind === "sale") summary = `Sell ${offer.quantity === sizeOf(held) ? "all" : chance((offer.quantity * 100n) / sizeOf(held))} of your bet on ${held > 0n ? "Yes" : "No"}`;
      else summary = `Stake ${money(offer.cost, quote)}, get ${money(offer.payout, quote)} if ${word}`;
    }
    this.#form.dataset.side = side;
    byId("bet-sides").hidden = this.#sellsPart;
    byId("bet-waits").hidden = !waits;
    byId("bet-send").disabled = deal === undefined;
    for (const [name, text] of Object.entries({ summary, note, warning, word, send: action, asset: this.contract.instrument.quoteAsset ?? "" })) setText(byId(`bet-${name}`), text);
  }

  /** @param {Contract} contract @param {Side} side @param {Wallet} wallet @returns {{deal?: Deal, note: string, warning?: string, waits?: boolean}} */
  #propose(contract, side, wallet) {
    if (contract.status !== "trading") return { note: `${stateOf(contract)}.` };
    const terms = wallet.terms(contract, side);
    // The fees are read again before each bet.
    if (terms === null || contract.levels === null || wallet.askedAt < this.#openedAt) return { note: wallet.problem ?? "Loading …" };
    if (wallet.isBlocked) return { note: BLOCKED };
    const { instrument, costs: { quote } } = terms;
    const { amount, mistake } = this.#amount(quote);
    if (wallet.held(instrument) * (side === "buy" ? 1n : -1n) < 0n) {
      const note = `You have a bet on ${side === "buy" ? "No" : "Yes"}. Sell it before you change sides.`;
      const most = wallet.sale(contract)?.offer.quantity;
      if (!most) return { note: `${note} Nobody buys it right now.` };
      if (mistake !== undefined) return { note: mistake };
      if (amount === undefined && this.#sellsPart) return { note: "Enter the amount that you want for a part of your bet." };
      const sale = wallet.sale(contract, amount);
      if (!sale?.offer.quantity) return { note: "That is too little for a sale here." };
      const limit = sale.offer.quantity < most ? "The amount is rounded down." : most < sizeOf(wallet.held(instrument)) ? "Others buy no more right now." : "";
      if (this.#sellsPart) return { deal: sale, note: limit || "That is all of your bet." };
      return { deal: sale, note: [note, limit, amount === undefined && "To sell only a part, enter the amount that you want for it."].filter(Boolean).join(" ") };
    }
    if (this.#sellsPart) return { note: "You have no bet left to sell." };
    let levels = wallet.ofOthers(terms, contract.levels[side]);
    const all = offerOf(terms, levels, {});
    const waits = all.quantity === 0n;
    const [free, room] = [wallet.balances.free(quote), wallet.room(terms)];
    const have = free < 0n ? `You owe ${showAmount(-free, quote)}, so you cannot bet.` : `You have ${showAmount(free, quote)}.`;
    if (amount === undefined || free < 0n) return { waits, note: free < 0n ? have : (mistake ?? have) };
    if (amount > free) return { waits, note: `That is too much. ${have}` };
    if (room !== undefined && room < instrument.lot) return { waits, note: REASONS.position_limit };
    if (waits) {
      const percent = parseUnits(this.#form.elements.chance.value.replace("%", ""), 0) ?? 0n;
      const stake = ((percent * instrument.width) / 100n / instrument.tick) * instrument.tick;
      if (stake === 0n || percent > 99n) return { waits, note: "Enter a chance from 1 to 99." };
      levels = [[side === "buy" ? stake : instrument.width - stake, 2n ** 62n]];
    }
    const offer = offerOf(terms, levels, { money: amount, quantity: room, waits });
    if (offer.quantity === 0n) return { waits, note: "That is too little for a bet here." };
    const limit = offer.quantity === room ? "One person may not bet more here." : offer.quantity === all.quantity ? "Others offer no more right now." : "The stake is rounded down.";
    const notes = ["If you are wrong, you get nothing.", offer.fee > 0n && `The stake includes a fee of ${money(offer.fee, quote)}.`, offer.cost < amount && `${limit} You keep the other ${money(amount - offer.cost, quote)}.`];
    const note = notes.filter(Boolean).join(" ");
    if (waits) return { waits, note, deal: { kind: "order", contract, terms, offer } };
    const leastPayout = leastPayoutOf(offer, instrument);
    const promise = `If others are faster, you get at least ${money(leastPayout, quote)}, or keep all or part of your stake.`;
    return { note: `${promise} ${note}`, warning: this.#warning(terms, offer), deal: { kind: "bet", contract, terms, offer, leastPayout } };
  }

  /** The typed amount, or what is wrong with it. An empty field has neither. @param {Asset} quote @returns {{amount?: bigint, mistake?: string}} */
  #amount({ name, decimals }) {
    const typed = this.#form.elements.amount.value.trim();
    if (typed === "") return {};
    const { number, units, doubt: ofComma } = readNumber(typed);
    const doubt = ofComma ?? doubtOfPoint(number, decimals);
    if (doubt !== null) return { mistake: `Write ${doubt.join(" or ")}.` };
    const amount = units.every((unit) => fits(unit, name)) ? parseUnits(number ?? "", decimals) : null;
    return amount === null ? { mistake: `Enter an amount in ${name}, such as 10.` } : { amount };
  }

  /** @param {Deal["terms"]} terms @param {Deal["offer"]} offer */
  #warning({ instrument: { symbol }, side }, offer) {
    const ofYes = this.#board.topic(symbol)?.choices.find((each) => each.symbol === symbol)?.percent ?? null;
    if (ofYes === null) return "";
    const percent = side === "buy" ? ofYes : 100n - ofYes;
    const price = farPrice(offer, percent);
    if (price === null) return "";
    return `The chance of ${side === "buy" ? "Yes" : "No"} is ${chance(percent)}, but you pay as if it were ${price}%.${offer.steps.length > 1 ? " A smaller bet gets better odds." : ""}`;
  }

  /** @param {Deal | undefined} deal */
  async carryOut(deal) {
    if (deal === undefined) return;
    const isFromForm = this.#dialog.open;
    const inDoubt = () => this.#tell("wait", "We do not know yet", "The connection broke, and this may have gone through. Do not repeat it. The answer appears here as soon as the exchange is back.");
    await this.run(deal.contract, async () => {
      const left = new AbortController();
      this.#dialog.addEventListener("close", () => left.abort(), { once: true });
      const done = await this.#dealer.carryOut(deal, this.#wallet(), inDoubt, left.signal);
      byId("bet-again").hidden = !isFromForm || (deal.kind !== "sale" && (done.waits || done.quantity > 0n));
      return outcomeOf(deal, done);
    });
  }

  /** Does one thing at a time, and tells its outcome. @param {Contract} contract @param {() => Promise<Parameters<Tell>>} work */
  async run(contract, work) {
    if (this.#isBusy) return this.#raise();
    this.#isBusy = true;
    this.#shown = new Shown();
    this.#name(contract);
    byId("bet-again").hidden = true;
    this.#tell("wait", "One moment …", "");
    /** @type {Parameters<Tell>} */
    let told = ["wait", "The outcome is not known", "Look at My bets before you try again."];
    try {
      told = await work();
    } finally {
      this.#isBusy = false;
      this.#tell(...told);
    }
  }

  /** @param {NoticeKind} kind @param {string} title @param {string} text */
  #tell(kind, title, text) {
    this.#form.hidden = true;
    byId("told").hidden = false;
    byId("told").dataset.kind = kind;
    byId("told-done").disabled = this.#isBusy;
    setText(byId("told-title"), title);
    setText(byId("told-text"), text);
    this.#raise();
    byId("told").focus();
  }
}

/** @param {Deal} deal @param {Done} done @returns {Parameters<Tell>} */
function outcomeOf({ kind, offer, leastPayout = offer.payout, terms: { side, costs: { quote } } }, { quantity, cost, payout, isExact, waits, metOwn, reason = "moved", detail }) {
  const why = REASONS[reason] ?? inWords(reason, detail);
  const own = metOwn ? " Your waiting order on the other side was canceled." : "";
  const traded = kind === "sale"
    ? `You got ${isExact ? "" : "at least "}${showAmount(payout - cost, quote)}.`
    : `You staked ${isExact ? "" : "at most "}${showAmount(cost, quote)}, and get ${showAmount(payout, quote)} if ${side === "buy" ? "Yes" : "No"}.`;
  if (waits) return ["good", "Your order is waiting", `${quantity > 0n ? `${traded} The rest` : "It"} becomes a bet when somebody takes it. You can cancel it in My bets.${own}`];
  if (quantity === 0n) return ["bad", kind === "sale" ? "Nothing was sold" : "Nothing was bet", why + own];
  if (payout < leastPayout) return ["wait", kind === "sale" ? "Only a part was sold" : "Only a part was bet", `${traded} ${why}${own}`];
  return ["good", kind === "sale" ? "Sold" : "Bet placed", traded + own];
}
