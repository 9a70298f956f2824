// The view "Group" of the operator's page: accounts, keys, deposits and cards from a roster, as `raftbook account import` makes them.

import { card } from "./cards.js";
import { keysOf } from "./keys.js";
import { readRoster } from "./roster.js";
import { counted, panel } from "../admin/parts.js";
import { button, Table } from "../basics/table.js";
import { messageOf } from "../basics/checks.js";
import { element, setText } from "../basics/dom.js";
import { grouped } from "../basics/format.js";
import { inWords, sentence } from "../basics/reasons.js";

/** @typedef {V1.Person & {key?: import("./keys.js").GroupKey}} Member */
/** @typedef {{line: number, command: Command, deposit?: V1.RosterDeposit}} Work */

const KEY_WORDS = { new: "new", exists: "exists", foreign: "made with another admin key" };
const LOOPBACK = /^(localhost|127\.[\d.]+|\[::1\])$/;
const PSEUDONYM = /^trader-[0-9a-f]{10}$/;
const NAMINGS = { "": "Pseudonyms, or a column account", pseudonyms: "Only pseudonyms", names: "Names, stored for ever" };
const NAMES = {
  hidden: "the accounts are pseudonyms, and the exchange stores no name; keep the roster and your admin key, which show whose they are",
  stored: "some accounts are no pseudonyms; the exchange stores them for ever, and a ranking shows them",
};
/** After these refusals, the reference of a deposit is used up, and every import has the same reference. */
const FINAL_REASONS = new Set(["duplicate_reference", "unknown_asset", "quantity_too_precise", "out_of_range"]);

/** @param {Venue} venue @param {Credentials} credentials @returns {View} */
export function groupView(venue, credentials) {
  const file = element("input", { type: "file", name: "roster" });
  const deposits = element("input", { name: "deposits", placeholder: "1000USD 10ACME", spellcheck: "false", autocapitalize: "off" });
  const columns = element("input", { name: "columns", placeholder: "name=Pupil; email=Contact", spellcheck: "false", autocapitalize: "off" });
  const address = element("input", { name: "address", value: location.origin, spellcheck: "false", autocapitalize: "off" });
  const encoding = element("input", { name: "encoding", placeholder: "cp1252", spellcheck: "false", autocapitalize: "off" });
  const naming = element("select", { name: "naming" }, ...Object.entries(NAMINGS).map(([value, text]) => element("option", { value }, text)));
  const namesakes = element("input", { type: "checkbox", name: "namesakes" });
  const used = element("input", { type: "checkbox", name: "used_accounts" });
  /** @param {string} label @param {string} hint @param {HTMLElement} input */
  const entry = (label, hint, input) => element("label", { class: "entry" }, element("span", {}, label, element("small", {}, hint)), input);
  const form = element("div", { class: "roster" }, entry("Roster", "CSV or a workbook", file), entry("Columns", "optional", columns), entry("For everybody", "optional", deposits), entry("Address of the trading page", "for the links", address));
  form.append(entry("Accounts", "for new people", naming), entry("Encoding", "if not Unicode", encoding));
  form.append(element("label", { class: "check" }, namesakes, "Namesakes are different people"), element("label", { class: "check" }, used, "Accounts in use may be given out"));
  const report = element("p", { class: "roster-report", role: "status" });
  /** @type {Table<Member>} */
  const table = new Table({
    columns: [
      { title: "Name", cell: ({ name }) => element("bdi", {}, name) },
      { title: "Account", cell: ({ account }) => account },
      { title: "Deposits", cell: (person) => person.deposits.map(({ amount, asset, is_done }) => `${grouped(amount)} ${asset}${is_done ? " (before)" : ""}`).join(", ") },
      { title: "Key", cell: ({ key }) => (key === undefined ? "none" : KEY_WORDS[key.state]) },
    ],
    key: ({ account }) => account,
    empty: "Choose a list with a column such as name or email. Pseudonyms need an admin key.",
  });
  const cards = element("div", { class: "cards" });
  const cardsPanel = panel("Cards", [button("Print", () => print(), "primary")], cards);
  let isBusy = false;
  /** The doubt that the operator has read. @type {string | null} */
  let shownDoubt = null;

  /** @param {NoticeKind} kind @param {...string} lines */
  const tell = (kind, ...lines) => {
    report.dataset.kind = kind;
    setText(report, lines.map(sentence).join("\n"));
  };
  const clear = () => {
    tell("plain");
    shownDoubt = null;
    table.show([]);
    cards.replaceChildren();
    cardsPanel.hidden = true;
  };
  /**
   * An import reads the roster again, so that it adds only what is missing at that moment.
   * @param {boolean} wantsImport
   */
  const run = async (wantsImport) => {
    if (isBusy) return;
    isBusy = form.inert = true;
    const readDoubt = shownDoubt;
    clear();
    try {
      const page = pageOf(address.value);
      const choices = { encoding: encoding.value.trim(), naming: naming.value, namesakes: namesakes.checked, used_accounts: used.checked };
      const { people, notes, doubt } = await plan(venue, credentials.key, file.files?.[0], deposits.value, columns.value, choices);
      // The order of a roster is often that of the names, and the log would show it.
      const work = [...people].sort((one, other) => (one.account < other.account ? -1 : 1)).flatMap(workFor);
      const isForReal = wantsImport && (doubt === null || doubt === readDoubt);
      shownDoubt = doubt;
      if (doubt !== null && !isForReal) notes.push(`warning: ${doubt}; to go on, press Import`);
      table.show(people);
      if (isForReal) await send(venue, work).finally(() => table.show(people));
      const keyCount = work.filter(({ deposit }) => deposit === undefined).length;
      const depositCount = work.filter(({ deposit }) => deposit?.is_done === false).length;
      const what = `${counted(keyCount, "key")} and ${counted(depositCount, "deposit")}`;
      tell("plain", isForReal ? `Imported: ${what}` : `Nothing has changed yet. The import will add ${what}`, ...notes, ...warnings(people, page));
      if (isForReal) cards.append(...people.filter(({ key }) => key?.state !== "foreign").map((person) => card(person, person.key?.text, page.origin)));
      cardsPanel.hidden = cards.childElementCount === 0;
    } catch (error) {
      tell("bad", ...messageOf(error).split("\n"));
    }
    isBusy = form.inert = false;
  };
  form.addEventListener("input", clear);
  file.addEventListener("input", () => {
    namesakes.checked = used.checked = false; // They were meant for the last file.
  });
  clear();
  const tools = [element("a", { href: "/ranking" }, "Ranking"), button("Check", () => run(false)), button("Import", () => run(true), "primary")];
  return { panels: [panel("Group", tools, form, report, table.node), cardsPanel], refresh: () => {} };
}

/** @param {string} text */
function pageOf(text) {
  const page = URL.canParse(text) ? new URL(text) : null;
  if (page?.protocol === "https:" || (page?.protocol === "http:" && LOOPBACK.test(page.hostname))) return page;
  throw new Error("write an address such as https://exchange.example.com; on other machines, browsers sign with a key only over https");
}

/**
 * The people of the roster, each with a `key` if an admin key is in use. This changes nothing.
 * The operator must read a `doubt` before the import.
 * @param {Venue} venue
 * @param {Key | null} admin
 * @param {File | undefined} file
 * @param {string} deposits
 * @param {string} columns
 * @param {import("./roster.js").Choices} choices
 * @returns {Promise<{people: Member[], notes: string[], doubt: string | null}>}
 */
async function plan(venue, admin, file, deposits, columns, choices) {
  const { people, notes, isHidden, listed } = await readRoster(venue.api, admin, file, deposits, columns, choices);
  const keys = admin === null ? null : await keysOf(people, admin, listed);
  const members = people.map((person) => ({ ...person, key: keys?.get(person.account) }));
  return { people: members, notes: [isHidden ? NAMES.hidden : NAMES.stored, ...notes], doubt: keys && doubtOf(members, keys) };
}

/** @param {Member[]} people @param {Map<string, import("./keys.js").GroupKey>} keys Of all rosters. */
function doubtOf(people, keys) {
  const newCount = people.filter(({ key }) => key?.state === "new").length;
  const hasForeign = [...keys].some(([account, { state }]) => state === "foreign" && PSEUDONYM.test(account));
  return hasForeign && newCount === people.length ? "another admin key has given pseudonyms here; if these are the same people, use that key, since yours gives them second accounts and deposits" : null;
}

/**
 * What a person lacks, each as {line, command}, and with the `deposit` of the roster if it is one.
 * @param {Member} member @returns {Work[]}
 */
function workFor({ line, account, key, deposits }) {
  /** @param {V1.RosterDeposit} rosterDeposit @returns {Command} */
  const commandOf = ({ asset, amount, reference }) => ({ op: "deposit", account, asset, amount, reference });
  const missing = deposits.filter(({ is_done }) => !is_done).map((deposit) => ({ line, command: commandOf(deposit), deposit }));
  return key?.command !== undefined ? [{ line, command: key.command }, ...missing] : missing;
}

/**
 * Marks a deposit as done if another import made it first.
 * @param {Venue} venue @param {Work[]} work
 */
async function send(venue, work) {
  const reports = await venue.submit(work.map(({ command }) => command));
  reports.forEach(({ status, events = [] }, index) => {
    const { deposit } = work[index];
    if (deposit !== undefined && status === "accepted" && events.some((event) => "duplicate" in event)) deposit.is_done = true;
  });
  const first = reports.findIndex(({ status }) => status !== "accepted");
  if (first === -1) return;
  const { detail, reason } = reports[first];
  const { line, deposit } = work[first];
  const advice =
    deposit !== undefined && FINAL_REASONS.has(reason ?? "")
      ? `No import can make this deposit any more. Give this person 0 in a column ${deposit.asset} of the roster, import again, and make the deposit under Accounts`
      : "Import again: that adds only what is missing";
  throw new Error(`The import is incomplete\nLine ${line}: ${detail ?? inWords(reason)}\n${advice}`);
}

/** @param {Member[]} people @param {URL} page */
function warnings(people, page) {
  const lines = people.filter(({ key }) => key?.state === "foreign").map(({ account, key }) => `no card for ${account}: import with the admin key that made its key, or revoke ${key?.keyId} first`);
  if (people[0].key === undefined) lines.push("the cards have no keys, since no admin key is in use; everybody can trade for every account");
  if (LOOPBACK.test(page.hostname)) lines.push(`the links lead to ${page.origin}, which only this machine can reach`);
  return lines;
}
