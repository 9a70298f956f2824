// Exact decimals: texts and BigInts in units of 10^-decimals. Prices and quantities are never floats. Only lengths and
// positions on the screen are, and nothing that is sent or shown as a number comes from those.

import { known } from "./checks.js";

const DECIMAL = /^(\d*)(?:\.(\d*))?$/;
const HOUR_MS = 3_600_000;
export const DAY = new Intl.DateTimeFormat("en", { dateStyle: "medium" });
/** @type {[string, bigint][]} */
const SUFFIXES = [["T", 1_000_000_000_000n], ["B", 1_000_000_000n], ["M", 1_000_000n], ["K", 1_000n]];

/**
 * The units that `text` is, as a BigInt.
 * Returns null where it is no decimal number, or has more decimals than `decimals` and so would need rounding.
 * @param {string} text @param {number} decimals
 */
export function parseUnits(text, decimals) {
  const match = DECIMAL.exec(text.trim());
  if (match === null) return null;
  const whole = match[1];
  const fraction = (match[2] ?? "").replace(/0+$/, "");
  if (whole === "" && (match[2] ?? "") === "") return null;
  if (fraction.length > decimals || whole.length + decimals > 40) return null;
  return BigInt(whole + fraction.padEnd(decimals, "0") || "0");
}

/**
 * As `parseUnits`, but the text may begin with a minus.
 * @param {string} text @param {number} decimals
 */
export function parseSigned(text, decimals) {
  const [, minus, digits] = known(/^(-(?=[\d.]))?(.*)$/s.exec(text.trim()));
  const units = parseUnits(digits, decimals);
  return units === null || minus === undefined ? units : -units;
}

/**
 * The units of a number that a node wrote. Raises an error if it has more decimals than `decimals`.
 * @param {string} text @param {number} decimals
 */
export function unitsOf(text, decimals) {
  return known(parseSigned(text, decimals));
}

/**
 * Whether `text` is a decimal number at all, however precise.
 * @param {string} text
 */
export function isDecimal(text) {
  return /^-?(\d+\.?\d*|\.\d+)$/.test(text.trim());
}

/**
 * `units` as text with exactly `decimals` decimals.
 * @param {bigint} units @param {number} decimals
 */
export function formatUnits(units, decimals) {
  const sign = units < 0n ? "-" : "";
  const digits = (units < 0n ? -units : units).toString().padStart(decimals + 1, "0");
  if (decimals === 0) return sign + digits;
  return `${sign}${digits.slice(0, -decimals)}.${digits.slice(-decimals)}`;
}

/**
 * A decimal text with at most `decimals` decimals. A half is rounded away from zero.
 * @param {string} text @param {number} decimals
 */
export function rounded(text, decimals) {
  const [whole, fraction = ""] = text.split(".");
  if (fraction.length <= decimals) return text;
  const tenths = BigInt(whole + fraction.slice(0, decimals + 1));
  return formatUnits((tenths + (tenths < 0n ? -5n : 5n)) / 10n, decimals);
}

/**
 * A decimal text as people read it: 1234567.50 as 1,234,567.50.
 * @param {string | number} text
 */
export function grouped(text) {
  const [whole, fraction] = String(text).split(".");
  const separated = whole.replace(/\B(?=(\d{3})+(?!\d))/g, ",");
  return fraction === undefined ? separated : `${separated}.${fraction}`;
}

/**
 * `units` for people.
 * @param {bigint} units @param {number} decimals
 */
export function showUnits(units, decimals) {
  return grouped(formatUnits(units, decimals));
}

/**
 * A large number in few characters, rounded down: 1,234,567 as 1.23M.
 * @param {bigint} units @param {number} decimals
 */
export function showCompact(units, decimals) {
  const whole = units / 10n ** BigInt(decimals);
  for (const [suffix, size] of SUFFIXES) {
    if (whole >= size * 10n || (suffix !== "K" && whole >= size)) {
      return `${formatUnits((whole * 100n) / size, 2)}${suffix}`;
    }
  }
  return showUnits(units, decimals);
}

/**
 * `units` in at most `room` characters, rounded down: exact where that fits, else with fewer decimals, else as 1.23M. What
 * would look like zero is shown as <0.0001.
 * @param {bigint} units @param {number} decimals @param {number} room
 */
export function showShort(units, decimals, room) {
  const exact = showUnits(units, decimals);
  if (exact.length <= room) return exact;
  const whole = exact.split(".")[0].length;
  if (whole > room) return showCompact(units, decimals);
  const kept = Math.max(0, room - whole - 1);
  const shorter = units / 10n ** BigInt(decimals - kept);
  return shorter === 0n ? `<${formatUnits(1n, kept - 1)}` : showUnits(shorter, kept);
}

/**
 * The change from `base` to `units` as signed percent with two decimals; null without a base.
 * @param {bigint} units @param {bigint | null} base
 */
export function showChange(units, base) {
  if (base === null || base === 0n) return null;
  const hundredths = ((units - base) * 10_000n) / base;
  const text = `${grouped(formatUnits(hundredths < 0n ? -hundredths : hundredths, 2))}%`;
  return hundredths === 0n ? text : hundredths < 0n ? `−${text}` : `+${text}`;
}

/**
 * The class that colours a change of `showChange`.
 * @param {string | null} text
 */
export function classOfChange(text) {
  return text?.startsWith("+") ? "buy-text" : text?.startsWith("−") ? "sell-text" : "";
}

/**
 * How far `units` is in `whole`, from 0 to 1: a float, for drawing alone.
 * @param {bigint} units @param {bigint} whole
 */
export function shareOf(units, whole) {
  if (whole <= 0n) return 0;
  return Number((units * 10_000n) / whole) / 10_000;
}

/**
 * Where a price stands on an axis: a float, for drawing alone.
 * @param {bigint} units @param {number} decimals
 */
export function toCoordinate(units, decimals) {
  return Number(formatUnits(units, decimals));
}

/**
 * Nanoseconds since the epoch as the time of day in the reader's time zone.
 * @param {number} nanoseconds
 */
export function showTime(nanoseconds) {
  return new Date(nanoseconds / 1e6).toTimeString().slice(0, 8);
}

/**
 * As `showTime`, with the date: Jan 4, 2027, 19:03:29. In the hour that repeats when clocks go back, it adds the offset.
 * @param {number} nanoseconds
 */
export function showMoment(nanoseconds) {
  const [date, time] = [new Date(nanoseconds / 1e6), showTime(nanoseconds)];
  const isRepeated = [-HOUR_MS, HOUR_MS].some((shift) => new Date(date.getTime() + shift).toTimeString().startsWith(time));
  return `${DAY.format(date)}, ${isRepeated ? date.toTimeString().slice(0, 17) : time}`;
}

/**
 * How long it is from `nowMs` until a time in nanoseconds: in 2 d 3 h, in 3 h 5 min, in 4 min 10 s.
 * @param {number} nanoseconds @param {number} nowMs
 */
export function showCountdown(nanoseconds, nowMs) {
  const left = Math.ceil((nanoseconds / 1e6 - nowMs) / 1_000);
  if (left <= 0) return "now";
  /** @type {[number, string][]} */
  const parts = [[left / 86_400, "d"], [(left / 3_600) % 24, "h"], [(left / 60) % 60, "min"], [left % 60, "s"]];
  const first = parts.findIndex(([count]) => count >= 1);
  return `in ${parts.slice(first, first + 2).map(([count, unit]) => `${Math.floor(count)} ${unit}`).join(" ")}`;
}

/**
 * JSON in which a BigInt is an integer, as a time in nanoseconds must be: JSON.stringify knows no BigInt.
 * @param {unknown} value @returns {string}
 */
export function toJson(value) {
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map(toJson).join(",")}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  const members = Object.entries(value).filter(([, each]) => each !== undefined);
  return `{${members.map(([name, each]) => `${JSON.stringify(name)}:${toJson(each)}`).join(",")}}`;
}
