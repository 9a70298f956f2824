// Tables for spreadsheets, written as the command line writes them (cli/display/spreadsheet.py).

import { element } from "./dom.js";
import { isDecimal } from "./format.js";

/** Text that begins with a letter, and is neither a truth value nor a date such as MAR1. */
const PLAIN_TEXT = /^(?!(true|false|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[ ./-]?[0-9]+)$)[a-z_]/i;
const KEPT_MS = 60_000;

/** Lets the browser save `rows`. `texts` and `numbers` name the columns. */
export function saveCsv(name, { texts, numbers }, rows) {
  const columns = [...texts, ...numbers];
  const lines = [columns, ...rows.map((row) => columns.map((column) => cell(row[column] ?? "", numbers.includes(column))))];
  save(name, lines.map((line) => `${line.join(",")}\n`), "text/csv");
}

/** Lets the browser save a file of these pieces of text. */
export function save(name, pieces, type) {
  const url = URL.createObjectURL(new Blob(pieces, { type }));
  element("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), KEPT_MS);
}

/** An apostrophe keeps a spreadsheet from taking a text for a formula, a number or a date. */
function cell(text, isNumber) {
  const safe = text === "" || (isNumber && isDecimal(text)) || PLAIN_TEXT.test(text) ? text : `'${text}`;
  return /[",\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}
