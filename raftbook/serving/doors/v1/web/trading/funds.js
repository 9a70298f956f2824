// What an account has, and what its orders cost. Amounts are BigInts in units of their asset.

import { formatUnits, grouped, parseUnits } from "../basics/format.js";

const FEE_DECIMALS = 4;
/** A fee of 100 percent. Fees are in ten-thousandths of a percent. */
const WHOLE_FEE = 1_000_000n;

/** A list of one account, from the channel of that `name`. Each message has all of it. */
class WholeList {
  /** Each as GET /v1/`name` has it. */
  all = [];
  /** The log index of the last message; null before the first. */
  position = null;
  /** Why the list cannot be shown, or null. */
  problem = null;

  reset() {
    this.position = null;
  }

  apply(message) {
    this.all = message[this.name];
    this.position = message.sequence;
    this.problem = null;
    return true;
  }
}

/** What one account has. */
export class Balances extends WholeList {
  name = "balances";

  /** What is free of `asset`, {name, decimals}. */
  free(asset) {
    return this.#amount(asset, "free");
  }

  /** What its orders hold of `asset`. */
  held(asset) {
    return this.#amount(asset, "held");
  }

  #amount({ name, decimals }, field) {
    const balance = this.all.find((each) => each.asset === name);
    return balance === undefined ? 0n : parseUnits(balance[field], decimals);
  }
}

/** What one account holds of contracts. */
export class Positions extends WholeList {
  name = "positions";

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

  /** `base` and `quote` are {name, decimals}; `fees` are {maker_fee, taker_fee}, texts in percent. */
  constructor(instrument, base, quote, fees) {
    this.base = base;
    this.quote = quote;
    this.buyerPaysInBase = instrument.buyerPaysInBase;
    this.takerFee = parseUnits(fees.taker_fee, FEE_DECIMALS);
    // A negative fee is paid to the maker. No order needs money for it.
    this.#makerFee = fees.maker_fee.startsWith("-") ? 0n : parseUnits(fees.maker_fee, FEE_DECIMALS);
    this.#quantityDecimals = instrument.quantityDecimals;
    this.#notionalDecimals = instrument.priceDecimals + instrument.quantityDecimals;
    this.#lot = instrument.lot;
    this.#width = instrument.width;
  }

  /** The highest fee that an order can pay: `isMarket` never waits in the book. */
  rate(isMarket) {
    return isMarket || this.takerFee > this.#makerFee ? this.takerFee : this.#makerFee;
  }

  /** {cost, fee} of price × quantity, in the quote asset. */
  of(notional, isMarket) {
    const cost = rescaled(notional, this.#notionalDecimals, this.quote.decimals);
    return { cost, fee: (cost * this.rate(isMarket)) / WHOLE_FEE };
  }

  /** What a buyer pays for price × quantity, in the quote asset. */
  paid(notional, isMarket) {
    const { cost, fee } = this.of(notional, isMarket);
    return this.buyerPaysInBase ? cost : cost + fee;
  }

  /**
   * In a contract: {stake, fee, payout} of `quantity`, in the quote asset. `notional` counts from the floor. The payout is what
   * the best result pays, and also what closing so much of a position brings back.
   */
  stakes(side, notional, quantity, isMarket) {
    const [buyer, seller] = [notional, this.#width * quantity - notional].map((each) => this.of(each, isMarket));
    return { stake: (side === "buy" ? buyer : seller).cost, fee: (buyer.cost < seller.cost ? buyer : seller).fee, payout: buyer.cost + seller.cost };
  }

  /** The fee on a quantity, in the base asset. */
  feeInBase(quantity, isMarket) {
    return (rescaled(quantity, this.#quantityDecimals, this.base.decimals) * this.rate(isMarket)) / WHOLE_FEE;
  }

  /** The largest quantity that `money` pays for at this price, with the fee. */
  buys(money, price, isMarket) {
    const lotCost = rescaled(price * this.#lot, this.#notionalDecimals, this.quote.decimals);
    const rate = this.buyerPaysInBase ? 0n : this.rate(isMarket);
    // The most that may be paid without the fee, so that money pays for the fee too.
    const most = (WHOLE_FEE * (money + 1n) - 1n) / (WHOLE_FEE + rate);
    return (most / lotCost) * this.#lot;
  }

  /** The largest quantity that an account with so much of the base asset can sell. */
  sells(amount) {
    const quantity = rescaled(amount, this.base.decimals, this.#quantityDecimals);
    return quantity - (quantity % this.#lot);
  }
}

function rescaled(units, from, to) {
  return to >= from ? units * 10n ** BigInt(to - from) : units / 10n ** BigInt(from - to);
}

/** An amount for people, without the zeros beyond two decimals: 1,500.25 USDT. */
export function showAmount(units, { name, decimals }) {
  return `${shorter(grouped(formatUnits(units, decimals)))} ${name}`;
}

/** A decimal text without the zeros at its end, but for two decimals. */
export function shorter(text) {
  return text.replace(/(\.\d\d\d*?)0+$/, "$1");
}
