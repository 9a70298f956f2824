// The table of balances.

import { byId, element, everyFrame, setText } from "../basics/dom.js";
import { shorter } from "./funds.js";
import { grouped } from "../basics/format.js";

export class BalancesView {
  #balances = null;

  constructor() {
    this.render = everyFrame(() => this.#render());
  }

  show(balances) {
    this.#balances = balances;
    this.render();
  }

  #render() {
    if (this.#balances === null) return;
    const { all, position, problem } = this.#balances;
    const empty = byId("balances-empty");
    empty.hidden = all.length > 0;
    setText(empty, problem ?? (position === null ? "Loading …" : "This account has no money"));
    byId("balance-rows").replaceChildren(
      ...all.map((balance) =>
        element(
          "tr",
          {},
          element("td", {}, element("b", {}, balance.asset)),
          ...["balance", "held", "free"].map((name) => element("td", { class: "number" }, shorter(grouped(balance[name])))),
        ),
      ),
    );
  }
}
