// For each asset: what has come in, and where it is. Also holds, corrections, dividends, and the exports for a spreadsheet.

import { adjustmentsPanel, tradesPanel } from "./adjustments.js";
import { ask } from "./forms.js";
import { endedHoldsPanel, holdsPanel } from "./holds.js";
import { amounts, panel } from "./parts.js";
import { button, Table } from "../basics/table.js";
import { saveCsv } from "../basics/csv.js";
import { element } from "../basics/dom.js";
import { grouped, showUnits, unitsOf } from "../basics/format.js";
import { shorter } from "../trading/funds.js";

const TOTALS = { texts: ["asset"], numbers: ["net_deposits", "balances", "collateral", "credit_limits", "fee_balances", "fees_earned"] };
const BALANCES = { texts: ["account", "asset"], numbers: ["balance", "held", "credit_limit", "free"] };

/** @param {Venue} venue @returns {View} */
export function moneyView(venue) {
  /** @type {Table<V1.AssetTotals>} */
  const table = new Table({
    columns: [
      { title: "Asset", cell: ({ asset }) => element("b", {}, asset) },
      amounts("Deposits less withdrawals", "net_deposits"),
      amounts("Balances", "balances"),
      amounts("Collateral", "collateral"),
      { title: "Check", isNumber: true, cell: check },
      amounts("Credit given", "credit_limits"),
      { title: "Debts", isNumber: true, cell: ({ debts }) => (debts === undefined ? "–" : shorter(grouped(debts))) },
      amounts("In fee accounts", "fee_balances"),
      amounts("Fees earned", "fees_earned"),
    ],
    key: ({ asset }) => asset,
    empty: "No assets. Orders need no money.",
  });
  const note = element("p", { class: "note" }, "Balances and collateral add up to the deposits less the withdrawals. The fees earned come from the history of this node, and are unknown if it lacks a part or has one in an earlier format.");
  const tools = [
    button("Export totals", async () => saveCsv("money.csv", TOTALS, (await venue.read("/v1/money")).map(({ debtors: _, ...totals }) => totals))),
    button("Export balances", async () => saveCsv("balances.csv", BALANCES, await venue.read("/v1/balances"))),
    button("Add asset", () => addAsset(venue), "primary"),
  ];
  const lists = [holdsPanel(venue), endedHoldsPanel(venue), adjustmentsPanel(venue), tradesPanel(venue)];
  const refresh = () => Promise.all([venue.read("/v1/money").then((totals) => table.show(totals)), ...lists.map((each) => each.refresh())]);
  return { panels: [panel("Money", tools, table.node, note), ...lists.map(({ node }) => node)], refresh };
}

/** @param {V1.AssetTotals} totals */
function check(totals) {
  const decimals = totals.net_deposits.split(".")[1]?.length ?? 0;
  const [cameIn, balances, collateral] = [totals.net_deposits, totals.balances, totals.collateral].map((text) => unitsOf(text, decimals));
  const missing = cameIn - balances - collateral;
  return element("span", { class: missing === 0n ? "buy-text" : "sell-text" }, missing === 0n ? "Adds up" : `Off by ${showUnits(missing, decimals)}`);
}

/** @param {Venue} venue */
function addAsset(venue) {
  return ask(venue, {
    title: "Add an asset",
    text: "An asset cannot be removed. Its decimals are fixed once it is in use.",
    fields: [
      { name: "asset", label: "Name", placeholder: "USD", required: true },
      { name: "decimals", label: "Decimals", type: "number", min: 0, value: 2, required: true },
    ],
    yes: "Add",
    commands: (values) => [{ op: "add_asset", ...values }],
    done: ({ asset }) => `${asset} was added`,
  });
}
