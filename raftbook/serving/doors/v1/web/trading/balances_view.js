// The table of balances, and the account's total value.

import { byId, element, everyFrame, setText } from "../basics/dom.js";
import { shorter } from "./funds.js";
import { grouped, showUnits } from "../basics/format.js";
import { valueIn } from "./valuation.js";

const PRICES_INTERVAL_MS = 2_000;
/** A value has two decimals, and more while it has fewer digits than this. */
const VALUE_DIGITS = 6;
const MOST_NAMED = 3;

export class BalancesView {
  #balances = null;
  #positions = null;
  /** The asset in which values are shown; null while none is known. */
  #target = null;
  /** As in GET /v1/tickers; null before the first answer. */
  #tickers = null;
  #isLoading = false;
  #api;
  #instruments;
  #assets;

  /** `instruments` is a Map by symbol, and `assets` has the decimals by name. */
  constructor(api, instruments, assets) {
    this.#api = api;
    this.#instruments = instruments;
    this.#assets = assets;
    this.render = everyFrame(() => this.#render());
    setInterval(() => this.#loadPrices(), PRICES_INTERVAL_MS);
  }

  show(balances, positions) {
    this.#balances = balances;
    this.#positions = positions;
    this.render();
  }

  /** Values are in the quote asset of the market that the page shows, or else of the first market that has one. */
  showValuesFor(instrument) {
    this.#target = [instrument, ...this.#instruments.values()].find(({ quoteAsset }) => this.#assets.has(quoteAsset))?.quoteAsset ?? null;
    this.render();
  }

  async #loadPrices() {
    if (this.#isLoading || this.#target === null || this.#isEmpty || document.hidden) return;
    this.#isLoading = true;
    // Without an answer the last prices stay; the top bar tells about the connection.
    const answer = await this.#api.get("/v1/tickers").catch(() => null);
    this.#isLoading = false;
    if (answer === null) return;
    this.#tickers = answer.document.tickers;
    this.render();
  }

  get #isEmpty() {
    return this.#balances.all.length + this.#positions.all.length === 0;
  }

  #render() {
    if (this.#balances === null) return;
    if (this.#tickers === null) this.#loadPrices();
    const { all, position, problem } = this.#balances;
    const empty = byId("balances-empty");
    empty.hidden = !this.#isEmpty;
    setText(empty, problem ?? (position === null ? "Loading …" : "This account has no money"));
    // A position counts as what a settlement at the last price would pay. No asset has a space in its name.
    const held = this.#positions.all.map((each) => ({ ...each, name: `${each.symbol} position`, instrument: this.#instruments.get(each.symbol) }));
    const owned = [...all, ...held.map(({ name, instrument, value }) => ({ name, asset: instrument?.quoteAsset, balance: value }))];
    const worth = this.#tickers === null || this.#isEmpty ? null : valueIn(this.#target, owned, this.#markets(), this.#assets);
    const valueOf = (name) => (worth === null ? "–" : worth.values.has(name) ? this.#showValue(worth.values.get(name)) : "no price");
    byId("balance-rows").replaceChildren(
      ...all.map((balance) =>
        element(
          "tr",
          {},
          element("td", {}, element("b", {}, balance.asset)),
          ...["balance", "held", "free"].map((name) => element("td", { class: "number" }, shorter(grouped(balance[name])))),
          element("td", { class: "number" }, valueOf(balance.asset)),
        ),
      ),
      ...held.map(({ name, symbol, instrument, quantity }) =>
        element(
          "tr",
          {},
          element("td", {}, element("b", {}, symbol)),
          ...[instrument?.showPosition(quantity) ?? grouped(quantity), "", "", valueOf(name)].map((text) => element("td", { class: "number" }, text)),
        ),
      ),
    );
    setText(byId("value-title"), this.#target === null ? "Value" : `Value (${this.#target})`);
    for (const shown of document.querySelectorAll(".worth")) {
      shown.hidden = worth === null;
      if (worth === null) continue;
      setText(shown.querySelector("dt"), totalLabel(worth.unpriced));
      setText(shown.querySelector("dd"), `${this.#showValue(worth.total)} ${this.#target}`);
    }
  }

  /** The markets with assets that have traded. */
  #markets() {
    return this.#tickers.flatMap(({ symbol, last_price: price }) => {
      const { baseAsset: base = null, quoteAsset: quote } = this.#instruments.get(symbol) ?? {};
      return base === null || price === undefined ? [] : [{ base, quote, price }];
    });
  }

  #showValue(units) {
    const decimals = this.#assets.get(this.#target);
    const cut = Math.max(0, Math.min(decimals - 2, String(units).replace("-", "").length - VALUE_DIGITS));
    return shorter(showUnits(units / 10n ** BigInt(cut), decimals - cut));
  }
}

function totalLabel(unpriced) {
  if (unpriced.length === 0) return "Total value";
  return `Value without ${unpriced.length > MOST_NAMED ? `${unpriced.length} assets` : unpriced.join(", ")} (no price)`;
}
