// The arithmetic of bets: chances, and what an amount buys. All numbers are BigInts, and prices are those of Yes.

/** A price and a quantity. @typedef {[bigint, bigint]} Step */
/** `cost` includes `fee`. A sale brings `payout` less `cost`. @typedef {{steps: Step[], quantity: bigint, cost: bigint, fee: bigint, payout: bigint}} Offer */
/** @typedef {{instrument: Instrument, costs: Costs, side: Side}} Terms */
/** @typedef {Record<"bid" | "ask" | "last", bigint | null>} Quote */

/** A bet is one order for each price. With more prices, it is smaller than was asked. */
const MOST_STEPS = 50;
const WHOLE = 1_000_000n;

/** @param {bigint} one @param {bigint} other */
export const least = (one, other) => (one < other ? one : other);
/** @param {bigint} units */
export const sizeOf = (units) => (units < 0n ? -units : units);
/** @param {bigint[]} all */
export const sum = (all) => all.reduce((total, each) => total + each, 0n);

/** What a sale brings. @param {{payout: bigint, cost: bigint}} offer */
export const proceedsOf = ({ payout, cost }) => payout - cost;

/** The largest number up to `most` that fits, or 0. @param {bigint} most @param {(number: bigint) => boolean} fits */
export function largest(most, fits) {
  let [found, tooLarge] = [0n, most + 1n];
  while (found + 1n < tooLarge) {
    const middle = (found + tooLarge) / 2n;
    if (fits(middle)) found = middle;
    else tooLarge = middle;
  }
  return found;
}

/**
 * The market's estimate, in millionths of `width`: the middle of close quotes, or else the last price within the quotes.
 * @param {Quote} quote @param {bigint} width
 */
export function estimateOf({ bid, ask, last }, width) {
  if (bid !== null && ask !== null && (last === null || (ask - bid) * 10n <= width)) return ((bid + ask) * 500_000n) / width;
  const price = last === null ? (bid ?? ask) : bid !== null && last < bid ? bid : least(last, ask ?? last);
  return price === null ? null : (price * WHOLE) / width;
}

/**
 * The chances of a question's open answers, in whole percent. Each lies between its bid and its ask. Within these bounds,
 * several answers are scaled to add up to 100, unless an answer without an estimate can have the rest.
 * @param {Quote[]} quotes @param {bigint} width
 */
export function percentages(quotes, width) {
  const estimates = quotes.map((quote) => estimateOf(quote, width));
  /** @param {bigint} factor In millionths. */
  const scaled = (factor) => quotes.map(({ bid, ask }, place) => {
    const [lowest, wanted] = [((bid ?? 0n) * WHOLE) / width, ((estimates[place] ?? 0n) * factor) / WHOLE];
    return least(wanted < lowest ? lowest : wanted, ((ask ?? width) * WHOLE) / width);
  });
  const chances = scaled(largest(quotes.length === 1 || estimates.includes(null) ? WHOLE : WHOLE * WHOLE, (factor) => sum(scaled(factor)) <= WHOLE));
  const shares = chances.map((each) => ({ percent: each / 10_000n, rest: each % 10_000n }));
  const missing = Number((sum(shares.map(({ rest }) => rest)) + 5_000n) / 10_000n);
  for (const share of shares.toSorted((one, other) => Number(other.rest - one.rest)).slice(0, missing)) share.percent += 1n;
  return shares.map(({ percent }, place) => (estimates[place] === null ? null : percent));
}

/**
 * A bet's average price in percent, with fees, if it is far above `chance`: by over 5 points, or by over a fifth and over 1 point.
 * @param {Offer} offer @param {bigint} chance
 */
export function farPrice({ cost, payout }, chance) {
  const price = (cost * 200n + payout) / (payout * 2n);
  const gap = price - chance;
  return gap > 5n || (gap > 1n && gap * 5n > chance) ? price : null;
}

/**
 * The least payout of a bet, in whole lots. It gives up at most a tenth of the expected payout, and at most half of the gain.
 * @param {Offer} offer @param {Instrument} instrument
 */
export function leastPayoutOf({ quantity, cost, payout }, { lot }) {
  const ofLot = payout / (quantity / lot);
  return payout - (least(payout / 10n, (payout - least(cost, payout)) / 2n) / ofLot) * ofLot;
}

/**
 * The steps that may be sent together. Whichever of them trade, the odds of the bet so far stay at least those of `worst`.
 * So an expensive step waits until the cheap ones have traded.
 * @typedef {{cost: bigint, payout: bigint}} Odds
 * @param {Terms} terms @param {Step[]} steps @param {Odds} done @param {Odds} worst
 */
export function safeSteps({ costs, side }, steps, done, worst) {
  let margin = done.payout * worst.cost - done.cost * worst.payout;
  return steps.filter(([price, quantity]) => {
    const { stake, fee, payout } = costs.stakes(side, price * quantity, quantity, true);
    margin += least(0n, payout * worst.cost - (stake + fee) * worst.payout);
    return margin >= 0n;
  });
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
    const quantity = lot * largest(bounds.filter((each) => each !== null).reduce(least) / lot, (lots) => {
      const { stake, fee } = costs.stakes(side, price * lots * lot, lots * lot, !waits);
      return money === undefined || offer.cost + stake + fee <= money;
    });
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
