// While the page shows an answer of a question: all its answers, each with its price and the account's position.

import { byId, element, setText } from "../basics/dom.js";

const INTERVAL_MS = 2_000;

export class AnswerList {
  /** @type {Instrument | null} */
  #chosen = null;
  /** @type {Positions | null} */
  #positions = null;
  /** @type {V1.Question | null} */
  #question = null;
  #isLoading = false;
  #list = byId("answers");
  #api;
  #onChoose;

  /** @param {Api} api @param {(symbol: string) => void} onChoose */
  constructor(api, onChoose) {
    this.#api = api;
    this.#onChoose = onChoose;
    api.every(INTERVAL_MS, () => this.#load());
  }

  /** @param {Instrument} chosen @param {Positions} positions */
  show(chosen, positions) {
    const isNew = chosen.question !== this.#chosen?.question;
    [this.#chosen, this.#positions] = [chosen, positions];
    if (isNew) {
      this.#question = null;
      this.#list.replaceChildren();
      this.#load();
    }
    this.#render();
  }

  async #load() {
    if (!this.#chosen?.question || this.#isLoading) return;
    this.#isLoading = true;
    // Without an answer the last prices stay; the top bar tells about the connection.
    const answer = await this.#api.get(`/v1/questions?question=${this.#chosen.question}`).catch(() => null);
    this.#isLoading = false;
    this.#question = answer?.document.find(({ question }) => question === this.#chosen?.question) ?? this.#question;
    this.#render();
  }

  #render() {
    const chosen = this.#chosen;
    this.#list.hidden = this.#question === null;
    if (chosen === null || this.#question === null) return;
    const { status } = this.#question;
    this.#question.answers.forEach(({ answer, text, symbol, last_price: last, settlement_price: result }, place) => {
      const row = this.#list.children[place] ?? this.#add(text ?? answer, symbol);
      const held = this.#positions?.of(symbol);
      row.ariaCurrent = String(symbol === chosen.symbol);
      setText(row.children[1], result === undefined ? (last ?? "–") : status === "refunded" ? status : `${status === "void" ? "void," : "settled"} at ${result}`);
      setText(row.children[2], held === undefined ? "" : chosen.showPosition(held.quantity)); // All answers have the same decimals.
    });
  }

  /** @param {string} answer @param {string} symbol */
  #add(answer, symbol) {
    const row = element("button", { type: "button", "data-symbol": symbol }, element("b", {}, answer), element("span"), element("small"));
    row.addEventListener("click", () => this.#onChoose(symbol));
    return this.#list.appendChild(row);
  }
}
