// Carries out a bet or a sale, never for more than was shown, and finds out what became of it.

import { known } from "../basics/checks.js";
import { unitsOf } from "../basics/format.js";
import { Refused } from "../connection/api.js";
import { NotTaken } from "../connection/delivery.js";
import { Lookup } from "../connection/lookup.js";
import { offerOf, safeSteps, sum } from "./odds.js";

/** @import { Offer, Step, Terms } from "./odds.js" */
/** An `order` waits in the book. Only a bet has a `leastPayout`. @typedef {{kind: "bet" | "sale" | "order", contract: import("./board.js").Contract, terms: Terms, offer: Offer, leastPayout?: bigint}} Deal */
/**
 * Without `isExact`, a report was lost, and `cost` has the highest possible fee. `reason` is a code that says why something is missing.
 * @typedef {{quantity: bigint, cost: bigint, payout: bigint, isExact: boolean, waits: boolean, metOwn: boolean, reason?: string, detail?: string}} Done
 */

/** No try begins after this time. */
const TRYING_MS = 5_000;
const PAUSE_MS = 100;

/** @param {number} ms */
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Why a read before an order has failed. @param {unknown} error @returns {{reason: string, detail?: string}} */
const failureOf = (error) => (error instanceof Refused ? { reason: error.code, detail: error.message } : { reason: "not_sent" });

export class Dealer {
  #api;
  #stream;

  /** @param {Api} api @param {Stream} stream */
  constructor(api, stream) {
    this.#api = api;
    this.#stream = stream;
  }

  /**
   * Returns only when the outcome is certain. `inDoubt()` is called if that takes long. After `left` is aborted, it does not try again.
   * A try begins only when the outcome of all earlier orders is known, and uses only the rest of the stake.
   * @param {Deal} deal @param {import("./wallet.js").Wallet} wallet @param {() => void} inDoubt @param {AbortSignal} left @returns {Promise<Done>}
   */
  async carryOut({ kind, contract, terms: { side, instrument, costs }, offer, leastPayout = offer.payout }, wallet, inDoubt, left) {
    /** @type {Done} */
    const done = { quantity: 0n, cost: 0n, payout: 0n, isExact: true, waits: false, metOwn: false };
    // The fees may have changed, or another device may have sold the bet.
    const now = await Promise.all([this.#api.get(`/v1/positions?account=${encodeURIComponent(wallet.account)}&consistency=linearizable`), wallet.loadTerms()]).catch(failureOf);
    if ("reason" in now) return { ...done, ...now };
    const held = unitsOf(now[0].document.find(({ symbol }) => symbol === instrument.symbol)?.quantity ?? "0", instrument.quantityDecimals);
    const against = side === "buy" ? -held : held;
    if (kind === "sale" ? against < offer.quantity : against > 0n) return { ...done, reason: "bet_changed" };
    const waits = kind === "order";
    /** The rest of the deal, if the book has it within the least payout. */
    const plan = () => {
      const terms = wallet.terms(contract, side);
      if (terms === null) return null;
      const levels = waits ? offer.steps : wallet.ofOthers(terms, contract.liveLevels(side));
      const rest = offerOf(terms, levels, { quantity: offer.quantity - done.quantity, money: offer.cost - done.cost, waits });
      return levels.length > 0 && done.payout + rest.payout >= leastPayout ? { terms, ...rest } : null;
    };
    const present = wallet.terms(contract, side);
    if (present === null) return { ...done, reason: "instrument_ended" };
    if (present.costs.rate(!waits) > costs.rate(!waits)) return { ...done, reason: "fee_raised" };
    // Unlike performance.now(), this clock goes on while a phone sleeps.
    const startMs = Date.now();
    while (Math.abs(Date.now() - startMs) < TRYING_MS) {
      const rest = plan();
      if (rest !== null) {
        const goal = done.quantity + rest.quantity;
        const steps = kind === "bet" ? safeSteps(rest.terms, rest.steps, done, { cost: offer.cost, payout: leastPayout }) : rest.steps;
        await Promise.all(steps.map((step) => this.#enter(wallet.account, rest.terms, step, waits, done, inDoubt)));
        if (waits || done.quantity === goal || done.reason !== undefined) break;
      }
      await pause(PAUSE_MS);
      // Each try reads the fees again, since they are part of the stake.
      const failure = plan() === null ? undefined : await wallet.loadTerms().catch(failureOf);
      if (failure) return { ...done, ...failure };
      if (left.aborted) return { ...done, reason: "left" };
    }
    return done;
  }

  /**
   * Enters one order, and adds its outcome to `done`.
   * @param {string} account @param {Terms} terms @param {Step} step @param {boolean} waits @param {Done} done @param {() => void} inDoubt
   */
  async #enter(account, { instrument, costs, side }, [price, quantity], waits, done, inDoubt) {
    const id = `bet-${crypto.getRandomValues(new BigUint64Array(1))[0].toString(16)}`;
    const named = { account, client_order_id: id, symbol: instrument.symbol, side, price: instrument.price(price), quantity: instrument.quantity(quantity) };
    const sending = this.#stream.submit({ op: "new", ...named, time_in_force: waits ? "gtc" : "ioc", self_trade_prevention: "cancel_oldest" });
    const lookup = new Lookup(this.#api, instrument.symbol);
    /** @type {{order?: V1.Order | null, events?: ApiEvent[], reason?: string, detail?: string}} */
    const { order, events = [], reason, detail } = await sending.then(
      ({ report }) => (report.status === "rejected" ? { reason: report.reason, detail: report.detail } : { order: report.order, events: report.events }),
      (error) => {
        if (error instanceof NotTaken && error.code !== "outcome_unknown") return { reason: error.code, detail: error.message };
        inDoubt();
        done.reason ??= "interrupted";
        return lookup.newOrder(account, id).then((found) => (found === null ? { reason: "not_sent" } : { order: found }));
      },
    );
    if (reason !== undefined) {
      Object.assign(done, { reason, detail });
      return;
    }
    const { order_id: orderId, filled_quantity: filledText, notional, status } = known(order);
    const filled = unitsOf(filledText, instrument.quantityDecimals);
    const { stake, fee: mostFee, payout } = costs.stakes(side, unitsOf(notional, instrument.priceDecimals + instrument.quantityDecimals), filled, !waits);
    const trades = events.filter((event) => event.event === "trade").filter((trade) => trade.taker_order_id === orderId);
    const hasAll = sum(trades.map((trade) => unitsOf(trade.quantity, instrument.quantityDecimals))) === filled;
    done.quantity += filled;
    done.cost += stake + (hasAll ? sum(trades.map((trade) => unitsOf(trade.taker_fee ?? "0", costs.quote.decimals))) : mostFee);
    done.payout += payout;
    done.isExact &&= hasAll || mostFee === 0n;
    done.waits ||= status === "open";
    done.metOwn ||= events.some((event) => event.event === "order_canceled" && event.reason === "self_trade");
  }
}
