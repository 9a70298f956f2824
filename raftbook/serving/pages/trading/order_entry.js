// The ticket: checks an order while it is typed, says what it would cost, and sends it as one command.

import { clusterClock } from "../basics/cluster_clock.js";
import { known } from "../basics/checks.js";
import { allOf, byId, element, everyFrame, setText } from "../basics/dom.js";
import { formatUnits, unitsOf } from "../basics/format.js";
import { isConfirmed } from "../frame/confirmation.js";
import { showAmount } from "./funds.js";
import { checkTicket, fieldsOf, mayPostOnly, TIMES_IN_FORCE, typedPrice, typedQuantity } from "./order_check.js";
import { boughtFor, estimate } from "./order_estimate.js";
import { mirroredBook, mirroredOrder } from "./questions.js";
import { timeInForceInWords } from "../basics/reasons.js";
import { readNumber } from "../basics/typed_numbers.js";

/** @typedef {(typeof NUMBERS)[number] | (typeof OPTIONAL)[number] | "expireTime"} FieldName */

const NUMBERS = /** @type {const} */ (["price", "stopPrice", "quantity", "displayQuantity"]);
const OPTIONAL = /** @type {const} */ (["trailingPercent", "takeProfit", "stopLoss"]);
const EXITS = /** @type {const} */ ([["takeProfit", "take profit"], ["stopLoss", "stop loss"]]);
const PRICES = /** @type {const} */ (["price", "stopPrice", "takeProfit", "stopLoss"]);
/** @type {Partial<Record<Status, string>>} */
const CLOSED_WORDS = { halted: "Trading is halted", closed: "Market is closed", ended: "Market has ended" };

export class Ticket {
  #form = byId("ticket");
  /** Null until the page has a market. @type {{instrument: Instrument, book: LocalBook} | null} */
  #shown = null;
  /** @type {Balances | null} */
  #balances = null;
  /** @type {Positions | null} */
  #positions = null;
  /** Whether the fields have the prices of No (questions.js). */
  #isNo = false;
  /** What the account's orders cost in this instrument; null if they need no money. @type {Costs | null} */
  #costs = null;
  /** How much a market order that buys may cost; null if its quantity was typed. @type {bigint | null} */
  #spend = null;
  /** @type {Set<string>} */
  #touched = new Set();
  /** Whether the user has typed or picked the price. */
  #isPriceChosen = false;
  /** The chosen time in force of each order type. @type {Map<string, string>} */
  #times = new Map();
  #isReadOnly = false;
  #hasAccount = true;
  #onSubmit;

  /**
   * `onSubmit(command, exits)`: the fields of a command `new`, but for the account and the client order id, and its exits.
   * It resolves to whether the order was accepted.
   * @param {(command: NewOrder, exits: Exit[]) => Promise<boolean>} onSubmit
   */
  constructor(onSubmit) {
    this.#onSubmit = onSubmit;
    this.renderMarket = everyFrame(() => this.#renderMarket());
    this.#form.addEventListener("input", ({ target }) => (target instanceof HTMLInputElement || target instanceof HTMLSelectElement) && this.#changed(target));
    this.#form.addEventListener("submit", (event) => {
      event.preventDefault();
      this.#submit();
    });
    for (const button of allOf("[data-step]", this.#form)) {
      button.addEventListener("click", () => this.#stepBy(known(button.parentElement?.querySelector("input")), BigInt(known(button.dataset.step))));
    }
    this.#form.addEventListener("keydown", (event) => {
      const step = { ArrowUp: 1n, ArrowDown: -1n }[event.key];
      const input = NUMBERS.map((name) => this.#form.elements[name]).find((each) => each === event.target);
      if (step === undefined || input === undefined) return;
      event.preventDefault();
      this.#stepBy(input, event.shiftKey ? step * 10n : step);
    });
    this.#offerTimes();
  }

  /** @param {Instrument} instrument @param {LocalBook} book */
  show(instrument, book) {
    if (instrument.symbol !== this.#shown?.instrument.symbol) {
      for (const name of [...NUMBERS, ...OPTIONAL]) this.#form.elements[name].value = "";
      this.#touched.clear();
      this.#spend = null;
      this.#isPriceChosen = false;
    }
    this.#shown = { instrument, book };
    setText(byId("side-buy"), instrument.isQuestion ? "Yes" : `Buy ${instrument.baseAsset ?? ""}`.trim());
    setText(byId("side-sell"), instrument.isQuestion ? "No" : `Sell ${instrument.baseAsset ?? ""}`.trim());
    // A phone's keys for decimals have no minus.
    for (const name of PRICES) this.#form.elements[name].inputMode = instrument.floor < 0n ? "text" : "decimal";
    this.#offerTimes();
    setText(byId("hint-tick"), `tick ${instrument.showDistance(instrument.tick)}`);
    setText(byId("hint-lot"), `lot ${instrument.quantity(instrument.lot)}`);
    this.render();
  }

  get #instrument() {
    return known(this.#shown).instrument;
  }

  get #book() {
    return known(this.#shown).book;
  }

  /** @param {Balances} balances @param {Positions} positions @param {Costs | null} costs */
  showFunds(balances, positions, costs) {
    if (balances !== this.#balances) this.#spend = null;
    this.#balances = balances;
    this.#positions = positions;
    this.#costs = costs;
    this.renderMarket();
  }

  /** Whether the user has begun an order that pays a fee. */
  get showsFee() {
    return this.#costs !== null && this.#form.elements.quantity.value !== "";
  }

  /**
   * Whether the key in use may not trade.
   * @param {boolean} isReadOnly
   */
  setReadOnly(isReadOnly) {
    this.#isReadOnly = isReadOnly;
    this.renderMarket();
  }

  /**
   * Whether the field for the account has a valid name. It acts at once: the click that leaves that field may be on the button.
   * @param {boolean} hasAccount
   */
  setHasAccount(hasAccount) {
    this.#hasAccount = hasAccount;
    this.#renderMarket();
  }

  /** @param {Side} side */
  side(side) {
    this.#form.elements.side.value = side;
    this.#spend = null;
    this.render();
  }

  /** @param {FieldName} name */
  focus(name) {
    const field = this.#form.elements[name];
    field.focus();
    field.select();
  }

  /** Focuses what is typed first. */
  focusFirst() {
    const has = fieldsOf(this.#type);
    this.focus(has.stopPrice ? "stopPrice" : has.price ? "price" : "quantity");
  }

  /** @param {{price: bigint, quantity: bigint | null}} picked */
  take({ price, quantity }) {
    const has = fieldsOf(this.#type);
    if (has.price || has.stopPrice) {
      const name = has.price ? "price" : "stopPrice";
      this.#form.elements[name].value = this.#instrument.price(this.#isNo ? this.#instrument.width - price : price);
      this.#touched.delete(name);
    }
    this.#isPriceChosen ||= has.price;
    if (quantity !== null) {
      this.#form.elements.quantity.value = this.#instrument.quantity(quantity);
      this.#spend = null;
    }
    this.render();
  }

  /** @param {NoticeKind} kind @param {string} title @param {string} text */
  report(kind, title, text) {
    const node = byId("last-report");
    node.dataset.kind = kind;
    node.replaceChildren(element("b", {}, title), " ", text);
  }

  render() {
    if (this.#shown === null) return;
    this.#followSide();
    const { type, timeInForce } = this.#read();
    this.#form.dataset.side = this.#form.elements.side.value;
    for (const [name, shown] of Object.entries(fieldsOf(type))) this.#fieldOf(name).hidden = !shown;
    this.#fieldOf("trailingPercent").hidden ||= this.#isNo; // Its percent would be of the price of Yes.
    this.#fieldOf("expireTime").hidden = timeInForce !== "gtd";
    this.#fieldOf("postOnly").hidden = !mayPostOnly(type, timeInForce);
    const { errors } = this.#check();
    for (const name of /** @type {const} */ ([...NUMBERS, ...OPTIONAL, "expireTime"])) this.#showError(name, this.#touched.has(name) ? errors[name] : undefined);
    this.#renderMarket();
  }

  /** Between Yes and No, a price from the book becomes that of the other answer. A typed one stays. */
  #followSide() {
    const isNo = this.#instrument.isQuestion && this.#form.elements.side.value === "sell";
    if (isNo === this.#isNo) return;
    this.#isNo = isNo;
    this.#form.elements.trailingPercent.value = "";
    for (const input of PRICES.map((name) => this.#form.elements[name])) {
      if (!this.#touched.has(input.name) && this.#instrument.parsePrice(input.value) !== null) input.value = this.#instrument.otherPrice(input.value);
    }
  }

  /** The book with the prices of the fields. */
  get #market() {
    return this.#isNo ? mirroredBook(this.#book, this.#instrument) : this.#book;
  }

  /** What depends on the market as well: the best price, the total, the warning, and whether orders are accepted. */
  #renderMarket() {
    if (this.#shown === null) return;
    const market = this.#market;
    this.#fillInPrice(market);
    const { side } = this.#read();
    const best = (side === "buy" ? market.asks : market.bids).best;
    const quote = (/** @type {bigint | null} */ price) => (price === null ? "–" : this.#instrument.showPrice(price));
    setText(byId("ticket-bid"), `Bid ${quote(market.bids.best)}`);
    setText(byId("ticket-ask"), `Ask ${quote(market.asks.best)}`);
    setText(byId("ticket-best-label"), this.#instrument.isQuestion ? `Best price for ${this.#goods}` : side === "buy" ? "Best ask" : "Best bid");
    setText(byId("ticket-best"), best === null ? "–" : this.#instrument.withQuote(this.#instrument.showPrice(best)));
    const { units } = this.#check();
    const { notional, isEstimate, warning, traded = units.quantity } = this.#estimate(units, market);
    setText(byId("ticket-total-label"), isEstimate ? "Estimated total" : "Total");
    setText(byId("ticket-total"), notional === null ? "–" : `${isEstimate ? "≈ " : ""}${this.#instrument.showNotional(notional)}`);
    const about = isEstimate ? "≈ " : "";
    const { isContract, hasPhases } = this.#instrument;
    byId("ticket-payout-row").hidden = !isContract;
    const lacking = isContract ? this.#renderStakes(notional, traded, units, about) : this.#renderFunds(notional, units.quantity, about);
    const lacksReserve = this.#renderReserve();
    const closed = this.#whyClosed();
    const mayCancel = hasPhases && market.status === "closed" && !this.#isReadOnly;
    setText(byId("ticket-warning"), closed === null ? (lacking ?? lacksReserve ?? warning ?? "") : mayCancel ? "You can still cancel your orders." : "");
    byId("submit").disabled = closed !== null;
    this.#form.toggleAttribute("data-closed", closed !== null);
    setText(byId("submit-text"), closed ?? this.#summary() + this.#exitsText());
  }

  /** @param {TicketUnits} units @param {LocalBook} market */
  #estimate(units, market) {
    const { side, type } = this.#read();
    return estimate({ side, type, ...units }, this.#instrument, market);
  }

  /**
   * The price follows the market until the user begins an order. It never changes in an order that could be sent.
   * @param {LocalBook} market
   */
  #fillInPrice(market) {
    const { price, quantity } = this.#form.elements;
    if (this.#isPriceChosen || quantity.value !== "" || document.activeElement === price) return;
    // The floor and the cap of a contract mean "at any price". Only the user may choose that.
    /** @param {bigint | null} units */
    const isUsual = (units) => units !== null && units !== 0n && units !== this.#instrument.width;
    const units = [market.lastPrice, market.asks.best, market.bids.best].find(isUsual) ?? null;
    if (units === null || price.value === this.#instrument.price(units)) return;
    price.value = this.#instrument.price(units);
    this.#showError("price", undefined);
  }

  /**
   * What is free, the fee, and the total with it. Returns a warning if the order needs more than is free.
   * @param {bigint | null} notional @param {bigint | null} quantity @param {string} about
   */
  #renderFunds(notional, quantity, about) {
    byId("share").hidden = byId("ticket-fee-row").hidden = this.#costs === null;
    if (this.#costs === null) return null;
    const [base, quote] = [known(this.#costs.base), this.#costs.quote];
    const { side, type } = this.#read();
    const buys = side === "buy";
    const free = this.#free;
    const isMarket = type === "market" || type === "stop";
    setText(byId("ticket-free"), `of ${showAmount(free, buys ? quote : base)}`);
    setText(byId("ticket-fee-label"), `Fee${isMarket ? "" : ", at most"} (${percent(this.#costs.rate(isMarket))})`);
    const { cost, fee } = this.#costs.of(notional ?? 0n, isMarket);
    const total = this.#spend ?? (buys ? this.#costs.paid(notional ?? 0n, isMarket) : cost - fee);
    const isInBase = buys && this.#costs.buyerPaysInBase;
    const feeText = isInBase ? showAmount(this.#costs.feeInBase(quantity ?? 0n, isMarket), base) : showAmount(fee, quote);
    setText(byId("ticket-fee"), notional === null ? "–" : about + feeText);
    if (notional !== null) setText(byId("ticket-total"), (this.#spend === null ? about : "") + showAmount(total, quote));
    const isLacking = buys ? notional !== null && total > free : quantity !== null && quantity > this.#costs.sells(free);
    if (document.activeElement !== this.#form.elements.share) this.#showShare(notional, quantity, free);
    return isLacking ? `You have only ${showAmount(free, buys ? quote : base)}.` : null;
  }

  /** Shows what orders that buy later set aside now. Returns a warning if that is more than is free. */
  #renderReserve() {
    const reserve = this.#reserve();
    byId("ticket-reserve-row").hidden = reserve === 0n;
    if (reserve === 0n) return null;
    const { quote } = known(this.#costs);
    const [needed, free] = [showAmount(reserve, quote), known(this.#balances).free(quote)];
    setText(byId("ticket-reserve"), needed);
    const why = this.#read().side === "buy" ? "This stop" : "Buying back at the exits";
    return reserve > free ? `${why} sets aside ${needed}, in case the price rises further. You have only ${showAmount(free, quote)}.` : null;
  }

  /** The quote asset that a stop that buys holds (rule 27), or that the exits of a sale hold beyond its proceeds (rule 32). */
  #reserve() {
    const [costs, instrument, { side, type }] = [this.#costs, this.#instrument, this.#read()];
    const { units, exits } = this.#check();
    const { price, quantity } = units;
    if (costs === null || instrument.isContract || quantity === null) return 0n;
    if (side === "buy") return type === "stop" ? costs.paid((this.#mostPaid(units) ?? 0n) * quantity, false) : 0n;
    const { cost, fee } = costs.of((price ?? 0n) * quantity, false);
    const prices = exits.map((exit) => (exit.stop_price === undefined ? instrument.priceOf(known(exit.price)) : instrument.mostPaidAfter(instrument.priceOf(exit.stop_price))));
    return prices.map((each) => costs.paid(each * quantity, false) - (cost - fee)).reduce((most, each) => (each > most ? each : most), 0n);
  }

  /** The highest price of a stop that buys. Null while that is not known. @param {TicketUnits} units */
  #mostPaid({ stopPrice, trailing }) {
    const start = stopPrice ?? (trailing === undefined ? null : this.#book.lastPrice);
    return start === null ? null : this.#instrument.mostPaidAfter(start, trailing);
  }

  /**
   * In a contract: the stake for `traded`, its fee, and what it can pay. Returns a warning if the order surely needs too much.
   * @param {bigint | null} notional @param {bigint | null} traded @param {TicketUnits} ticketUnits @param {string} about
   */
  #renderStakes(notional, traded, { price, quantity }, about) {
    const [costs, instrument] = [this.#costs, this.#instrument];
    byId("share").hidden = true;
    byId("ticket-fee-row").hidden = costs === null;
    setText(byId("ticket-total-label"), "Stake with fee");
    setText(byId("ticket-payout-label"), instrument.isQuestion ? `Pays if ${this.#goods}` : "Pays at most");
    for (const name of ["fee", "total", "payout"]) setText(byId(`ticket-${name}`), "–");
    if (costs === null) return null;
    const { side, type } = this.#read();
    const isMarket = type === "market" || type === "stop";
    setText(byId("ticket-fee-label"), `Fee${isMarket ? "" : ", at most"} (${percent(costs.rate(isMarket))})`);
    if (notional === null || traded === null || quantity === null) return null;
    const { stake, fee, payout } = costs.stakes(side, notional, traded, isMarket);
    setText(byId("ticket-fee"), about + showAmount(fee, costs.quote));
    setText(byId("ticket-total"), about + showAmount(stake + fee, costs.quote));
    setText(byId("ticket-payout"), showAmount(payout, costs.quote));
    const position = unitsOf(known(this.#positions).of(instrument.symbol)?.quantity ?? "0", instrument.quantityDecimals);
    const closable = this.#form.elements.side.value === "buy" ? -position : position;
    /** @param {bigint} units */
    const widthOf = (units) => costs.stakes(side, 0n, units, isMarket).payout;
    const needed = (price === null ? widthOf(quantity) : stake + fee) - (closable > 0n ? widthOf(closable) : 0n);
    const free = known(this.#balances).free(costs.quote);
    // What orders of the other side hold may cover this one as well.
    if (needed <= free + known(this.#balances).held(costs.quote)) return null;
    return `${price === null ? `Without a price, this order needs ${showAmount(needed, costs.quote)}. ` : ""}You have only ${showAmount(free, costs.quote)}.`;
  }

  /**
   * Puts the slider where the typed quantity is.
   * @param {bigint | null} notional @param {bigint | null} quantity @param {bigint} free
   */
  #showShare(notional, quantity, free) {
    const buys = this.#form.elements.side.value === "buy";
    const costs = known(this.#costs);
    const [used, all] = buys ? [this.#reserve() || costs.paid(notional ?? 0n, false), free] : [quantity ?? 0n, costs.sells(free)];
    const share = all === 0n ? 0n : (used * 100n) / all;
    this.#form.elements.share.value = String(share > 100n ? 100n : share);
    setText(byId("share-text"), `${this.#form.elements.share.value}%`);
  }

  /** What is free for an order of the chosen side. */
  get #free() {
    const { base, quote } = known(this.#costs);
    return known(this.#balances).free(this.#form.elements.side.value === "buy" ? quote : known(base));
  }

  /**
   * Takes this part, in percent, of what is free.
   * @param {number} share
   */
  #takeShare(share) {
    setText(byId("share-text"), `${share}%`);
    const { side, type } = this.#read();
    const money = (this.#free * BigInt(share)) / 100n;
    const costs = known(this.#costs);
    let quantity;
    this.#spend = null;
    if (side === "sell") {
      quantity = costs.sells(money);
    } else if (type === "market") {
      this.#spend = money;
      quantity = boughtFor(money, costs, this.#book);
    } else if (type === "stop") {
      const price = this.#mostPaid(this.#check().units);
      if (price === null) return;
      quantity = costs.buys(money, price, false);
    } else {
      const price = this.#check().units.price ?? this.#book.asks.best ?? this.#book.lastPrice;
      if (price === null) return;
      this.#form.elements.price.value = this.#instrument.price(price);
      quantity = costs.buys(money, price, false);
    }
    this.#form.elements.quantity.value = this.#instrument.quantity(quantity);
    this.render();
  }

  /** Why no order can be entered now, or null. */
  #whyClosed() {
    if (this.#isReadOnly) return "Your key cannot trade";
    if (!this.#hasAccount) return "Correct the account's name";
    return CLOSED_WORDS[this.#book.status ?? this.#instrument.status] ?? null;
  }

  get #type() {
    return this.#form.elements.type.value;
  }

  get #goods() {
    return this.#instrument.isQuestion ? (this.#isNo ? "No" : "Yes") : this.#instrument.goods;
  }

  /** @returns {TypedTicket} */
  #read() {
    const { side, type, price, stopPrice, quantity, displayQuantity, timeInForce, postOnly, expireTime } = this.#form.elements;
    return {
      side: this.#isNo || side.value === "buy" ? "buy" : "sell",
      isNo: this.#isNo,
      type: type.value,
      price: price.value,
      stopPrice: stopPrice.value,
      quantity: quantity.value,
      displayQuantity: displayQuantity.value,
      timeInForce: timeInForce.value,
      postOnly: postOnly.checked,
      expireTime: expireTime.value,
      ...Object.fromEntries(OPTIONAL.map((name) => [name, this.#form.elements[name].value])),
    };
  }

  #check() {
    return checkTicket(this.#read(), this.#instrument, clusterClock.now());
  }

  /** @param {string} name */
  #fieldOf(name) {
    return allOf(`[data-field="${name}"]`, this.#form)[0];
  }

  /** @param {FieldName} name @param {string | undefined} text */
  #showError(name, text) {
    setText(byId(`error-${name}`), text ?? "");
    const input = this.#form.elements[name];
    if (text === undefined) input.removeAttribute("aria-invalid");
    else input.setAttribute("aria-invalid", "true");
  }

  #summary() {
    const { side, type, price, stopPrice, quantity } = this.#read();
    const verb = side === "buy" ? "Buy" : "Sell";
    const goods = this.#goods;
    if (this.#spend !== null) return `${verb} ${goods} for ${showAmount(this.#spend, known(this.#costs).quote)}`;
    const count = typedQuantity(quantity, this.#instrument);
    const what = count === null ? goods : `${readNumber(quantity).number} ${goods}`;
    if (type === "market") return `${verb} ${what} at market`;
    const [has, limit, stop] = [fieldsOf(type), ...[price, stopPrice].map((text) => typedPrice(text, this.#instrument))];
    const at = has.price && limit !== null ? ` at ${this.#instrument.withQuote(this.#instrument.showPrice(limit))}` : "";
    return `${verb} ${what}${at}${has.stopPrice ? ` on stop${stop === null ? "" : ` ${this.#instrument.showPrice(stop)}`}` : ""}`;
  }

  /** The button names the exits, since a small screen may not show their fields. */
  #exitsText() {
    return EXITS.map(([name, words]) => {
      const units = typedPrice(this.#form.elements[name].value, this.#instrument);
      return units === null ? "" : `, ${words} ${this.#instrument.showPrice(units)}`;
    }).join("");
  }

  /** @param {HTMLInputElement | HTMLSelectElement} input */
  #changed(input) {
    if (input.name === "share") {
      this.#takeShare(Number(input.value));
      return;
    }
    this.#spend = null;
    if (input.name === "price") this.#isPriceChosen = true;
    if (input.name === "type") this.#offerTimes();
    if (input.name === "timeInForce") this.#times.set(this.#type, input.value);
    // An empty field is no mistake until the ticket is sent.
    if (input.value !== "") this.#touched.add(input.name);
    this.render();
  }

  /** Each order type has its own choice: a limit order does not become `ioc` because the last one was a market order. */
  #offerTimes() {
    const select = this.#form.elements.timeInForce;
    const times = TIMES_IN_FORCE[this.#type];
    select.replaceChildren(...times.map((name) => element("option", { value: name }, timeInForceInWords(name, this.#shown?.instrument))));
    select.value = this.#times.get(this.#type) ?? times[0];
  }

  /**
   * Up and down by ticks or lots, from the nearest one; an empty price starts at the best of the other side.
   * @param {HTMLInputElement} input @param {bigint} count
   */
  #stepBy(input, count) {
    if (this.#shown === null) return;
    const isPrice = input.name === "price" || input.name === "stopPrice";
    const step = isPrice ? this.#instrument.tick : this.#instrument.lot;
    const market = this.#market;
    const start = isPrice ? ((this.#read().side === "buy" ? market.asks : market.bids).best ?? market.lastPrice) : 0n;
    const given = (isPrice ? typedPrice : typedQuantity)(input.value, this.#instrument);
    let units;
    if (given === null) units = isPrice && start !== null ? start : step;
    else units = given - (given % step) + (count < 0n && given % step > 0n ? count + 1n : count) * step;
    if (units < step) units = step;
    if (isPrice && this.#instrument.isContract && units >= this.#instrument.width) units = this.#instrument.width - step;
    input.value = isPrice ? this.#instrument.price(units) : this.#instrument.quantity(units);
    this.#changed(input);
  }

  async #submit() {
    if (this.#shown === null || byId("submit").disabled) return;
    const { errors, command, exits, units } = this.#check();
    if (command === null) {
      for (const name of Object.keys(errors)) this.#touched.add(name);
      this.render();
      const [first] = allOf("[aria-invalid]", this.#form);
      first?.focus();
      if (first instanceof HTMLInputElement) first.select();
      return;
    }
    this.#touched.clear();
    if (this.#spend !== null) {
      delete command.quantity;
      command.spend = formatUnits(this.#spend, known(this.#costs).quote.decimals);
    }
    const [instrument, isNo, exitsText] = [this.#instrument, this.#isNo, this.#exitsText()];
    const { doubt } = this.#estimate(units, this.#market);
    if (doubt && !(await isConfirmed({ title: "Send at this price?", text: `${this.#summary()}. ${doubt}`, yes: "Send anyway", no: "Back" }))) return;
    /**
     * @template {Exit} Order
     * @param {Order} order
     */
    const inBook = (order) => (isNo ? mirroredOrder(order, instrument) : order);
    const isAccepted = await this.#onSubmit(inBook(command), exits.map(inBook));
    // Exits belong to one order. They stay for another try, and if the user has typed others meanwhile.
    if (!isAccepted || instrument !== this.#instrument || exitsText !== this.#exitsText()) return;
    for (const [name] of EXITS) this.#form.elements[name].value = "";
    this.render();
  }
}

/**
 * A fee in ten-thousandths of a percent: 0.1%.
 * @param {bigint} fee
 */
function percent(fee) {
  return `${formatUnits(fee, 4).replace(/\.?0+$/, "")}%`;
}
