// The fees that one account has of its own. They override the instrument's, also after those change.

import { panel } from "./parts.js";
import { Table } from "../basics/table.js";

/** @param {Venue} venue @param {string} account */
export function ownFeesPanel(venue, account) {
  /** @param {string | undefined} rate */
  const percent = (rate = "0") => `${rate.replace(/(\.\d*?)0+$/, "$1").replace(/\.$/, "")}%`;
  /** @type {Table<V1.AccountFees & {usual?: V1.Instrument}>} */
  const table = new Table({
    columns: [
      { title: "Instrument", cell: ({ symbol }) => symbol },
      { title: "Maker fee", isNumber: true, cell: ({ maker_fee: own, usual }) => `${percent(own)} instead of ${percent(usual?.maker_fee)}` },
      { title: "Taker fee", isNumber: true, cell: ({ taker_fee: own, usual }) => `${percent(own)} instead of ${percent(usual?.taker_fee)}` },
    ],
    key: ({ symbol }) => `fees ${symbol}`,
    actions: ({ symbol }) => ({ "Use the instrument's": () => venue.run([{ op: "set_fees", symbol, account }], `${account} pays the fees of ${symbol}`) }),
    empty: "",
  });
  const node = panel("Fees of its own", [], table.node);
  /** @param {V1.AccountFees[]} fees */
  const show = async (fees) => {
    const own = fees.filter((each) => each.own);
    const listings = own.length === 0 ? [] : await venue.readSome("/v1/instruments", { ended: 0 });
    table.show(own.map((each) => ({ ...each, usual: listings.find(({ symbol }) => symbol === each.symbol) })));
    node.hidden = own.length === 0;
  };
  return { node, show };
}
