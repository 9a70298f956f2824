// The table of balances, and the account's total value and profit. The node works out the values.

import { known } from "../basics/checks.js";
import { allOf, byId, element, everyFrame, setText } from "../basics/dom.js";
import { shorter } from "./funds.js";
import { grouped } from "../basics/format.js";
import { heldParts, readHolds } from "../statement/held.js";

const VALUES_INTERVAL_MS = 2_000;
/** After a change of the account, the values are loaded sooner. */
const SHORTEST_INTERVAL_MS = 500;
/** A value has two decimals, and more while it has fewer digits than this. */
const VALUE_DIGITS = 6;
const MOST_NAMED = 3;
const LABELS = [null, "In orders", "In holds", "Free", "Value"];

export class BalancesView {
  #account = "";
  /** @type {Balances | null} */
  #balances = null;
  /** @type {Positions | null} */
  #positions = null;
  /** The asset in which values are shown; null while none is known. @type {string | null} */
  #target = null;
  /** The last answer to GET /v1/accounts/{account}/value. It may be about another account or asset. @type {V1.AccountValue | null} */
  #worth = null;
  /** The log index of `#worth`, or null if the last request failed or had no profit, which may come later. @type {number | null} */
  #readAt = null;
  /** @type {import("../statement/held.js").OwnHolds | null} */
  #holds = null;
  /** The feed's balances for which `#holds` were read, as JSON. */
  #holdsOf = "";
  #isOutdated = false;
  #isLoading = false;
  #api;
  #instruments;
  #assets;
  #draw = everyFrame(() => this.#render());

  /**
   * `instruments` is a Map by symbol, and `assets` has the decimals by name.
   * @param {Api} api @param {Map<string, Instrument>} instruments @param {Map<string, number>} assets
   */
  constructor(api, instruments, assets) {
    this.#api = api;
    this.#instruments = instruments;
    this.#assets = assets;
    this.#keepValues();
    api.every(SHORTEST_INTERVAL_MS, () => this.#loadHolds());
  }

  /** @param {string} account @param {Balances} balances @param {Positions} positions */
  show(account, balances, positions) {
    this.#account = account;
    this.#balances = balances;
    this.#positions = positions;
    [this.#holds, this.#holdsOf] = [null, ""];
    this.render();
  }

  /**
   * Values are in the quote asset of the market that the page shows, or else of the first market that has one.
   * @param {Instrument} instrument
   */
  showValuesFor(instrument) {
    this.#target = [instrument, ...this.#instruments.values()].find(({ quoteAsset }) => quoteAsset !== null && this.#assets.has(quoteAsset))?.quoteAsset ?? null;
    this.render();
  }

  /** Shows the balances and positions as they are now, and asks for their values. */
  render() {
    this.#draw();
    this.#loadValues();
  }

  /** Reads the holds after the balances have changed, while the table is in view and something is held. */
  async #loadHolds() {
    const balances = this.#balances;
    const now = JSON.stringify(balances?.all);
    if (now === this.#holdsOf || !byId("balances").checkVisibility() || !balances?.all.some(({ held }) => /[1-9]/.test(held))) return;
    const holds = await readHolds(this.#api, this.#account, balances.position ?? 0).catch(() => null);
    if (holds === null || balances !== this.#balances) return;
    [this.#holds, this.#holdsOf] = [holds, now];
    this.#draw();
  }

  async #keepValues() {
    for (;;) {
      await this.#api.untilOutdated(VALUES_INTERVAL_MS, () => (this.#isOutdated ? null : this.#readAt));
      this.#loadValues();
    }
  }

  /** One request runs at a time, so that a late answer never replaces a newer one. */
  async #loadValues() {
    this.#isOutdated = true;
    if (this.#isLoading) return;
    this.#isLoading = true;
    while (this.#isOutdated && this.#target !== null && !this.#isEmpty && !document.hidden) {
      this.#isOutdated = false;
      // Without an answer the last values stay; the top bar tells about the connection.
      const answer = await this.#api.get(`/v1/accounts/${encodeURIComponent(this.#account)}/value?asset=${encodeURIComponent(this.#target)}`).catch(() => null);
      this.#worth = answer?.document ?? this.#worth;
      this.#readAt = this.#worth?.profit === null ? null : (answer?.logIndex ?? null);
      this.#draw();
      await this.#api.pause(SHORTEST_INTERVAL_MS);
    }
    this.#isLoading = false;
  }

  get #isEmpty() {
    return !this.#balances?.all.length && !this.#positions?.all.length;
  }

  #render() {
    if (this.#balances === null || this.#positions === null) return;
    const { all, position, problem } = this.#balances;
    const empty = byId("balances-empty");
    empty.hidden = !this.#isEmpty;
    setText(empty, problem ?? (position === null ? "Loading …" : "This account has no money"));
    const worth = this.#worth?.account === this.#account && this.#worth.asset === this.#target && !this.#isEmpty ? this.#worth : null;
    byId("balance-rows").replaceChildren(
      ...all.map((balance) =>
        element(
          "tr",
          {},
          element("td", {}, element("b", {}, balance.asset)),
          ...cells(shorter(grouped(balance.balance)), ...heldParts(balance, this.#holds), shorter(grouped(balance.free)), showValue(worth?.balances[balance.asset])),
        ),
      ),
      ...this.#positions.all.map(({ symbol, quantity }) =>
        element(
          "tr",
          {},
          element("td", {}, element("b", {}, symbol)),
          ...cells(this.#instruments.get(symbol)?.showPosition(quantity) ?? grouped(quantity), "", "", "", showValue(worth?.positions[symbol])),
        ),
      ),
    );
    setText(byId("value-title"), this.#target === null ? "Value" : `Value (${this.#target})`);
    for (const shown of allOf(".worth")) {
      shown.hidden = worth === null;
      if (worth === null) continue;
      setText(known(shown.querySelector("dt")), totalLabel(worth.unpriced));
      setText(known(shown.querySelector("dd")), `${showValue(worth.value)} ${this.#target}`);
    }
    const prices = Object.entries(worth?.prices ?? {}).map(([symbol, price]) => `${symbol} ${grouped(price)}`);
    const note = `Value and profit use the median price of each market's last 100 trades${prices.length === 0 ? "" : `: ${prices.join(" · ")}`}.`;
    byId("worth").title = note;
    byId("value-prices").hidden = prices.length === 0;
    setText(byId("value-prices"), note);
    showProfit(worth);
  }
}

/** A narrow panel shows each label beside its figure. @param {...string} texts */
function cells(...texts) {
  return texts.map((text, place) => element("td", { class: "number", "data-label": LABELS[place] }, text));
}

/** @param {V1.AccountValue | null} worth */
function showProfit(worth) {
  for (const shown of allOf(".profit, #profit-about")) shown.hidden = worth?.profit === undefined;
  if (worth?.profit === undefined) return;
  const { profit, profit_note: note = "", asset } = worth;
  const [sign, colour] = !/[1-9]/.test(profit ?? "") ? ["", ""] : profit?.startsWith("-") ? ["−", "sell-text"] : ["+", "buy-text"];
  for (const shown of allOf(".profit")) {
    const figure = known(shown.querySelector("dd"));
    shown.title = note;
    setText(known(shown.querySelector("dt")), worth.omits_contracts ? "Profit, settled only" : "Profit");
    setText(figure, profit === null ? "unknown" : `${sign}${showValue(profit.replace("-", ""))} ${asset}`);
    figure.className = colour;
  }
  setText(byId("profit-note"), note);
  byId("to-ranking").hidden = !worth.ranking_open;
  byId("to-ranking").setAttribute("href", `/ranking?in=${encodeURIComponent(asset)}`);
}

/**
 * `text` is null without a price, and undefined if the node has not valued this.
 * @param {string | null | undefined} text
 */
function showValue(text) {
  if (text === undefined || text === null) return text === null ? "no price" : "–";
  const decimals = text.split(".")[1]?.length ?? 0;
  const digits = text.replace(/\D/g, "").replace(/^0+/, "").length;
  return shorter(grouped(text.slice(0, text.length - Math.max(0, Math.min(decimals - 2, digits - VALUE_DIGITS)))));
}

/** @param {string[]} unpriced */
function totalLabel(unpriced) {
  if (unpriced.length === 0) return "Total value";
  return `Value without ${unpriced.length > MOST_NAMED ? `${unpriced.length} assets` : unpriced.join(", ")} (no price)`;
}
