// Which part of a chart is shown at first: the middle, so that a single far price does not press all others together.

/** A part this many times smaller than the whole is worth leaving something out. */
const FLATTENED = 3;
/** Of all candles, at each end. */
const LEFT_OUT = 0.05;

/**
 * The prices to show of `candles`, [low, high] pairs of floats: all, unless a few far ones would flatten the rest. `last` is
 * always shown. Returns {low, high}, null without candles.
 * @param {number[][]} candles @param {number} last
 */
export function frameCandles(candles, last) {
  if (candles.length === 0) return null;
  const lows = candles.map(([low]) => low).sort((one, other) => one - other);
  const highs = candles.map(([, high]) => high).sort((one, other) => one - other);
  const all = { low: lows[0], high: highs[highs.length - 1] };
  const count = Math.ceil(candles.length * LEFT_OUT);
  if (candles.length <= 2 * count) return all;
  const middle = { low: Math.min(lows[count], last), high: Math.max(highs[highs.length - 1 - count], last) };
  return all.high - all.low > FLATTENED * (middle.high - middle.low) ? middle : all;
}

/**
 * How far from the middle a depth chart reaches: twice the distance of half of the prices. `distances` are in units.
 * @param {bigint[]} distances
 */
export function frameDepth(distances) {
  if (distances.length === 0) return 0n;
  const sorted = [...distances].sort((one, other) => (one < other ? -1 : Number(one > other)));
  return 2n * sorted[(sorted.length - 1) >> 1];
}
