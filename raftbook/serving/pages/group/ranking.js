// The ranking for a projector: /ranking, or /ranking?in=USD&settled&without=maker&since=2027-02-01&price=ACME=50. It asks the node again every few seconds.

import { messageOf } from "../basics/checks.js";
import { byId, element, setText } from "../basics/dom.js";
import { grouped, rounded } from "../basics/format.js";
import { keyProblem, sentence } from "../basics/reasons.js";
import { Api, Refused } from "../connection/api.js";
import { NodeList } from "../connection/nodes.js";
import { Credentials } from "../connection/signing.js";
import { recentAccounts } from "../frame/accounts.js";
import { startKeyDialog } from "../frame/key_dialog.js";
import { takeLink } from "../frame/link.js";
import { readRoster } from "./roster.js";

const INTERVAL_MS = 3_000;
const ROWS_PER_TABLE = 15;
const LEADING_RANKS = 3;
const SHOWN_DIGITS = 8;
const SANDBOX_TRADERS = ["sandbox-maker", "sandbox-taker"];
const KEY = { role: "read", advice: "A read key is enough if the operator has turned the ranking on." };
/** The end of an account that a roster has named. */
const TAG = /(?=-[0-9a-f]{4}$)/;

const credentials = new Credentials(sessionStorage, localStorage);
takeLink(credentials);
const api = new Api(new NodeList(location.origin), credentials);
const asked = new URLSearchParams(location.search);
const asset = asked.get("in") ?? asked.get("asset");
const query = new URLSearchParams([...asked].filter(([name]) => ["settled", "without", "since"].includes(name)));
if (asked.has("price")) query.set("price", asked.getAll("price").join());
if (asset !== null) query.set("asset", asset);
const openKeyDialog = startKeyDialog(credentials, KEY, load);
/** The dialog opens once for each key that is refused. @type {Key | null | undefined} */
let refusedKey;
/** The names of the open roster, by account. @type {Map<string, string>} */
let names = new Map();
/** The accounts of the key, or without a key the last one of the trading page. @type {{key?: Key | null, accounts: string[]}} */
let own = { accounts: [] };

/** Unless the address names an asset, the values are in the quote asset of most markets. */
async function ranking() {
  if (!query.has("asset")) {
    const quotes = (await api.get("/v1/instruments")).document.flatMap((each) => each.quote_asset ?? []);
    const count = (/** @type {string} */ name) => quotes.filter((each) => each === name).length;
    if (quotes.length > 0) query.set("asset", [...new Set(quotes)].sort((one, other) => count(other) - count(one))[0]);
  }
  /** @type {V1.Ranking} */
  const found = (await api.get(String(query) === "" ? "/v1/ranking" : `/v1/ranking?${query}`)).document;
  const { key } = credentials;
  if (own.key !== key) {
    // A venue without keys refuses this, and the ranking does without the mark.
    const accounts = key === null ? recentAccounts().slice(0, 1) : await api.get("/v1/key").then(({ document }) => document.accounts, (error) => (error instanceof Refused && error.status < 429 ? [] : null));
    own = accounts === null ? { accounts: [] } : { key, accounts };
  }
  // The parameter `without` would replace the operator's own list, so the page leaves out a sandbox's traders itself.
  const hidden = found.accounts.filter(({ account }) => api.isSandbox.value && SANDBOX_TRADERS.includes(account));
  const shown = found.accounts.filter((each) => !hidden.includes(each));
  return { ...found, accounts: shown.map((each) => ({ ...each, rank: each.rank - hidden.filter(({ rank }) => rank < each.rank).length })) };
}

async function showNames() {
  const { key } = credentials;
  if (key !== null && key.role !== "admin") throw new Error("enter the admin key of the import under Key first; the names stay when you change back to this key");
  // Nothing is imported here, so the checks that protect an import do not apply.
  const choices = { encoding: byId("names-encoding").value.trim(), naming: key === null ? "names" : "pseudonyms", namesakes: true, used_accounts: true };
  const { people } = await readRoster(api, key, byId("names-file").files?.[0], "", byId("names-columns").value, choices);
  const [found, now] = [new Map(people.map(({ account, name }) => [account, name])), await ranking()];
  if (!now.accounts.some(({ account }) => found.has(account))) throw new Error("nobody of this roster is in the ranking; use the same file, columns and admin key as for the import");
  names = found;
  show(now);
  byId("names-dialog").close();
}

byId("open-names").addEventListener("click", () => {
  setText(byId("names-error"), "");
  byId("names-dialog").showModal();
});
byId("names-cancel").addEventListener("click", () => byId("names-dialog").close());
byId("names-form").addEventListener("submit", (event) => {
  event.preventDefault();
  showNames().catch((error) => setText(byId("names-error"), sentence(messageOf(error))));
});

async function load() {
  let problem = "";
  try {
    show(await ranking());
  } catch (error) {
    if (!(error instanceof Refused)) problem = "The exchange does not answer, so these figures may be out of date.";
    else if (error.status === 401) problem = keyProblem(error.code, error.key);
    else if (error.code === "malformed" && asset === null && error.message.startsWith("asset")) problem = "The markets have no common asset. Add one to the address, such as /ranking?in=USD";
    else problem = error.message;
    if (error instanceof Refused && error.status === 401 && error.key === credentials.key && refusedKey !== error.key) {
      refusedKey = error.key;
      openKeyDialog(problem);
    }
  }
  setText(byId("problem"), problem);
  byId("problem").hidden = problem === "";
  byId("tables").classList.toggle("stale", problem !== "");
}

/** @param {V1.Ranking} ranking */
function show({ asset, ranked_by, accounts, warnings, settled }) {
  setText(byId("about"), `by ${ranked_by}, in ${asset}${settled ? ", settled results only" : ""} · ${grouped(accounts.length)} ${accounts.length === 1 ? "account" : "accounts"}`);
  const texts = withoutNeedlessZeros(accounts);
  const lastRank = accounts.at(-1)?.rank ?? 0;
  const tables = [];
  for (let start = 0; start < accounts.length; start += ROWS_PER_TABLE) {
    const head = element("tr", {}, ...["#", "Account", "Value", "Profit"].map((name) => element("th", { class: name.toLowerCase(), scope: "col" }, name)));
    const rows = accounts.slice(start, start + ROWS_PER_TABLE).map((standing) => row(standing, texts, lastRank));
    tables.push(element("table", {}, element("thead", {}, head), element("tbody", {}, ...rows)));
  }
  byId("tables").replaceChildren(...tables);
  byId("warnings").replaceChildren(...warnings.map((warning) => element("p", {}, `${warning}.`)));
}

/**
 * Returns a function that writes an amount with as many decimals as any amount needs, and at least two if it has them.
 * Beyond two decimals, it rounds so that the value of the middle account has SHOWN_DIGITS.
 * @param {V1.Standing[]} accounts @returns {(amount: string) => string}
 */
function withoutNeedlessZeros(accounts) {
  /** @param {string | null} amount */
  const needed = (amount) => (amount?.split(".")[1] ?? "").replace(/0+$/, "").length;
  const decimals = accounts.reduce((most, { value, profit }) => Math.max(most, needed(value), needed(profit)), 2);
  const wholeDigits = accounts[accounts.length >> 1]?.value.split(".")[0].length ?? 0;
  return (amount) => grouped(rounded(amount, Math.min(decimals, Math.max(2, SHOWN_DIGITS - wholeDigits)))).replace("-", "−");
}

/** @param {V1.Standing} standing @param {(amount: string) => string} text @param {number} lastRank */
function row({ rank, account, value, profit, unpriced }, text, lastRank) {
  const person = names.get(account);
  const [name, tag = ""] = person ? [person] : account.split(TAG);
  const sign = profit === null || !/[1-9]/.test(text(profit)) ? "none" : profit.startsWith("-") ? "loss" : "gain";
  const colour = { none: "soft", loss: "sell-text", gain: "buy-text" }[sign];
  return element(
    "tr",
    { class: rank <= LEADING_RANKS && rank < lastRank && "leading", "aria-current": own.accounts.includes(account) && "true" },
    element("td", {}, String(rank)),
    element("td", { class: "account" }, element("bdi", {}, name), element("small", {}, tag)),
    element("td", {}, [text(value), ...unpriced].join(" + ")),
    element("td", { class: colour }, profit === null ? "unknown" : `${sign === "gain" ? "+" : ""}${text(profit)}`),
  );
}

for (;;) {
  if (!document.hidden) await load();
  await api.pause(INTERVAL_MS);
}
