// What an account is worth in one asset, at the last prices of the markets.

import { parseSigned } from "../basics/format.js";

/**
 * `balances` are as GET /v1/balances has them, `markets` are {base, quote, price} with the price as text, and `assets` has the
 * decimals by name. Returns {values, total, unpriced}: the value of each asset in units of `target`, their sum, and the assets
 * that the sum lacks because no price leads from them to `target`. A balance with a `name` is listed by that name.
 */
export function valueIn(target, balances, markets, assets) {
  const rates = ratesIn(target, markets);
  const values = new Map();
  const unpriced = [];
  for (const { asset, balance, name = asset } of balances) {
    const [amount, scale] = fractionOf(balance);
    const rate = rates.get(asset);
    if (amount === 0n) values.set(name, 0n);
    else if (rate === undefined) unpriced.push(name);
    else values.set(name, (amount * rate[0] * 10n ** BigInt(assets.get(target))) / (scale * rate[1]));
  }
  return { values, total: [...values.values()].reduce((sum, each) => sum + each, 0n), unpriced };
}

/** The price of each asset in `target`, as [numerator, denominator], through as few markets as possible. */
function ratesIn(target, markets) {
  const rates = new Map([[target, [1n, 1n]]]);
  // The loop also visits the entries that it adds, in their order.
  for (const [known, [numerator, denominator]] of rates) {
    for (const { base, quote, price } of markets) {
      if (base !== known && quote !== known) continue;
      const [units, scale] = fractionOf(price);
      if (!rates.has(base)) rates.set(base, [numerator * units, denominator * scale]);
      if (!rates.has(quote)) rates.set(quote, [numerator * scale, denominator * units]);
    }
  }
  return rates;
}

/** A decimal text as [numerator, denominator]. A balance with credit may be negative. */
function fractionOf(text) {
  const decimals = text.split(".")[1]?.length ?? 0;
  return [parseSigned(text, decimals), 10n ** BigInt(decimals)];
}
