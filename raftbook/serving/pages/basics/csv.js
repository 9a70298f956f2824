// Tables for spreadsheets, written as the command line writes them (cli/display/spreadsheet.py).

import { element } from "./dom.js";
import { isDecimal } from "./format.js";

const NUMBER = String.raw`(\d+([., ]\d{3})*([.,]\d*)?|[.,]\d+)(e[+-]?\d+)?`;
const MONTH = "(jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?|oct(ober)?|(nov|dec)(ember)?)";
const DATE = String.raw`(\d{1,4}[-/.]\d\d?([-/.]\d{0,4})?|\d\d?[-/.]\d{3,4}|\d{1,4}[-/. ]*${MONTH}([-/., ]*\d{1,4})?|${MONTH}[-/. ]*\d{1,4}([-/., ]+\d{1,4})?)`;
const TIME = String.raw`(\d+:\d*(:\d*)?([.,]\d+)?( ?[ap]m?)?|\d\d?( ?[ap]m| [ap]))`;
const VALUE = String.raw`(\(?[$€£¥]? ?[-+]?${NUMBER} ?[-%$€£¥]?\)?|\d+ \d+/\d+|${DATE}([t ]${TIME})?|${TIME}|true|false|#[a-z0/]+[!?]|#n/a)`;
/** Text that a spreadsheet runs, or reads as a value. A whole number keeps its digits, up to eleven. */
const RUN_OR_CHANGED = new RegExp(String.raw`^([-+=@'\s\uff0b\uff0d\uff1d\uff20]|(?!(0|[1-9]\d{0,10})$)${VALUE} *$)`, "i");
const KEPT_MS = 60_000;

/**
 * Lets the browser save `rows`. `texts` and `numbers` name the columns.
 * @param {string} name @param {{texts: string[], numbers: string[]}} columns @param {Record<string, string | null | undefined>[]} rows
 */
export function saveCsv(name, { texts, numbers }, rows) {
  const columns = [...texts, ...numbers];
  const lines = [columns, ...rows.map((row) => columns.map((column) => cell(row[column] ?? "", numbers.includes(column))))];
  save(name, lines.map((line) => `${line.join(",")}\n`), "text/csv");
}

/**
 * Lets the browser save a file of these pieces of text.
 * @param {string} name @param {string[]} pieces @param {string} type
 */
export function save(name, pieces, type) {
  const url = URL.createObjectURL(new Blob(pieces, { type }));
  element("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), KEPT_MS);
}

/**
 * An apostrophe keeps a spreadsheet from taking a text for a formula, a number or a date.
 * @param {string} text @param {boolean} isNumber
 */
export function cell(text, isNumber) {
  const safe = (isNumber && isDecimal(text)) || !RUN_OR_CHANGED.test(text) ? text : `'${text}`;
  return /[",\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}
