// The price chart: candles and volume, drawn by TradingView's Lightweight Charts from a CandleHistory. A new market has
// too few candles, so it begins with a line through its latest trades.

import { CandleHistory, INTERVALS, lengthOf } from "./candle_history.js";
import { known } from "../basics/checks.js";
import { byId, element, everyFrame, setText } from "../basics/dom.js";
import { grouped, showMoment, showTime, toCoordinate } from "../basics/format.js";
import { frameCandles } from "./framing.js";
import { faded, palette } from "./palette.js";
import { AreaSeries, CandlestickSeries, createChart, HistogramSeries } from "../vendor/lightweight-charts-5.4.0.js";
import { TimeAxis } from "./time_axis.js";
import { addZoomButtons } from "./zoom.js";

/** @import { AutoscaleInfo, Time, UTCTimestamp } from "../vendor/lightweight-charts-5.4.0.js" */

/** These have a button each, and the others are in a list. */
const USUAL_INTERVALS = ["1m", "5m", "15m", "1h", "4h", "1d"];
const TRADES = "Trades";
/** With fewer candles, the chart shows trades, unless the reader has chosen an interval. */
const FEWEST_CANDLES = 15;
const MOST_DOTS = 50;
const CANDLES = 500;
const SHOWN_CANDLES = 90;
const FEWEST_SHOWN = 4;
/** With fewer candles left of those that are shown, earlier ones are loaded. */
const CANDLES_AHEAD = 60;
const RETRY_MS = 3_000;

export class PriceChart {
  /** The reader's choice: an interval, or TRADES. @type {string | null} */
  #choice = null;
  #chart;
  #candles;
  #volume;
  #line;
  /** @type {TradeTape | null} */
  #tape = null;
  /** The trades on the line, or null while candles are shown. @type {{time: UTCTimestamp, trade: Trade}[] | null} */
  #points = null;
  /** @type {CandleHistory | null} */
  #history = null;
  /** @type {TimeAxis | null} */
  #axis = null;
  /** @type {Instrument | null} */
  #instrument = null;
  /** @type {Trade[]} */
  #early = [];
  /** The start of the last candle that the library has. */
  #drawnTo = 0;
  #asked = 0;
  /** Whether earlier candles are being loaded, or there are none. */
  #hasAll = false;
  #api;
  #colours = palette();

  /** @param {Api} api */
  constructor(api) {
    this.#api = api;
    const holder = element("div");
    byId("chart").prepend(holder);
    // The page's policy forbids the style element of the library's logo. The link that its licence asks for is in index.html.
    this.#chart = createChart(holder, { autoSize: true, layout: { attributionLogo: false }, timeScale: { rightOffset: 4, minBarSpacing: 2 } });
    this.#volume = this.#chart.addSeries(HistogramSeries, { priceScaleId: "", priceFormat: { type: "volume" }, lastValueVisible: false, priceLineVisible: false });
    this.#volume.priceScale().applyOptions({ scaleMargins: { top: 0.82, bottom: 0 } });
    this.#candles = this.#chart.addSeries(CandlestickSeries, { autoscaleInfoProvider: (/** @type {() => AutoscaleInfo | null} */ original) => this.#frame(original()) });
    this.#line = this.#chart.addSeries(AreaSeries, { lineWidth: 2, pointMarkersRadius: 3.5 });
    this.#candles.priceScale().applyOptions({ scaleMargins: { top: 0.2, bottom: 0.24 } });
    this.#chart.subscribeCrosshairMove(({ time }) => this.#showLegend(time ?? null));
    this.#chart.timeScale().subscribeVisibleLogicalRangeChange((range) => {
      if (range !== null && range.from < CANDLES_AHEAD) this.#loadEarlier();
    });
    this.#render = everyFrame(() => this.#draw());
    this.#makeIntervals();
    addZoomButtons(byId("chart-head"), "Price", (factor) => this.#zoom(factor));
    this.recolour();
  }

  #render;

  get interval() {
    return this.#choice === null || this.#choice === TRADES ? "1m" : this.#choice;
  }

  get #wantsTrades() {
    if (this.#choice !== null) return this.#choice === TRADES;
    // Candles outlive the trades that the feed keeps.
    return known(this.#history).candles.length < FEWEST_CANDLES && Boolean(this.#tape?.last);
  }

  /**
   * Shows another instrument, or loads the same one again after missed trades.
   * @param {Instrument} instrument
   */
  async show(instrument) {
    this.#instrument = instrument;
    this.#history = null;
    this.#early = [];
    const asked = ++this.#asked;
    const minMove = toCoordinate(instrument.tick, instrument.priceDecimals);
    for (const series of [this.#candles, this.#line]) series.applyOptions({ priceFormat: { type: "custom", minMove, formatter: (/** @type {number} */ price) => grouped(price.toFixed(instrument.priceDecimals).replace(/^-(?=[0.]+$)/, "")) } });
    const empty = byId("chart-empty");
    try {
      const { document, logIndex } = await this.#api.get(this.#target());
      if (asked !== this.#asked) return;
      this.#hasAll = false;
      this.#axis = new TimeAxis(lengthOf(this.interval), Date.now());
      this.#history = new CandleHistory(instrument, this.interval, document.candles, logIndex);
      for (const trade of this.#early) this.#history.add(trade);
      this.#early = [];
      this.#setAll();
    } catch {
      if (asked !== this.#asked) return;
      empty.hidden = false;
      setText(empty, "The chart could not be loaded. Trying again …");
      this.#api.pause(RETRY_MS).then(() => (asked === this.#asked ? this.show(instrument) : undefined));
    }
  }

  #target() {
    return /** @type {const} */ (`/v1/candles/${encodeURIComponent(known(this.#instrument).symbol)}?interval=${this.interval}&limit=${CANDLES}`);
  }

  /** Continues to the left, as far as the node knows. */
  async #loadEarlier() {
    const history = this.#history;
    if (this.#hasAll || this.#points !== null || history === null || history.candles.length === 0) return;
    this.#hasAll = true;
    const { document } = await this.#api.get(`${this.#target()}&to_time=${history.candles[0].start}000000000`).catch(() => ({ document: null }));
    if (history !== this.#history) return;
    if (document === null) this.#hasAll = false; // The next movement tries again.
    else if (document.candles.length > 0) {
      const scale = this.#chart.timeScale();
      const range = scale.getVisibleLogicalRange();
      const count = document.candles.length;
      history.prepend(document.candles);
      this.#setData();
      if (range !== null) scale.setVisibleLogicalRange({ from: range.from + count, to: range.to + count });
      this.#hasAll = false;
    }
  }

  /** @param {Trade} trade */
  add(trade) {
    // Trades that arrive before the candles are counted when those are there.
    if (this.#history === null) this.#early.push(trade);
    else this.#history.add(trade);
  }

  /** Draws the trades that were added or busted. @param {TradeTape} tape */
  showTrades(tape) {
    this.#tape = tape;
    this.#render();
  }

  recolour() {
    this.#colours = palette();
    const { accent, buy, sell, line, surface } = this.#colours;
    this.#chart.applyOptions({
      layout: { background: { color: surface }, textColor: this.#colours["text-soft"], fontFamily: getComputedStyle(document.body).fontFamily, fontSize: 11 },
      grid: { vertLines: { color: faded(line, 0.55) }, horzLines: { color: faded(line, 0.55) } },
      rightPriceScale: { borderColor: line, entireTextOnly: true },
      timeScale: { borderColor: line },
      crosshair: { vertLine: { color: this.#colours["text-faint"], labelBackgroundColor: this.#colours["line-strong"] }, horzLine: { color: this.#colours["text-faint"], labelBackgroundColor: this.#colours["line-strong"] } },
    });
    this.#candles.applyOptions({ upColor: buy, wickUpColor: buy, downColor: sell, wickDownColor: sell, borderVisible: false });
    this.#line.applyOptions({ lineColor: accent, topColor: faded(accent, 0.2), bottomColor: faded(accent, 0) });
    this.#setAll();
  }

  #makeIntervals() {
    const buttons = USUAL_INTERVALS.map((name) => element("input", { type: "radio", name: "interval", value: name }));
    byId("intervals").append(...buttons.map((input) => element("label", {}, input, element("span", {}, input.value))));
    byId("other-intervals").append(...[TRADES, ...INTERVALS].filter((name) => !USUAL_INTERVALS.includes(name)).map((name) => element("option", {}, name)));
    byId("chart-head").addEventListener("change", ({ target }) => {
      if (!(target instanceof HTMLInputElement || target instanceof HTMLSelectElement)) return;
      this.#choice = target.value;
      markChoice(target.value);
      if (this.#instrument !== null) this.show(this.#instrument);
    });
  }

  #setAll() {
    if (this.#history === null) return;
    const [axis, isLine] = [known(this.#axis), this.#wantsTrades];
    markChoice(isLine ? TRADES : this.interval);
    this.#chart.applyOptions({
      localization: { timeFormatter: (/** @type {number} */ place) => (isLine ? showMoment(place * 1e9) : axis.label(place)) },
      timeScale: { timeVisible: axis.showsHours, secondsVisible: false, tickMarkFormatter: (/** @type {number} */ place, /** @type {number} */ type) => (isLine ? showTime(place * 1e9) : axis.mark(place, type)) },
    });
    this.#setData();
    this.#showEmpty();
    this.#zoom(null);
    this.#showLegend(null);
  }

  #setData() {
    this.#points = this.#wantsTrades ? pointsOf(this.#tape?.trades ?? []) : null;
    const [points, candles] = [this.#points ?? [], this.#points === null ? known(this.#history).candles : []];
    this.#line.applyOptions({ visible: this.#points !== null, pointMarkersVisible: points.length <= MOST_DOTS });
    this.#line.setData(points.map(({ time, trade }) => ({ time, value: this.#height(trade.price) })));
    this.#candles.setData(candles.map((each) => this.#bar(each)));
    this.#volume.setData(this.#points?.map(({ time, trade }) => this.#column(time, trade.quantity, trade.auction ? "text-soft" : trade.takerSide)) ?? candles.map((each) => this.#volumeBar(each)));
    this.#drawnTo = candles.at(-1)?.start ?? 0;
  }

  /**
   * Shows `factor` times as many candles, up to the same last one; null shows the latest.
   * @param {number | null} factor
   */
  #zoom(factor) {
    const { length } = this.#points ?? this.#history?.candles ?? [];
    if (length === 0) return;
    const scale = this.#chart.timeScale();
    this.#candles.priceScale().applyOptions({ autoScale: true });
    const range = factor === null ? null : scale.getVisibleLogicalRange();
    // The line fills the panel. Very few trades stand in its middle.
    const usual = this.#points === null ? Math.min(SHOWN_CANDLES, length + 8) + 4 : Math.max(FEWEST_SHOWN, length * 1.05);
    const to = range?.to ?? (this.#points === null ? length + 4 : (length - 1 + usual) / 2);
    const shown = range === null || factor === null ? usual : Math.max(FEWEST_SHOWN, (range.to - range.from) * factor);
    scale.setVisibleLogicalRange({ from: to - shown, to });
  }

  /**
   * The range of prices that the library proposes for the visible candles, without what would flatten the chart.
   * @param {AutoscaleInfo | null} proposed @returns {AutoscaleInfo | null}
   */
  #frame(proposed) {
    const range = this.#chart.timeScale().getVisibleLogicalRange();
    if (proposed === null || range === null || !this.#history?.last) return proposed;
    const { candles } = this.#history;
    const visible = candles.slice(Math.max(0, Math.ceil(range.from)), Math.floor(range.to) + 1);
    const frame = frameCandles(
      visible.map(({ low, high }) => [this.#height(low), this.#height(high)]),
      this.#height((visible.at(-1) ?? this.#history.last).close),
    );
    return frame === null ? proposed : { ...proposed, priceRange: { minValue: frame.low, maxValue: frame.high } };
  }

  #draw() {
    if (this.#history === null) return;
    if (this.#wantsTrades !== (this.#points !== null)) this.#setAll();
    else if (this.#points === null) this.#drawCandles();
    else this.#drawLine();
    this.#showEmpty();
    this.#showLegend(null);
  }

  #drawLine() {
    const isZoomedIn = (this.#chart.timeScale().getVisibleLogicalRange()?.from ?? 0) > 0;
    this.#setData();
    if (!isZoomedIn) this.#zoom(null);
  }

  #drawCandles() {
    // The trades since the last frame may have changed the last candle and begun further ones.
    const { candles } = known(this.#history);
    for (const candle of candles.slice(candles.findLastIndex(({ start }) => start < this.#drawnTo) + 1)) {
      this.#candles.update(this.#bar(candle));
      this.#volume.update(this.#volumeBar(candle));
      this.#drawnTo = candle.start;
    }
  }

  #showEmpty() {
    const empty = byId("chart-empty");
    empty.hidden = known(this.#history).candles.length > 0;
    setText(empty, "No trades yet");
  }

  /** @param {bigint} price */
  #height(price) {
    const { floor, priceDecimals } = known(this.#instrument);
    return toCoordinate(price + floor, priceDecimals);
  }

  /** @param {number} start */
  #place(start) {
    return /** @type {UTCTimestamp} */ (known(this.#axis).place(start));
  }

  /** @param {Candle} candle */
  #bar({ start, open, high, low, close }) {
    const [o, h, l, c] = [open, high, low, close].map((units) => this.#height(units));
    return { time: this.#place(start), open: o, high: h, low: l, close: c };
  }

  /** @param {Candle} candle */
  #volumeBar({ start, open, close, volume }) {
    return this.#column(this.#place(start), volume, close >= open ? "buy" : "sell");
  }

  /** @param {UTCTimestamp} time @param {bigint} volume @param {Side | "text-soft"} colour */
  #column(time, volume, colour) {
    return { time, value: toCoordinate(volume, known(this.#instrument).quantityDecimals), color: faded(this.#colours[colour], 0.35) };
  }

  /**
   * The prices of the candle or trade under the pointer, or of the last one.
   * @param {Time | null} time
   */
  #showLegend(time) {
    const candle = this.#history?.candles.findLast((each) => time === null || this.#place(each.start) === time) ?? null;
    const legend = byId("chart-legend");
    if (candle === null || this.#points !== null) {
      const trade = this.#points?.findLast((each) => time === null || each.time === time)?.trade;
      setText(legend, trade === undefined ? "" : `${this.#instrument?.showQuantity(trade.quantity)} at ${this.#instrument?.showPrice(trade.price)} · ${showTime(trade.timestamp)}`);
      return;
    }
    const colour = candle.close >= candle.open ? "buy-text" : "sell-text";
    const instrument = known(this.#instrument);
    const parts = Object.entries({ O: candle.open, H: candle.high, L: candle.low, C: candle.close }).map(([name, units]) =>
      element("span", {}, `${name} `, element("b", { class: colour }, instrument.showPrice(units))),
    );
    legend.replaceChildren(...parts, element("span", {}, "Vol ", element("b", {}, instrument.showQuantity(candle.volume))));
  }
}

/** @param {string} choice */
function markChoice(choice) {
  for (const input of byId("intervals").querySelectorAll("input")) input.checked = input.value === choice;
  byId("other-intervals").value = USUAL_INTERVALS.includes(choice) ? "" : choice;
}

/**
 * Leaves out busted trades. The library needs rising times, so simultaneous trades are drawn 10 µs apart.
 * @param {Trade[]} trades
 */
function pointsOf(trades) {
  let time = 0;
  return trades.filter(({ corrected }) => !corrected).map((trade) => {
    time = Math.max(time + 1e-5, trade.timestamp / 1e9);
    return { time: /** @type {UTCTimestamp} */ (time), trade };
  });
}
