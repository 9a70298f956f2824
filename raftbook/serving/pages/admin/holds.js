// The holds of the venue. The operator can search and release the open ones, and look up those that have ended.

import { ask } from "./forms.js";
import { panel } from "./parts.js";
import { element } from "../basics/dom.js";
import { grouped, showMoment } from "../basics/format.js";
import { BY_TIME, PagedTable } from "../basics/paged_table.js";
import { Table } from "../basics/table.js";
import { ACCOUNT } from "../frame/accounts.js";
import { HOLD_COLUMNS, keyOfHold, stillHeld } from "../statement/held.js";
import { shorter } from "../trading/funds.js";

/** A search looks at all holds, so it is repeated less often than the view. */
const SEARCH_INTERVAL_MS = 10_000;
const ENDED_HOLDS_SHOWN = 10;
const NO_MATCH = "No hold matches. Enter the whole name, with the same upper and lower case.";
/** @type {Column<V1.Hold>} */
const OWNER = { title: "Account", cell: ({ account }) => element("a", { href: `#accounts/${account}` }, element("b", {}, account)) };

/** No name or reference has other characters, and the node would refuse them. @param {HTMLInputElement} input */
const searched = (input) => encodeURIComponent(input.value.trim().replace(/[^!-~]/g, "?"));

/** @param {Venue} venue */
export function holdsPanel(venue) {
  const { reference, amount, payee, since, expiry } = HOLD_COLUMNS;
  const table = new PagedTable(venue.api, /** @type {Table<V1.Hold>} */ (new Table({
    columns: [OWNER, reference, amount, payee, since, expiry],
    key: keyOfHold,
    actions: (hold) => ({ Release: () => release(venue, hold).then(reload) }),
    empty: "No open holds.",
  })));
  const search = element("input", { type: "search", placeholder: "Account or reference", "aria-label": "Find holds by their whole account, payee or reference", maxlength: 255 });
  const refresh = () => void (searched(search) === "" ? table.load("/v1/holds?") : table.load(`/v1/holds?search=${searched(search)}`, { keepMs: SEARCH_INTERVAL_MS, empty: `${NO_MATCH} It may also have ended.` }));
  function reload() {
    table.expire();
    refresh();
  }
  search.addEventListener("input", refresh);
  return { node: panel("Open holds", [search], table.node), refresh };
}

/** The history finds a reference only within its account. @param {Venue} venue */
export function endedHoldsPanel(venue) {
  /** @type {Table<V1.Hold>} */
  const rows = new Table({
    columns: [
      OWNER,
      HOLD_COLUMNS.reference,
      { title: "Amount", isNumber: true, cell: ({ amount, asset }) => `${shorter(grouped(amount))} ${asset}` },
      HOLD_COLUMNS.payee,
      { title: "End", cell: ({ status, captured_amount: paid, asset }) => [paid && `${shorter(grouped(paid))} ${asset} captured`, status !== "captured" && status].filter(Boolean).join(", then ") },
      { title: "When", cell: ({ ended_at: time = 0 }) => showMoment(time) },
    ],
    key: (hold) => `ended ${keyOfHold(hold)} ${hold.created_at}`,
    actions: () => ({}), // On a phone, a table with actions becomes cards.
    empty: "No hold has ended.",
  });
  const table = new PagedTable(venue.api, rows, { turns: BY_TIME, pageRows: ENDED_HOLDS_SHOWN });
  const [account, reference] = ["Account", "Reference"].map((name) => element("input", { type: "search", placeholder: name, "aria-label": `${name} of an ended hold`, maxlength: 255 }));
  const refresh = () => {
    const [owner, name] = [account.value.trim(), searched(reference)];
    if (owner + name === "") table.load("/v1/ended-holds?");
    else if (ACCOUNT.test(owner)) table.load(`/v1/ended-holds?account=${owner}${name && `&reference=${name}`}`, { keepMs: SEARCH_INTERVAL_MS, empty: NO_MATCH });
    else table.clear([], owner === "" ? "Enter the account too, since each account has its own references." : NO_MATCH);
  };
  for (const input of [account, reference]) input.addEventListener("input", refresh);
  return { node: panel("Ended holds", [account, reference], table.node), refresh };
}

/** @param {Venue} venue @param {V1.Hold} hold */
export function release(venue, hold) {
  const { account, reference, asset } = hold;
  return ask(venue, {
    title: `Release ${shorter(grouped(stillHeld(hold)))} ${asset} of ${account}?`,
    text: `The money is free again, and nobody can capture ${reference} any more. If a provider may still pay it out, wait for its answer.`,
    isDangerous: true,
    yes: "Release",
    commands: () => [{ op: "release", account, reference }],
    done: (_, [{ hold: ended }]) => `${reference} ${ended?.status === "expired" ? "has expired" : "was released"}`,
  });
}
