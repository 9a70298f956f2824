// What an account has, and what its orders cost. Amounts are BigInts in units of their asset.

import { known } from "../basics/checks.js";
import { formatUnits, grouped, unitsOf } from "../basics/format.js";

const FEE_DECIMALS = 4;
/** A fee of 100 percent. Fees are in ten-thousandths of a percent. */
const WHOLE_FEE = 1_000_000n;

/** A list of one account. Each message of its channel has all of it. @template Item */
class WholeList {
  /** @type {Item[]} */
  all = [];
  /** The log index of the last message; null before the first. @type {number | null} */
  position = null;
  /** Why the list cannot be shown, or null. @type {string | null} */
  problem = null;

  reset() {
    this.position = null;
  }

  /** @param {Item[]} all @param {number} sequence */
  take(all, sequence) {
    this.all = all;
    this.position = sequence;
    this.problem = null;
    return true;
  }
}

/** What one account has. @extends {WholeList<V1.Balance>} */
export class Balances extends WholeList {
  /** @param {FeedMessage & {balances: V1.Balance[]}} message */
  apply(message) {
    return this.take(message.balances, message.sequence);
  }

  /**
   * What is free of `asset`.
   * @param {Asset} asset
   */
  free(asset) {
    return this.#amount(asset, "free");
  }

  /**
   * What its orders hold of `asset`.
   * @param {Asset} asset
   */
  held(asset) {
    return this.#amount(asset, "held");
  }

  /** @param {Asset} asset @param {"free" | "held"} field */
  #amount({ name, decimals }, field) {
    const balance = this.all.find((each) => each.asset === name);
    return balance === undefined ? 0n : unitsOf(balance[field], decimals);
  }
}

/** What one account holds of contracts. @extends {WholeList<V1.Position>} */
export class Positions extends WholeList {
  /** @param {FeedMessage & {positions: V1.Position[]}} message */
  apply(message) {
    return this.take(message.positions, message.sequence);
  }

  /** @param {string} symbol */
  of(symbol) {
    return this.all.find((each) => each.symbol === symbol);
  }
}

/** What orders of one account cost in an instrument whose orders are backed by money. */
export class Costs {
  #notionalDecimals;
  #quantityDecimals;
  #lot;
  #width;
  #makerFee;

  /**
   * A contract has no `base`.
   * @param {Instrument} instrument @param {Asset | null} base @param {Asset} quote @param {V1.AccountFees} fees
   */
  constructor(instrument, base, quote, fees) {
    this.base = base;
    this.quote = quote;
    this.buyerPaysInBase = instrument.buyerPaysInBase;
    this.takerFee = unitsOf(fees.taker_fee, FEE_DECIMALS);
    // A negative fee is paid to the maker. No order needs money for it.
    this.#makerFee = fees.maker_fee.startsWith("-") ? 0n : unitsOf(fees.maker_fee, FEE_DECIMALS);
    this.#quantityDecimals = instrument.quantityDecimals;
    this.#notionalDecimals = instrument.priceDecimals + instrument.quantityDecimals;
    this.#lot = instrument.lot;
    this.#width = instrument.width;
  }

  /**
   * The highest fee that an order can pay: `isMarket` never waits in the book.
   * @param {boolean} isMarket
   */
  rate(isMarket) {
    return isMarket || this.takerFee > this.#makerFee ? this.takerFee : this.#makerFee;
  }

  /**
   * {cost, fee} of price × quantity, in the quote asset.
   * @param {bigint} notional @param {boolean} isMarket
   */
  of(notional, isMarket) {
    const cost = rescaled(notional, this.#notionalDecimals, this.quote.decimals);
    return { cost, fee: (cost * this.rate(isMarket)) / WHOLE_FEE };
  }

  /**
   * What a buyer pays for price × quantity, in the quote asset.
   * @param {bigint} notional @param {boolean} isMarket
   */
  paid(notional, isMarket) {
    const { cost, fee } = this.of(notional, isMarket);
    return this.buyerPaysInBase ? cost : cost + fee;
  }

  /**
   * In a contract: {stake, fee, payout} of `quantity`, in the quote asset. `notional` counts from the floor. The payout is what
   * the best result pays, and also what closing so much of a position brings back.
   * @param {Side} side @param {bigint} notional @param {bigint} quantity @param {boolean} isMarket
   */
  stakes(side, notional, quantity, isMarket) {
    const [buyer, seller] = [notional, this.#width * quantity - notional].map((each) => this.of(each, isMarket));
    return { stake: (side === "buy" ? buyer : seller).cost, fee: (buyer.cost < seller.cost ? buyer : seller).fee, payout: buyer.cost + seller.cost };
  }

  /**
   * The fee on a quantity, in the base asset.
   * @param {bigint} quantity @param {boolean} isMarket
   */
  feeInBase(quantity, isMarket) {
    return (rescaled(quantity, this.#quantityDecimals, known(this.base).decimals) * this.rate(isMarket)) / WHOLE_FEE;
  }

  /**
   * The largest quantity that `money` pays for at this price, with the fee.
   * @param {bigint} money @param {bigint} price @param {boolean} isMarket
   */
  buys(money, price, isMarket) {
    const lotCost = rescaled(price * this.#lot, this.#notionalDecimals, this.quote.decimals);
    const rate = this.buyerPaysInBase ? 0n : this.rate(isMarket);
    // The most that may be paid without the fee, so that money pays for the fee too.
    const most = (WHOLE_FEE * (money + 1n) - 1n) / (WHOLE_FEE + rate);
    return (most / lotCost) * this.#lot;
  }

  /**
   * The largest quantity that an account with so much of the base asset can sell.
   * @param {bigint} amount
   */
  sells(amount) {
    const quantity = rescaled(amount, known(this.base).decimals, this.#quantityDecimals);
    return quantity - (quantity % this.#lot);
  }
}

/** @param {bigint} units @param {number} from @param {number} to */
function rescaled(units, from, to) {
  return to >= from ? units * 10n ** BigInt(to - from) : units / 10n ** BigInt(from - to);
}

/**
 * What a settled position has brought, after any correction of the result. `payout` and `profit` are decimal texts.
 * @param {V1.PositionSettled} settled
 */
export function finalPayout({ quantity, price, corrected_price: result = price, amount, profit }) {
  const [ofQuantity, ofPrice, ofAsset] = [quantity, price, amount].map((text) => text.split(".")[1]?.length ?? 0);
  const change = rescaled(unitsOf(quantity, ofQuantity) * (unitsOf(result, ofPrice) - unitsOf(price, ofPrice)), ofQuantity + ofPrice, ofAsset);
  /** @param {string} text */
  const corrected = (text) => formatUnits(unitsOf(text, ofAsset) + change, ofAsset);
  return { result, isCorrected: result !== price, payout: corrected(amount), profit: corrected(profit) };
}

/**
 * An amount for people, without the zeros beyond two decimals: 1,500.25 USDT.
 * @param {bigint} units @param {Asset} asset
 */
export function showAmount(units, { name, decimals }) {
  return `${shorter(grouped(formatUnits(units, decimals)))} ${name}`;
}

/**
 * A decimal text without the zeros at its end, but for two decimals.
 * @param {string} text
 */
export function shorter(text) {
  return text.replace(/(\.\d\d\d*?)0+$/, "$1");
}
