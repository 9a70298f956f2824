// The limits of accounts: a panel that shows and sets those of the venue, and one for those of an account.

import { ask, WrongInput } from "./forms.js";
import { facts, panel } from "./parts.js";
import { button } from "../basics/table.js";
import { grouped } from "../basics/format.js";

/** @typedef {"max_open_orders" | "allowance"} Limit */

const NOT_SET = "Not set. Run raftbook cluster upgrade.";

/** @param {Venue} venue @returns {View} */
export function venueLimits(venue) {
  const shown = facts();
  const read = async () => (await venue.read("/v1/cluster")).account_limits;
  const change = async () => {
    const limits = await read();
    await changeLimits(venue, null, (name) => limits?.[name] ?? undefined);
  };

  async function refresh() {
    const limits = await read();
    /** @param {Limit} name */
    const text = (name) => {
      const most = limits?.[name] ?? null;
      return most === null ? NOT_SET : most === 0 ? "No limit" : grouped(most);
    };
    shown.show({ "Open orders": text("max_open_orders"), Allowance: text("allowance") });
  }

  return { panels: [panel("Limits of each account", [button("Change limits", change)], shown.node)], refresh };
}

/** @param {Venue} venue @param {string} account @returns {View} */
export function accountLimits(venue, account) {
  const shown = facts();
  const read = async () => (await venue.read(`/v1/usage?account=${encodeURIComponent(account)}`))[0];
  const change = async () => {
    const usage = await read();
    await changeLimits(venue, account, (name) => (usage.own_limits.includes(name) ? usage[name] : undefined));
  };
  const reset = button("Use the venue's", () => venue.run([{ op: "set_account_limits", account }], `${account} has the limits of the venue`));

  async function refresh() {
    const usage = await read();
    /** @param {number} used @param {Limit} name */
    const text = (used, name) => `${grouped(used)}${usage[name] === 0 ? ", no limit" : ` of ${grouped(usage[name])}`}${usage.own_limits.includes(name) ? " (its own)" : ""}`;
    shown.show({ "Open orders": text(usage.open_orders, "max_open_orders"), Allowance: text(usage.allowance_held + usage.allowance_used, "allowance") });
    reset.hidden = usage.own_limits.length === 0;
  }

  return { panels: [panel("Limits", [reset, button("Change limits", change)], shown.node)], refresh };
}

/**
 * Without an `account`, it changes the limits of the venue. `present(name)` is what the form begins with.
 * @param {Venue} venue @param {string | null} account @param {(name: Limit) => number | undefined} present
 */
function changeLimits(venue, account, present) {
  const whose = account ?? "each account";
  /** @param {Limit} name @param {string} label @param {string} hint */
  const field = (name, label, hint) => ({ name, label, hint, type: "number", min: 0, step: 1, value: present(name), isWide: true });
  return ask(venue, {
    title: `Limits of ${whose}`,
    text: `0 means no limit. An empty field changes nothing. Open orders stay as they are.${account === null ? " An account with limits of its own keeps them." : ""}`,
    fields: [field("max_open_orders", "Open orders", "in all instruments"), field("allowance", "Allowance", "for iceberg refills and searches")],
    yes: "Save",
    commands: (values) => {
      if (Object.values(values).every((value) => value === undefined)) throw new WrongInput("Enter at least one limit.");
      return [{ op: "set_account_limits", ...(account !== null && { account }), ...values }];
    },
    done: () => `The limits of ${whose} were changed`,
  });
}
