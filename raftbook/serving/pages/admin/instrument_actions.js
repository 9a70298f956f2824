// What the operator does to an instrument. A `listing` is an instrument as GET /v1/instruments has it.

import { ask, assetOptions, doubtOfAccount, WrongInput } from "./forms.js";
import { counted } from "./parts.js";
import { grouped } from "../basics/format.js";
import { STATUS_WORDS } from "../basics/reasons.js";
import { Instrument } from "../market/instrument.js";

const OPEN_STATUSES = { trading: "Trading", auction: "Auction", closed: "Closed" };
/** @type {(Field & {name: Exclude<keyof V1.Instrument, "schedule" | "next_step">})[]} */
export const FEES = [
  { name: "maker_fee", label: "Maker fee", isDecimal: true, hint: "%", placeholder: "0" },
  { name: "taker_fee", label: "Taker fee", isDecimal: true, hint: "%", placeholder: "0" },
];
export const MAX_POSITION = /** @type {const} */ ({ name: "max_position", label: "Largest position", isDecimal: true });
/** @type {(Field & {name: Exclude<keyof V1.Instrument, "schedule" | "next_step">})[]} */
const LIMITS = [
  { name: "min_quantity", label: "Smallest quantity", isDecimal: true },
  { name: "max_quantity", label: "Largest quantity", isDecimal: true },
  { name: "min_notional", label: "Smallest total", isDecimal: true },
  { name: "max_notional", label: "Largest total", isDecimal: true },
  { name: "price_band", label: "Price band", isDecimal: true, hint: "%" },
  { name: "market_protection", label: "Market protection", isDecimal: true, hint: "%" },
  { name: "max_open_orders", label: "Open orders of an account", type: "number", min: 0 },
  MAX_POSITION,
];

/** @param {Venue} venue */
export async function addInstrument(venue) {
  const assets = { "": "None", ...(await assetOptions(venue)) };
  await ask(venue, {
    title: "Add an instrument",
    text: "It trades at once. Its symbol, decimals, tick and lot can never be changed. With both assets, orders are backed by money. A contract has a quote asset, a floor and a cap. For yes or no, use Add question.",
    fields: [
      { name: "symbol", label: "Symbol", required: true, isWide: true },
      { name: "title", label: "Title", placeholder: "optional", isWide: true },
      { name: "price_decimals", label: "Decimals of a price", type: "number", min: 0, value: 2, required: true },
      { name: "quantity_decimals", label: "Decimals of a quantity", type: "number", min: 0, value: 0, required: true },
      { name: "tick_size", label: "Tick", isDecimal: true, placeholder: "the last decimal" },
      { name: "lot_size", label: "Lot", isDecimal: true, placeholder: "the last decimal" },
      { name: "base_asset", label: "Base asset", options: assets },
      { name: "quote_asset", label: "Quote asset", options: assets },
      { name: "floor_price", label: "Floor", isDecimal: true, placeholder: "only in a contract" },
      { name: "cap_price", label: "Cap", isDecimal: true, placeholder: "only in a contract" },
      ...FEES,
    ],
    yes: "Add",
    commands: (values) => [{ op: "add_instrument", ...values }],
    done: ({ symbol }) => `${symbol} was added`,
  });
}

/** @param {Venue} venue @param {V1.Instrument} listing */
export function halt(venue, { symbol }) {
  return venue.run([{ op: "set_status", symbol, status: "halted" }], `${symbol} is halted`);
}

/**
 * Also those that are closed, if their schedule would open them.
 * @param {Venue} venue
 */
export async function haltAll(venue) {
  const listings = (await venue.read("/v1/instruments")).filter(({ status, schedule }) => status in OPEN_STATUSES && (status !== "closed" || schedule?.phases !== undefined));
  if (listings.length === 0) throw new Error("all instruments are halted, closed or have ended");
  await ask(venue, {
    title: `Halt ${counted(listings.length, "instrument")}?`,
    text: "Orders stay, and can be canceled. No schedule ends a halt: you resume each instrument.",
    isDangerous: true,
    yes: "Halt all",
    commands: () => listings.map(({ symbol }) => ({ op: "set_status", symbol, status: "halted" })),
    done: () => `Halted ${counted(listings.length, "instrument")}`,
  });
}

/** @param {Venue} venue @param {V1.Instrument} listing */
export function resume(venue, { symbol }) {
  return askForStatus(venue, symbol, "set_status", "Resume", "If it goes to trading, orders whose prices cross trade at once, at one price.");
}

/** @param {Venue} venue @param {V1.Instrument} listing */
export async function uncross(venue, listing) {
  const crossing = (await crossingOf(venue, listing)) ?? "No prices cross yet.";
  return askForStatus(venue, listing.symbol, "uncross", "Uncross", `${crossing} The orders whose prices cross trade at one price. This cannot be undone.`);
}

/**
 * Proposes the status that follows the halt, or else the one that the schedule has for this moment.
 * @param {Venue} venue @param {string} symbol @param {"set_status" | "uncross"} op @param {string} verb @param {string} text
 */
async function askForStatus(venue, symbol, op, verb, text) {
  const { phase, resume_status: afterHalt } = await venue.read(`/v1/instruments/${symbol}/schedule`);
  const hint = phase === undefined ? undefined : `the schedule says ${phase}`;
  await ask(venue, {
    title: `${verb} ${symbol}`,
    text,
    fields: [{ name: "status", label: "Status afterwards", hint, options: OPEN_STATUSES, value: afterHalt ?? phase ?? "trading", isWide: true }],
    yes: verb,
    commands: ({ status }) => [{ op, symbol, status }],
    done: ({ status }) => `${symbol}: ${STATUS_WORDS[String(status)]}`,
  });
}

/** @param {Venue} venue @param {V1.Instrument} listing */
export function changeFees(venue, listing) {
  const { symbol } = listing;
  return ask(venue, {
    title: `Fees of ${symbol}`,
    text: "Open orders keep their fees. An account without fees of its own pays those of the instrument.",
    fields: [...FEES.map((field) => ({ ...field, value: listing[field.name] })), { name: "account", label: "Only for the account", placeholder: "all accounts", isWide: true }],
    yes: "Save",
    commands: (values) => [{ op: "set_fees", symbol, ...values }],
    warning: ([{ account }]) => doubtOfAccount(venue, account),
    done: ({ account }) => `The fees of ${account === undefined ? "" : `${account} in `}${symbol} were changed`,
  });
}

/**
 * Sends only what the operator has changed.
 * @param {Venue} venue @param {V1.Instrument} listing
 */
export function changeLimits(venue, listing) {
  const { symbol } = listing;
  return ask(venue, {
    title: `Limits of ${symbol}`,
    text: `An empty field means no limit. Open orders stay.${listing.floor_price === undefined ? "" : " Totals and percentages count from the floor."}`,
    fields: LIMITS.map((field) => ({ ...field, value: listing[field.name], placeholder: "none" })),
    yes: "Save",
    commands: (values) => {
      const changed = LIMITS.filter(({ name }) => values[name] !== listing[name]);
      if (changed.length === 0) throw new WrongInput("No limit was changed.");
      return [{ op: "set_limits", symbol, ...Object.fromEntries(changed.map(({ name, type }) => [name, values[name] ?? (type === "number" ? 0 : "0")])) }];
    },
    done: () => `The limits of ${symbol} were changed`,
  });
}

/** @param {Venue} venue @param {V1.Instrument} listing */
export function clearBook(venue, { symbol }) {
  return ask(venue, {
    title: `Cancel all orders in ${symbol}?`,
    text: "This cancels the orders of all accounts, and cannot be undone. The status stays.",
    isDangerous: true,
    yes: "Cancel all orders",
    commands: () => [{ op: "clear_book", symbol }],
    done: () => `The orders in ${symbol} were canceled`,
  });
}

/**
 * Ending does not uncross. So this asks first if the book is crossed or in auction.
 * @param {Venue} venue @param {V1.Instrument} listing
 */
export async function end(venue, listing) {
  const { symbol, floor_price: floor } = listing;
  const book = await bestPricesOf(venue, symbol);
  const crossing = crossingInWords(book, new Instrument(listing));
  const options = { uncross: "Uncross first", cancel: "Cancel them without trades" };
  const choice = { name: "crossed", label: "Orders whose prices cross", options, value: book.status === "auction" ? "uncross" : "cancel", isWide: true };
  const sentences = [
    "This cancels all its orders, and cannot be undone. The symbol can never be used again.",
    floor !== undefined && "Positions stay until you settle it.",
    crossing !== null && `${crossing} Nothing trades unless you uncross first.`,
  ];
  /** @param {Status} to @returns {Command} */
  const status = (to) => ({ op: "set_status", symbol, status: to });
  /** @type {Command} */
  const uncrossing = { op: "uncross", symbol, status: "closed" };
  await ask(venue, {
    title: `End ${symbol}?`,
    text: sentences.filter(Boolean).join(" "),
    fields: crossing === null ? [] : [choice],
    typed: symbol,
    yes: "End",
    // Only an auction can be uncrossed, and the status may change while the dialog is open.
    commands: ({ crossed }) => [...(crossed === "uncross" ? [status("auction"), uncrossing] : []), status("ended")],
    done: () => `${symbol} has ended`,
  });
}

/** @param {Venue} venue @param {string} symbol */
function bestPricesOf(venue, symbol) {
  return venue.read(`/v1/book/${symbol}?depth=1&consistency=linearizable`);
}

/**
 * Says what an uncross would trade now. Null if nothing.
 * @param {Venue} venue @param {V1.Instrument} listing
 */
export async function crossingOf(venue, listing) {
  const book = await bestPricesOf(venue, listing.symbol);
  return book.status === "auction" && book.indication?.price === undefined ? null : crossingInWords(book, new Instrument(listing));
}

/**
 * Null if the book is not crossed and not in auction.
 * @param {V1.Book} book @param {Instrument} instrument
 */
function crossingInWords({ status, indication, bids: [bid], asks: [offer] }, instrument) {
  if (indication?.price !== undefined) return `Its auction would trade ${grouped(indication.quantity)} at ${grouped(indication.price)}.`;
  if (status === "auction") return "It is in auction, and no prices cross yet.";
  const isCrossed = bid !== undefined && offer !== undefined && instrument.priceOf(bid[0]) >= instrument.priceOf(offer[0]);
  return isCrossed ? `It is ${status}, and the prices of some orders cross.` : null;
}
