// All accounts, page by page, and one account with its limits, statement, positions, orders and keys.

import { block, cancelAll, changeCredit, createKey, revokeKey, transfer, unblock } from "./account_actions.js";
import { ownFeesPanel } from "./account_fees.js";
import { accountLimits, venueLimits } from "./account_limits.js";
import { tradesPanel } from "./adjustments.js";
import { release } from "./holds.js";
import { facts, numbers, panel, POSITION_COLUMNS, statusPill } from "./parts.js";
import { PagedTable } from "../basics/paged_table.js";
import { button, Table } from "../basics/table.js";
import { element } from "../basics/dom.js";
import { grouped } from "../basics/format.js";
import { TYPE_WORDS } from "../basics/reasons.js";
import { ACCOUNT } from "../frame/accounts.js";
import { Statement } from "../statement/statement.js";
import { shorter } from "../trading/funds.js";
import { lifeOf } from "../trading/own_orders_view.js";

const PAGE = 100;
const MOST_NAMED = 3;
const MOST_BUSY = 3;

/** @param {Venue} venue @param {string | null} account @returns {View} */
export function accountsView(venue, account) {
  return account === null ? allAccounts(venue) : oneAccount(venue, account);
}

/** @param {Venue} venue */
function allAccounts(venue) {
  /** @type {Table<V1.AccountSummary>} */
  const table = new Table({
    columns: [
      { title: "Account", cell: ({ account }) => element("a", { href: `#accounts/${account}` }, element("b", {}, account)) },
      { title: "Status", cell: ({ status }) => statusPill(status) },
      { title: "Balances", cell: ({ balances }) => some(balances.map(({ balance, asset }) => `${shorter(grouped(balance))} ${asset}`)) },
      { title: "Positions", cell: ({ positions }) => some(positions.map(({ quantity, symbol }) => `${grouped(quantity)} ${symbol}`)) },
      numbers("Open orders", "open_orders"),
      { title: "Keys", isNumber: true, cell: ({ key_ids: ids }) => String(ids.length) },
    ],
    key: ({ account }) => account,
    actions: ({ account, status }) => ({
      Deposit: () => transfer(venue, "deposit", account),
      Withdraw: () => transfer(venue, "withdraw", account),
      Credit: () => changeCredit(venue, account),
      "Cancel orders": () => cancelAll(venue, account),
      ...(status === "blocked" ? { Unblock: () => unblock(venue, account) } : { Block: () => block(venue, account) }),
    }),
    empty: "No accounts. The first deposit opens one.",
  });
  const busiest = keyTable(venue);
  const traffic = panel("Busiest keys at this node", [], busiest.node);
  const limits = venueLimits(venue);
  const from = element("input", { type: "search", placeholder: "Go to a name", "aria-label": "Show accounts from this name on", maxlength: 36 });
  from.addEventListener("input", venue.refresh);
  const paged = new PagedTable(venue.api, table, { pageRows: PAGE });

  function loadAccounts() {
    const name = from.value.trim();
    if (name === "") return paged.load("/v1/accounts?");
    if (ACCOUNT.test(name)) return paged.load("/v1/accounts?", { start: name, empty: `There is no account ${name}, and none after it.` });
    return paged.clear([], `There is no account ${name}. Names have only A to Z, a to z, digits and . _ : -`);
  }

  async function refresh() {
    const [keys] = await Promise.all([venue.read("/v1/keys"), loadAccounts(), limits.refresh()]);
    const busy = keys.filter((key) => key.requests_last_minute && key.revoked_at === undefined).sort((a, b) => Number(b.requests_last_minute) - Number(a.requests_last_minute));
    busiest.show(busy.slice(0, MOST_BUSY));
    traffic.hidden = busy.length === 0;
  }

  return { panels: [...limits.panels, traffic, panel("Accounts", [from, button("New deposit", () => transfer(venue, "deposit"), "primary")], table.node)], refresh };
}

/** @param {Venue} venue @returns {Table<V1.ApiKey>} */
function keyTable(venue) {
  return new Table({
    columns: [
      { title: "Name", cell: (key) => key.name },
      { title: "Id", cell: (key) => key.key_id },
      { title: "Role", cell: (key) => key.role },
      { title: "Accounts", cell: ({ accounts }) => (accounts.length === 1 && accounts[0] !== "*" ? element("a", { href: `#accounts/${accounts[0]}` }, accounts[0]) : some(accounts)) },
      numbers("Requests/min", "requests_last_minute"),
    ],
    key: (key) => key.key_id,
    actions: (key) => ({ Revoke: () => revokeKey(venue, key) }),
    empty: "No keys.",
  });
}

/** @param {string[]} texts */
function some(texts) {
  const more = texts.length > MOST_NAMED ? [`${texts.length - MOST_NAMED} more`] : [];
  return [...texts.slice(0, MOST_NAMED), ...more].join(" · ") || "–";
}

/** @param {Venue} venue @param {string} account */
function oneAccount(venue, account) {
  /**
   * @template {string} Name
   * @param {string} title @param {Name} name @returns {Column<Record<Name, string>>}
   */
  const text = (title, name) => ({ title, cell: (item) => item[name] });
  const state = facts();
  const statement = new Statement(venue.api, {
    ofBalance: (balance) => ({ Withdraw: () => transfer(venue, "withdraw", account, balance.asset), Credit: () => changeCredit(venue, account, balance) }),
    ofHold: (hold) => ({ Release: () => release(venue, hold) }),
  });
  /** @type {Table<V1.Position>} */
  const positions = new Table({
    columns: [text("Contract", "symbol"), ...POSITION_COLUMNS],
    key: ({ symbol }) => symbol,
    empty: "No positions.",
  });
  /** @type {Table<V1.Order>} */
  const orders = new Table({
    columns: [
      text("Instrument", "symbol"),
      { title: "Side", cell: ({ side }) => element("span", { class: `${side}-text` }, side === "buy" ? "Buy" : "Sell") },
      { title: "Type", cell: ({ order_type: type }) => TYPE_WORDS[type] ?? type },
      ...[numbers("Price", "price"), numbers("Stop price", "stop_price"), numbers("Runs at", "trigger_price"), numbers("Quantity", "quantity"), numbers("Displayed", "display_quantity"), numbers("Filled", "filled_quantity")],
      { title: "Time in force", cell: lifeOf },
    ],
    key: (order) => order.order_id,
    empty: "No open orders.",
  });
  const open = new PagedTable(venue.api, orders, { pageRows: PAGE, cursorName: "from_order_id" });
  const keys = keyTable(venue);
  const limits = accountLimits(venue, account);
  const fees = ownFeesPanel(venue, account);
  const fills = tradesPanel(venue, account);
  const blocking = button("Block", () => block(venue, account));
  const unblocking = button("Unblock", () => unblock(venue, account));

  async function refresh() {
    const name = encodeURIComponent(account);
    statement.refresh(account); // A slow history must not delay the rest.
    const [{ status, warning, fees: rates }, held, allKeys] = await Promise.all([
      venue.readSome(`/v1/accounts/${name}`, { ended: 0 }),
      venue.read(`/v1/positions?account=${name}`),
      venue.read("/v1/keys"),
      open.load(`/v1/orders?account=${name}`),
      limits.refresh(),
      fills.refresh(),
    ]);
    state.show({ Status: status === "blocked" ? "Blocked" : "Active", ...(warning !== undefined && { Warning: warning }) });
    blocking.hidden = status === "blocked";
    unblocking.hidden = !blocking.hidden;
    await fees.show(rates);
    positions.show(held);
    keys.show(allKeys.filter((key) => key.revoked_at === undefined && key.accounts.includes(account)));
  }

  return {
    panels: [
      panel(`Account ${account}`, [blocking, unblocking], state.node),
      ...limits.panels,
      fees.node,
      panel("Positions", [], positions.node),
      panel("Open orders", [button("Cancel orders", () => cancelAll(venue, account))], orders.node),
      panel("Keys", [button("New key", () => createKey(venue, account))], keys.node),
      panel("Statement", [button("Give credit", () => changeCredit(venue, account)), button("Deposit", () => transfer(venue, "deposit", account), "primary")], statement.node),
      fills.node,
    ],
    refresh,
  };
}
