// The open holds of the venue, which the operator can search and release.

import { ask } from "./forms.js";
import { panel } from "./parts.js";
import { element } from "../basics/dom.js";
import { grouped } from "../basics/format.js";
import { HOLD_COLUMNS, keyOfHold, stillHeld } from "../statement/held.js";
import { PagedTable } from "../statement/paged_table.js";
import { shorter } from "../trading/funds.js";

/** A search looks at all holds, so it is repeated less often than the view. */
const SEARCH_INTERVAL_MS = 10_000;

/** @param {Venue} venue */
export function holdsPanel(venue) {
  const { reference, amount, payee, since, expiry } = HOLD_COLUMNS;
  /** @type {PagedTable<V1.Hold>} */
  const table = new PagedTable(venue.api, {
    columns: [{ title: "Account", cell: ({ account }) => element("a", { href: `#accounts/${account}` }, element("b", {}, account)) }, reference, amount, payee, since, expiry],
    key: keyOfHold,
    actions: (hold) => ({ Release: () => release(venue, hold).then(reload) }),
    empty: "No open holds.",
  }, ["Back", "More"]);
  const search = element("input", { type: "search", placeholder: "Account or reference", "aria-label": "Find holds by their whole account, payee or reference", maxlength: 255 });
  const refresh = () => {
    // No name or reference has other characters, and the node would refuse them.
    const text = search.value.trim().replace(/[^!-~]/g, "?");
    table.load(`/v1/holds?${text === "" ? "" : `search=${encodeURIComponent(text)}`}`, { keepMs: text === "" ? 0 : SEARCH_INTERVAL_MS });
  };
  function reload() {
    table.expire();
    refresh();
  }
  search.addEventListener("input", refresh);
  return { node: panel("Open holds", [search], table.node), refresh };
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
