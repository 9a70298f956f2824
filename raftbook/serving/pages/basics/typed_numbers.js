// Numbers as people type them. raftbook/formats/json/typed/typed_numbers.py and units.py explain the rules, and one table of cases
// tests both languages.

const GAPS = " '\u00a0\u202f\u2009\u2019";
const NOTATIONS = [[".", ","], [",", "."]].map(
  ([mark, other]) => new RegExp(`^(\\d*|[1-9]\\d{0,2}([${other}${GAPS}])(?:\\d{2,3}\\2)*\\d{3})(?:[${mark}]((?:(?<=^0.)(?:\\d{3}[${GAPS}])+)?\\d*))?$`),
);
const PARTS = new RegExp(`^([^\\d.,]*)([.,]?\\d[\\d.,${GAPS}]*(?:[eE][+-]?\\d+)?)(\\D*)$`);
const EXPONENT = /^(\d+)(?:[.,](\d+))?[eE]([+-]?\d{1,3})$/;
const UNIT = /^[\p{L}$€£¥₹₩₽₺₿¢]+(\/\p{L}+)?$/u;
const TOUCHING_WORD = /[a-z]\d|\d(?![A-Z]{3}|[kMG]W|E[+-]?\d)[A-Za-z]/;
/** @type {Record<string, string>} */
const MINUS = { 0: "", "+0": "", "-0": "-", "(0)": "-" };

const ANY_MONEY = /CASH|MONEY|FIAT|CURRENCY|CCY/;
/** @type {Record<string, RegExp>} */
const SIGNS = {
  $: /USD|DOLLAR|PESO|^(DAI|AUD|CAD|HKD|NZD|SGD|TWD|ARS|BRL|CLP|COP|MXN)$/,
  "€": /EUR/,
  "£": /GBP|POUND|STERLING|^(EGP|GIP)$/,
  "¥": /JPY|CNY|YUAN|^(YEN|CNH|RMB)$/,
  "₹": /INR|RUPEE/,
  "₩": /KRW/,
  "₽": /RUB/,
  "₺": /^TRY$/,
  "₿": /BTC|XBT/,
  "¢": /CENT/,
};
/** @type {Record<string, string>} */
const CODES = { US$: "USD", R$: "BRL", EURO: "EUR", EUROS: "EUR" };
const CURRENCY = /^(USD[TC]?|EUR|GBP|JPY|CNY|CHF|AUD|CAD|HKD|NZD|SGD|BRL|MXN|INR|KRW|RUB|TRY|ZAR|SEK|NOK|DKK|PLN|CZK|HUF|BTC|ETH)$/;

/**
 * Returns {number, units, doubt}. `number` is plain decimal text, or null. `units` are the currency signs and units around it.
 * For a comma with two readings, `doubt` has a clear way to write each. The decimals of an instrument do not decide here: on
 * many phones the comma is the only decimal mark, so 12,500 may well be 12.5.
 * @param {string} text
 */
export function readNumber(text) {
  const { units, minus, digits } = split(text) ?? { units: [], minus: "", digits: "" };
  const readings = [...new Set(readingsOf(digits))].map((reading) => minus + reading);
  if (readings.length < 2 || !digits.includes(",")) return { number: readings[0] ?? null, units, doubt: null };
  const [whole, fraction] = readings;
  const short = fraction.replace(/\.?0+$/, "");
  return { number: null, units, doubt: [whole, short === fraction ? `${fraction}0` : short] };
}

/**
 * The two ways to write what 1.000 may mean, if a field has too few `decimals` for it. Null for any other `number`.
 * @param {string | null} number @param {number} decimals
 */
export function doubtOfPoint(number, decimals) {
  if (number === null || decimals >= 3 || !/^-?[1-9]\d{0,2}\.\d\d0$/.test(number)) return null;
  return [number.replace(".", ""), number.replace(/\.?0+$/, "")];
}

/** For a field in percent, where 5% means 5. @param {string} text */
export function withoutPercent(text) {
  return text.replace(/(?<=\d)\s*%\s*$/, "");
}

/**
 * Whether an amount in `unit` is one in `asset`. Every currency but cents fits null.
 * @param {string} unit @param {string | null} asset
 */
export function fits(unit, asset) {
  const isCurrency = Object.hasOwn(SIGNS, unit) || CURRENCY.test(codeOf(unit));
  if (unit === "¢") return SIGNS[unit].test((asset ?? "").toUpperCase());
  if (asset === null || (ANY_MONEY.test(asset.toUpperCase()) && isCurrency)) return isCurrency;
  if (Object.hasOwn(SIGNS, unit)) return SIGNS[unit].test(asset.toUpperCase());
  const codes = [codeOf(unit), codeOf(asset)];
  return codes[0] === codes[1] || (isCurrency && codes.includes("USD") && codes.every((code) => code.includes("USD")));
}

/**
 * GBp means pence.
 * @param {string} unit
 */
function codeOf(unit) {
  return unit === "GBp" ? unit : (CODES[unit.toUpperCase()] ?? unit.toUpperCase());
}

/** @param {string} text */
function split(text) {
  const plain = text
    .trim()
    .replace(/[\u2212\u2010-\u2013\uff0d]/g, "-")
    .replace(/\uffe5/g, "¥")
    .replace(/[\u200e\u200f]/g, "")
    .replace(/^(.*[.,]\d+)-$/, "-$1");
  const parts = PARTS.exec(plain);
  if (parts === null || TOUCHING_WORD.test(plain.replace(/(?<=\d)e/g, "E"))) return null;
  const [, before, digits, after] = parts;
  const minus = MINUS[`${before}0${after}`.replace(/[^-+()0]/g, "")];
  const units = `${before} ${after}`.match(/[^-+()\s]+/g) ?? [];
  return minus !== undefined && units.every((unit) => UNIT.test(unit)) ? { units, minus, digits: digits.trim() } : null;
}

/**
 * What the digits mean with a decimal point, and then with a decimal comma.
 * @param {string} digits
 */
function readingsOf(digits) {
  const scientific = EXPONENT.exec(digits);
  if (scientific !== null) {
    const [, whole, fraction = "", exponent] = scientific;
    const point = whole.length + Number(exponent);
    const all = "0".repeat(Math.max(-point, 0)) + (whole + fraction).padEnd(point, "0");
    return [decimal(all.slice(0, Math.max(point, 0)), all.slice(Math.max(point, 0)))];
  }
  const matches = NOTATIONS.map((notation) => notation.exec(digits)).filter((match) => match !== null).filter((match) => match[1] || match[3]);
  return matches.map(([, whole, , fraction = ""]) => decimal(whole.replace(/\D/g, ""), fraction.replace(/\D/g, "")));
}

/** @param {string} whole @param {string} fraction */
function decimal(whole, fraction) {
  return (whole.replace(/^0+/, "") || "0") + (fraction === "" ? "" : `.${fraction}`);
}
