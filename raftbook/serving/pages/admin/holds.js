// The open holds, which the operator can release.

import { ask } from "./forms.js";
import { amounts, MOST_ROWS, panel, Table } from "./parts.js";
import { element } from "../basics/dom.js";
import { grouped, showMoment } from "../basics/format.js";

/**
 * The holds of the venue, or those of one account.
 * @param {Venue} venue @param {string} [account]
 */
export function holdsPanel(venue, account) {
  /** @type {Table<V1.Hold>} */
  const table = new Table({
    columns: [
      { title: "Account", cell: (hold) => element("b", {}, hold.account) },
      { title: "Reference", cell: ({ reference }) => reference },
      amounts("Amount", "amount"),
      { title: "Asset", cell: ({ asset }) => asset },
      { title: "For", cell: ({ to_account: payee }) => payee ?? "a withdrawal" },
      { title: "Since", cell: ({ created_at: time }) => showMoment(time) },
      { title: "Expires", cell: ({ expire_time: time }) => (time === undefined ? "never" : showMoment(time)) },
    ],
    key: (hold) => `hold ${hold.account} ${hold.reference}`,
    actions: (hold) => ({ Release: () => release(venue, hold) }),
    empty: "No open holds.",
  });
  const more = element("p", { class: "note", hidden: true }, `These are the first ${MOST_ROWS}. An account's page lists its own, and the command raftbook holds lists all.`);
  const refresh = async () => {
    const holds = await venue.read(`/v1/holds?limit=${MOST_ROWS + 1}${account === undefined ? "" : `&account=${encodeURIComponent(account)}`}`);
    table.show(holds.slice(0, MOST_ROWS));
    more.hidden = holds.length <= MOST_ROWS;
  };
  return { node: panel("Open holds", [], table.node, more), refresh };
}

/** @param {Venue} venue @param {V1.Hold} hold */
function release(venue, { account, reference, amount, asset }) {
  return ask(venue, {
    title: `Release ${grouped(amount)} ${asset} of ${account}?`,
    text: `The money is free again, and nobody can capture ${reference} any more. If a provider may still pay it out, wait for its answer.`,
    isDangerous: true,
    yes: "Release",
    commands: () => [{ op: "release", account, reference }],
    done: () => `${reference} was released`,
  });
}
