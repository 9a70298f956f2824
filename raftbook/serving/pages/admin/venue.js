// What the operator's views use to read and to send commands, and the words for what became of the commands.

import { clusterClock } from "../basics/cluster_clock.js";
import { toJson } from "../basics/format.js";
import { inWords, renamed, sentence } from "../basics/reasons.js";
import { toast } from "../basics/toasts.js";
import { Refused } from "../connection/api.js";
import { Delivery, LIFETIME_MS, TRY_AGAIN_CODES } from "../connection/delivery.js";

const COMMANDS_PER_REQUEST = 100;
/** The node waits for the execution until the commands can no longer be executed. */
const TARGET = `/v1/commands?wait_s=${LIFETIME_MS / 1_000 + 1}`;
/** @type {Outcome} */
const UNKNOWN = { status: "unknown", detail: "No node said whether it was executed. Check the figures before you try again." };
/** The words of reasons.js are for traders. @type {Record<string, string>} */
const REASONS = {
  submission_expired: "The command came too late and was not executed. Send it again.",
  insufficient_funds: "The account does not have that much free.",
  instrument_open: "Trading must stop before the result is entered. Halt the contract first.",
  duplicate_reference: "This reference was used with other figures. Check the balance before you use a new one.",
  instrument_exists: "This name is in use. Only limits, fees and the schedule can change. Any other setting, such as the tick, needs a new symbol, to which orders and positions do not move.",
};
/** The API's names in refusals, unless the form has such a field. */
const WORDS = { correct_payment: "“Make a payment” under Money", end_time: "end time", expire_time: "expiry", every_s: "“every … s”" };
const MOST_NAMED = 5;

export class Venue {
  /** As in connection/api.js. */
  api;
  /** Loads the view again. */
  refresh;

  /** @param {Api} api @param {() => void} refresh */
  constructor(api, refresh) {
    this.api = api;
    this.refresh = refresh;
  }

  /**
   * @template {string} Target
   * @param {Target} target
   */
  async read(target) {
    return (await this.api.get(target)).document;
  }

  /**
   * As `read`, with a filter. See `getSome` in connection/api.js.
   * @template {string} Path
   * @param {Path} path @param {{symbol: string} | {ended: number}} filter
   */
  async readSome(path, filter) {
    return (await this.api.getSome(path, filter)).document;
  }

  /**
   * The current instruments, the last `ended` others, and those with these symbols, however old they are.
   * @param {number} ended @param {(string | null)[]} symbols
   */
  async listings(ended, ...symbols) {
    const listings = await this.readSome("/v1/instruments", { ended });
    for (const symbol of symbols) {
      if (symbol && !listings.some((each) => each.symbol === symbol)) listings.unshift(...(await this.api.instrumentsNamed(symbol)));
    }
    return listings;
  }

  /**
   * Sends each command once. Returns their reports. The `status` of each is `accepted`, `rejected` or `unknown`.
   * @param {Command[]} commands
   */
  async submit(commands) {
    const reports = [];
    for (let first = 0; first < commands.length; first += COMMANDS_PER_REQUEST) {
      reports.push(...(await this.#send(commands.slice(first, first + COMMANDS_PER_REQUEST))));
    }
    this.refresh();
    return reports;
  }

  /**
   * Submits the commands, and tells their outcome in a notice. `done` is its title if all were accepted.
   * @param {Command[]} commands @param {string} done
   */
  async run(commands, done) {
    const { kind, title, text } = outcomeOf(commands, await this.submit(commands), done);
    toast(kind, title, text, { stays: kind !== "good" });
  }

  /** @param {Command[]} commands @returns {Promise<Outcome[]>} */
  async #send(commands) {
    // This finds a node that answers, and tells its time and the name to sign for.
    const answer = await this.api.get("/v1/cluster").catch((/** @type {unknown} */ error) => ({ error }));
    if ("error" in answer) {
      const [reason, detail] = answer.error instanceof Refused ? [answer.error.code, answer.error.message] : [undefined, "No node answers, so nothing was sent."];
      return commands.map(() => ({ status: "rejected", reason, detail }));
    }
    try {
      const body = toJson(commands.map((command) => new Delivery(command, clusterClock.now()).command));
      return (await this.api.post(answer.node, TARGET, body)).map((report) => (report.status === "pending" ? UNKNOWN : report));
    } catch (error) {
      return commands.map(() => (error instanceof Refused && isNotTaken(error) ? { status: "rejected", reason: error.code, detail: error.message } : UNKNOWN));
    }
  }
}

/**
 * `replayed` means that the browser has sent the request a second time, and the first one was taken.
 * @param {Refused} error
 */
function isNotTaken(error) {
  if (error.code === "replayed" || error.code === "unknown") return false;
  return error.status < 500 || error.code === "storage_full" || TRY_AGAIN_CODES.has(error.code);
}

/**
 * Puts a form's labels in place of the API's names for its fields. A name that is a plain word stays, unless it heads the text.
 * @param {string} text @param {Field[]} fields
 */
export function withLabels(text, fields) {
  const [, head = "", rest = text] = /^(\w+)(:.*| must .*)$/s.exec(text) ?? [];
  const names = Object.fromEntries(fields.filter(({ name }) => name.includes("_")).map(({ name, label }) => [name, `“${label}”`]));
  return (fields.find(({ name }) => name === head.toLowerCase())?.label ?? head.replaceAll("_", " ")) + renamed(rest, { ...WORDS, ...names });
}

/**
 * Sums up the reports of `submit` for a notice.
 * @param {Command[]} commands
 * @param {Outcome[]} reports
 * @param {string} done
 * @param {Field[]} [fields] Those of the form, whose labels replace their names.
 * @returns {{isDone: boolean, isInDoubt: boolean, kind: NoticeKind, title: string, text: string}}
 */
export function outcomeOf(commands, reports, done, fields = []) {
  const failed = reports.flatMap((report, index) => (report.status === "accepted" ? [] : [{ ...report, symbol: commands[index].symbol }]));
  if (failed.length === 0) {
    const warnings = [...new Set(reports.flatMap(({ warning }) => warning?.split("\n") ?? []))].map((line) => `Warning: ${withLabels(line, fields)}.`);
    const isRepeat = reports.every(({ events = [], hold }) => hold?.status !== "expired" && events.some((event) => "duplicate" in event));
    const text = [...(isRepeat ? ["It was executed before, and counts once."] : []), ...warnings].join(" ");
    return { isDone: true, isInDoubt: false, kind: warnings.length === 0 ? "good" : "wait", title: done, text };
  }
  const isInDoubt = failed.some(({ status }) => status === "unknown");
  /** @param {Outcome} outcome */
  const why = ({ reason, detail, events, hold }) => {
    if (reason === "hold_ended" && hold !== undefined) return `The hold ${hold.status === "expired" ? "has expired" : `was ${hold.status}`} meanwhile.`;
    const own = events?.[0]?.event === "adjustment_rejected" && detail ? null : REASONS[reason ?? ""];
    return own ?? (detail && reason !== "key_revoked" ? sentence(withLabels(detail, fields)) : inWords(reason));
  };
  const lines = failed.slice(0, MOST_NAMED).map((each) => (commands.length === 1 ? why(each) : `${each.symbol}: ${why(each)}`));
  if (failed.length > MOST_NAMED) lines.push(`And ${failed.length - MOST_NAMED} more.`);
  const accepted = reports.length - failed.length;
  if (accepted > 0) lines.unshift(`Done for ${accepted} of ${reports.length}.`);
  const title = isInDoubt ? "Outcome unknown" : accepted > 0 ? "Partly done" : "Not done";
  return { isDone: false, isInDoubt, kind: isInDoubt ? "wait" : "bad", title, text: lines.join(" ") };
}
