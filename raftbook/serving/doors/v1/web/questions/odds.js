// The arithmetic of bets: chances, and what an amount buys. All numbers are BigInts, and prices are those of Yes.

/** A price and a quantity. @typedef {[bigint, bigint]} Step */
/** `cost` includes `fee`. A sale brings `payout` less `cost`. @typedef {{steps: Step[], quantity: bigint, cost: bigint, fee: bigint, payout: bigint}} Offer */
/** @typedef {{instrument: Instrument, costs: Costs, side: Side}} Terms */
/** @typedef {Record<"bid" | "ask" | "last", bigint | null>} Quote */

/** A bet is one order for each price. With more prices, it is smaller than was asked. */
const MOST_STEPS = 50;

/** @param {bigint} one @param {bigint} other */
export const least = (one, other) => (one < other ? one : other);
/** @param {bigint} units */
export const sizeOf = (units) => (units < 0n ? -units : units);
/** @param {bigint[]} all */
export const sum = (all) => all.reduce((total, each) => total + each, 0n);

/**
 * The market's estimate, in millionths of `width`: the middle of close quotes, or else the last price within the quotes.
 * @param {Quote} quote @param {bigint} width
 */
export function estimateOf({ bid, ask, last }, width) {
  if (bid !== null && ask !== null && (last === null || (ask - bid) * 10n <= width)) return ((bid + ask) * 500_000n) / width;
  const price = last === null ? (bid ?? ask) : bid !== null && last < bid ? bid : least(last, ask ?? last);
  return price === null ? null : (price * 1_000_000n) / width;
}

/**
 * Whole percentages. Those of several answers add up to 100, unless an answer without an estimate can have the rest.
 * @param {(bigint | null)[]} estimates
 */
export function percentages(estimates) {
  const total = sum(estimates.map((each) => each ?? 0n));
  const isWhole = estimates.length > 1 && total > (estimates.includes(null) ? 1_000_000n : 0n);
  if (!isWhole) return estimates.map((each) => (each === null ? null : (each + 5_000n) / 10_000n));
  const shares = estimates.map((each) => ({ percent: ((each ?? 0n) * 100n) / total, rest: ((each ?? 0n) * 100n) % total }));
  const missing = Number(100n - sum(shares.map(({ percent }) => percent)));
  for (const share of shares.toSorted((one, other) => Number(other.rest - one.rest)).slice(0, missing)) share.percent += 1n;
  return shares.map(({ percent }, place) => (estimates[place] === null ? null : percent));
}

/**
 * The most that `levels` offer within both bounds. Each step becomes an order, so no change of the book can raise the cost.
 * With `waits`, the order may also pay a maker's fee.
 * @param {Terms} terms @param {Step[]} levels @param {{money?: bigint, quantity?: bigint, waits?: boolean}} bounds
 */
export function offerOf({ instrument, costs, side }, levels, { money, quantity: most, waits = false }) {
  const { lot, minQuantity, minNotional, maxQuantity, maxNotional } = instrument;
  /** @type {Offer} */
  const offer = { steps: [], quantity: 0n, cost: 0n, fee: 0n, payout: 0n };
  /** What is left at better prices, since it was too little or too much for one order. */
  let available = 0n;
  for (const [price, shown] of levels.slice(0, MOST_STEPS)) {
    available += shown;
    const bounds = [available, maxQuantity, maxNotional === null ? null : maxNotional / price, most === undefined ? null : most - offer.quantity];
    let [lots, tooMany] = [0n, bounds.filter((each) => each !== null).reduce(least) / lot + 1n];
    while (lots + 1n < tooMany) {
      const middle = (lots + tooMany) / 2n;
      const { stake, fee } = costs.stakes(side, price * middle * lot, middle * lot, !waits);
      if (money === undefined || offer.cost + stake + fee <= money) lots = middle;
      else tooMany = middle;
    }
    const quantity = lots * lot;
    if (quantity < (minQuantity ?? lot) || price * quantity < (minNotional ?? 0n)) continue;
    const { stake, fee, payout } = costs.stakes(side, price * quantity, quantity, !waits);
    offer.steps.push([price, quantity]);
    offer.quantity += quantity;
    offer.cost += stake + fee;
    offer.fee += fee;
    offer.payout += payout;
    available -= quantity;
  }
  return offer;
}
