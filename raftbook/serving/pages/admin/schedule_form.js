// The form that replaces the schedule of one instrument or several.

import { known, messageOf } from "../basics/checks.js";
import { ask, WrongInput } from "./forms.js";
import { crossingOf } from "./instrument_actions.js";

/** @typedef {{phases?: string, days: string[], holidays?: string, end?: string, others?: string}} Typed */

/** @type {Record<string, string>} */
export const DAYS = { mon: "Mon", tue: "Tue", wed: "Wed", thu: "Thu", fri: "Fri", sat: "Sat", sun: "Sun" };
const PHASE = /^(\d\d?:\d\d(?::\d\d)?)\s+(trading|closed|auction)(?:\s+every\s+(\d+)\s*s)?$/;

/**
 * The form has no offsets, so the node adds those of the next ten years.
 * @param {Venue} venue @param {{symbol: string}} listing
 */
export async function editSchedule(venue, { symbol }) {
  const listings = new Map((await venue.listings(0, symbol)).map((listing) => [listing.symbol, listing]));
  const schedule = known(listings.get(symbol)).schedule ?? {};
  /** @param {string} each */
  const endOf = (each) => toMilliseconds(listings.get(each)?.schedule?.end_time);
  const end = endOf(symbol);
  await ask(venue, {
    title: `Schedule of ${symbol}`,
    text: "This replaces the whole schedule, and the present phase begins at once. Each day begins closed, unless a phase begins at 00:00.",
    fields: [
      { name: "phases", label: "Phases", hint: "one in each line, in local time", rows: 5, value: schedule.phases?.map(phaseText).join("\n"), placeholder: "08:50 auction\n09:00 trading\n12:00 auction every 900 s\n17:30 closed", isWide: true },
      { name: "days", label: "Days", choices: DAYS, value: schedule.days ?? Object.keys(DAYS), isWide: true },
      { name: "time_zone", label: "Time zone", value: schedule.time_zone, placeholder: "UTC, or Europe/Berlin" },
      { name: "volatility_auction_s", label: "Volatility auction", hint: "seconds", type: "number", min: 1, value: schedule.volatility_auction_s, placeholder: "no end" },
      { name: "holidays", label: "Holidays", value: schedule.holidays?.join(", "), placeholder: "2027-03-26, 2027-03-29", isWide: true },
      { name: "end", label: `End of ${symbol}`, hint: "in UTC; an end is final", type: "datetime-local", step: "any", value: end === undefined ? undefined : new Date(end).toISOString().slice(0, -1), isWide: true },
      { name: "others", label: "Also for", hint: "they keep their own end", placeholder: "other symbols, with commas", isWide: true },
    ],
    yes: "Save",
    commands: (/** @type {Typed} */ { phases, days, holidays, end: typedEnd, others, ...rest }) => {
      if (days.length === 0) throw new WrongInput("Choose at least one day.");
      const symbols = new Set([symbol, ...(words(others) ?? [])]);
      for (const each of symbols) if (!listings.has(each)) throw new WrongInput(`There is no instrument ${each}, or it has ended.`);
      const terms = { ...rest, phases: phases?.split(/\s*\n\s*/).map(readPhase), days: days.length === 7 ? undefined : days, holidays: words(holidays) };
      const ownEnd = typedEnd === undefined ? undefined : Date.parse(`${typedEnd}Z`);
      if (Number.isNaN(ownEnd)) throw new WrongInput("The year of the end must have four digits.");
      return [...symbols].map((each) => ({ op: "set_schedule", symbol: each, ...terms, end_time: toNanoseconds(each === symbol ? ownEnd : endOf(each)) }));
    },
    warning: (commands) => warningOfTrades(venue, commands, listings),
    done: () => "The schedule was saved",
  });
}

/**
 * A phase that begins at once can uncross the book. So can a volatility auction whose new length is over.
 * @param {Venue} venue @param {Command[]} commands @param {Map<string | undefined, V1.Instrument>} listings
 */
async function warningOfTrades(venue, commands, listings) {
  const lines = [];
  try {
    for (const { symbol, phases, volatility_auction_s: length } of commands) {
      if (phases === undefined && length === undefined) continue;
      const crossing = await crossingOf(venue, known(listings.get(symbol)));
      if (crossing !== null) lines.push(`${symbol}: ${crossing}`);
    }
  } catch (error) {
    throw new WrongInput(`The books could not be checked: ${messageOf(error)}`);
  }
  if (lines.length === 0) return null;
  return `${lines.join(" ")} If the new schedule ends the auction or opens trading at this moment, these orders trade at once. That cannot be undone. A halted instrument stays halted.`;
}

/** @param {NonNullable<V1.Schedule["phases"]>[number]} phase */
export function phaseText({ at, status, every_s: every }) {
  return `${at} ${status}${every === undefined ? "" : ` every ${every} s`}`;
}

/** @param {string} line @param {number} index */
function readPhase(line, index) {
  const match = PHASE.exec(line);
  if (match === null) throw new WrongInput(`Phase ${index + 1}: write a time and trading, closed or auction, such as "09:00 trading" or "12:00 auction every 900 s".`);
  const [, at, status, every] = match;
  return { at: at.replace(/^\d:/, "0$&"), status, every_s: every === undefined ? undefined : Number(every) };
}

/** @param {string | undefined} text */
function words(text) {
  return text?.split(/[\s,]+/).filter(Boolean);
}

/** @param {number | undefined} nanoseconds */
function toMilliseconds(nanoseconds) {
  return nanoseconds === undefined ? undefined : Math.round(nanoseconds / 1e6);
}

/** @param {number | undefined} milliseconds */
function toNanoseconds(milliseconds) {
  return milliseconds === undefined ? undefined : BigInt(milliseconds) * 1_000_000n;
}
