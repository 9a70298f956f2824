// Open holds: their columns, and how much of a balance's `held` is theirs. The rest is held by orders.

import { formatUnits, grouped, showMoment, unitsOf } from "../basics/format.js";
import { shorter } from "../trading/funds.js";

/** Without `isWhole`, the account has more holds than these. @typedef {{holds: V1.Hold[], isWhole: boolean}} OwnHolds */

const MOST_SUMMED = 1_000;

/** Below level 10, a hold has only its first amount and expiry. @param {V1.Hold} hold */
export const stillHeld = (hold) => hold.held_amount ?? hold.amount;

/** @type {Record<"owner" | "reference" | "amount" | "payee" | "since" | "expiry", Column<V1.Hold>>} */
export const HOLD_COLUMNS = {
  owner: { title: "From", cell: ({ account }) => account },
  reference: { title: "Reference", cell: ({ reference }) => reference },
  amount: { title: "Amount", isNumber: true, cell: (hold) => `${shorter(grouped(stillHeld(hold)))} ${hold.asset}` },
  payee: { title: "For", cell: ({ to_account: payee }) => payee ?? "a withdrawal" },
  since: { title: "Since", cell: ({ created_at: time }) => showMoment(time) },
  expiry: { title: "Expires", cell: ({ expire_time: first, expires_at: time = first }) => (time === undefined ? "never" : showMoment(time)) },
};

/** @param {V1.Hold} hold */
export const keyOfHold = ({ account, reference }) => `hold ${account} ${reference}`;

/** @param {Api} api @param {string} account @param {number} atLeast @returns {Promise<OwnHolds & {logIndex: number}>} */
export async function readHolds(api, account, atLeast) {
  const { document, nextCursor, logIndex } = await api.get(`/v1/holds?account=${encodeURIComponent(account)}&limit=${MOST_SUMMED}&at_least=${atLeast}`);
  return { holds: document, isWhole: nextCursor === null, logIndex };
}

/**
 * What orders hold of a balance, and what holds do, for people. Both are … while `own` is unknown, or older than the balance.
 * @param {V1.Balance} balance @param {OwnHolds | null} own
 */
export function heldParts({ asset, held }, own) {
  const decimals = held.split(".")[1]?.length ?? 0;
  const all = unitsOf(held, decimals);
  const byHolds = all === 0n ? 0n : own?.holds.reduce((sum, hold) => (hold.asset === asset ? sum + unitsOf(stillHeld(hold), decimals) : sum), 0n);
  if (byHolds === undefined || byHolds > all) return ["…", "…"];
  const [orders, holds] = [all - byHolds, byHolds].map((units) => shorter(grouped(formatUnits(units, decimals))));
  return own?.isWhole || byHolds === all ? [orders, holds] : [`at most ${orders}`, `at least ${holds}`];
}
