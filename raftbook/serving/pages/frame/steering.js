// The panel of a sandbox: moves the price, starts and ends faults, and resets the exchange.

import { Refused } from "../connection/api.js";
import { isConfirmed } from "./confirmation.js";
import { known } from "../basics/checks.js";
import { allOf, byId, element, setText } from "../basics/dom.js";
import { checkPrice } from "../trading/order_check.js";
import { toast } from "../basics/toasts.js";

const INTERVAL_MS = 2_000;
/**
 * The kinds of faults (sandbox/faults.py), and the fields that the form offers for each. `seconds` is the label.
 * A fault that does not wait for requests has a notice, `done`.
 * @type {Record<string, {name: string, fields: string[], seconds?: string, done?: string}>}
 */
const FAULTS = {
  lost_answer: { name: "Lost answer", fields: ["path", "count"] },
  unavailable: { name: "Unavailable", fields: ["path", "count"] },
  error: { name: "Error", fields: ["path", "count", "code"] },
  rate_limit: { name: "Rate limit", fields: ["path", "count"], seconds: "Retry (s)" },
  ban: { name: "Ban", fields: ["path", "count"], seconds: "Retry (s)" },
  delay: { name: "Delay", fields: ["path", "count"], seconds: "Delay (s)" },
  clock: { name: "Clock ahead", fields: ["path", "count"], seconds: "Ahead (s)" },
  lagging_reads: { name: "Lagging reads", fields: [], seconds: "Lag (s)" },
  silence: { name: "Silent streams", fields: ["path"], seconds: "For (s)", done: "The open streams are silent" },
  lost_events: { name: "Lost events", fields: ["path", "count"], done: "The open streams lose their next events" },
  disconnect: { name: "Disconnect", fields: [], done: "All connections were closed" },
  kill_leader: { name: "Kill the leader", fields: [], seconds: "Down (s)" },
  partition: { name: "Partition", fields: [], seconds: "For (s)", done: "The leader was cut off" },
};

export class Steering {
  #api;
  /** @type {Instrument | null} */
  #instrument = null;
  /** @type {LocalBook | null} */
  #book = null;
  #priceForm = byId("steer-price");
  #faultForm = byId("steer-fault");
  /** Counts the questions, so that a late answer does not replace a newer one. */
  #asked = 0;

  /**
   * The panel stays hidden, and asks nothing, unless a node says that it belongs to a sandbox.
   * @param {Api} api
   */
  constructor(api) {
    this.#api = api;
    api.isSandbox.subscribe((isSandbox) => isSandbox && this.#start());
  }

  /** @param {Instrument} instrument @param {LocalBook} book */
  show(instrument, book) {
    if (instrument !== this.#instrument) this.#priceForm.elements.price.value = "";
    this.#instrument = instrument;
    this.#book = book;
    setText(byId("steer-symbol"), instrument.symbol);
  }

  async #start() {
    document.body.toggleAttribute("data-sandbox", true);
    for (const each of allOf(".sandbox-panel, .bottom-tabs [data-tab=sandbox]")) each.hidden = false;
    const { kind } = this.#faultForm.elements;
    kind.append(...Object.entries(FAULTS).map(([value, { name }]) => element("option", { value }, name)));
    kind.addEventListener("change", () => this.#offerFields());
    this.#offerFields();
    for (const form of [this.#priceForm, this.#faultForm]) form.addEventListener("submit", (event) => event.preventDefault());
    this.#priceForm.addEventListener("submit", ({ submitter }) => submitter instanceof HTMLButtonElement && this.#move(submitter));
    this.#faultForm.addEventListener("submit", ({ submitter }) => submitter instanceof HTMLButtonElement && this.#fail(submitter));
    byId("end-faults").addEventListener("click", () => this.#steer(byId("end-faults"), "Faults not ended", "DELETE", "faults"));
    byId("reset-sandbox").addEventListener("click", () => this.#reset(byId("reset-sandbox")));
    for (;;) {
      if (!document.hidden) await this.#load();
      await this.#api.pause(INTERVAL_MS);
    }
  }

  async #load() {
    const asked = ++this.#asked;
    // Without an answer the panel stays as it is; the top bar tells about the connection.
    const answer = await this.#api.get("/sandbox").catch(() => null);
    if (answer === null || asked !== this.#asked) return;
    const { seed, still, urls, faults, cut_off: cutOff } = answer.document;
    setText(byId("sandbox-seed"), `seed ${seed}${still ? ", still" : ""}`);
    const notes = [cutOff && `Partition: ${cutOff} is cut off from the other nodes`, faults.length > 0 && `Waiting: ${faults.map(describeFault).join(", ")}`].filter(Boolean);
    setText(byId("waiting-faults"), notes.join(". ") || "No faults are waiting");
    byId("waiting-faults").toggleAttribute("data-any", notes.length > 0);
    known(this.#faultForm.querySelector("[value=partition]")).toggleAttribute("disabled", urls.length < 3);
    known(this.#faultForm.querySelector("[value=kill_leader]")).toggleAttribute("disabled", urls.length === 1);
  }

  #offerFields() {
    const { kind, path, count, code, seconds } = this.#faultForm.elements;
    const fault = FAULTS[kind.value];
    for (const input of [path, count, code]) input.disabled = !fault.fields.includes(input.name);
    seconds.disabled = fault.seconds === undefined;
    setText(byId("fault-seconds"), fault.seconds ?? "");
  }

  /**
   * A button with `data-percent` starts from the last price. The other one takes the typed price.
   * @param {HTMLButtonElement} button
   */
  async #move(button) {
    const instrument = this.#instrument;
    if (instrument === null) return;
    const { price, over_s: over } = this.#priceForm.elements;
    const { lastPrice } = known(this.#book);
    if (button.dataset.percent !== undefined) {
      if (lastPrice === null) return toast("bad", "Price not moved", `${instrument.symbol} has not traded yet. Enter a price.`);
      const units = (lastPrice * (100n + BigInt(button.dataset.percent))) / 100n;
      price.value = instrument.price(units - (units % instrument.tick));
    }
    /** @type {Errors} */
    const errors = {};
    const units = checkPrice(price.value, instrument, "price", errors);
    if (units === null) return toast("bad", "Price not moved", errors.price);
    const move = { symbol: instrument.symbol, price: instrument.price(units), over_s: numberIn(over) };
    if ((await this.#steer(button, "Price not moved", "POST", "price", move)) === null) return;
    toast("plain", `${instrument.symbol} moved`, `to ${instrument.withQuote(instrument.showPrice(units))}`);
  }

  /** @param {HTMLButtonElement} button */
  async #fail(button) {
    const { kind, path, count, code, seconds } = this.#faultForm.elements;
    const numbers = { count: numberIn(count), code: numberIn(code), seconds: numberIn(seconds) };
    const fault = { kind: kind.value, path: (!path.disabled && path.value.trim()) || undefined, ...numbers };
    const answer = await this.#steer(button, "Fault not started", "POST", "faults", fault);
    // The others are in the list of those that wait.
    const done = answer?.killed ? `The leader ${answer.killed} was killed` : FAULTS[fault.kind].done;
    if (answer !== null && done !== undefined) toast("wait", done);
  }

  /** @param {HTMLButtonElement} button */
  async #reset(button) {
    const text = "The orders, balances and trades of all accounts will be as at the start.";
    if (!(await isConfirmed({ title: "Reset the sandbox?", text, yes: "Reset", no: "Keep it" }))) return;
    await this.#steer(button, "Not reset", "POST", "reset");
  }

  /**
   * The answer, or null after a notice. The buttons beside `button` wait meanwhile. `refused` is the title of a refusal.
   * @param {HTMLButtonElement} button
   * @param {string} refused
   * @param {string} method
   * @param {string} path
   * @param {Record<string, unknown>} [body]
   */
  async #steer(button, refused, method, path, body) {
    const buttons = button.form?.querySelectorAll("button") ?? [button];
    for (const each of buttons) each.disabled = true;
    try {
      return await this.#api.steer(method, `/sandbox/${path}`, body);
    } catch (error) {
      if (error instanceof Refused) toast("bad", refused, error.message);
      else toast("bad", "Outcome unknown", "The sandbox did not answer.");
      return null;
    } finally {
      for (const each of buttons) each.disabled = false;
      this.#load();
    }
  }
}

/**
 * Undefined for a field that is empty or not offered. The browser has checked the others.
 * @param {HTMLInputElement} input
 */
function numberIn(input) {
  return input.disabled || input.value === "" ? undefined : input.valueAsNumber;
}

/**
 * Such as: 2 × delay (1.5 s) at /order.
 * @param {Fault} fault
 */
function describeFault({ kind, path, count, code, seconds }) {
  const name = FAULTS[kind].name.toLowerCase();
  return [count && `${count} ×`, name, code, seconds && `(${seconds} s)`, path && `at ${path}`].filter(Boolean).join(" ");
}
