// The price chart: candles and volume, drawn by TradingView's Lightweight Charts from a CandleHistory.

import { CandleHistory, INTERVALS, lengthOf } from "./candle_history.js";
import { known } from "../basics/checks.js";
import { byId, element, everyFrame, setText } from "../basics/dom.js";
import { grouped, toCoordinate } from "../basics/format.js";
import { frameCandles } from "./framing.js";
import { faded, palette } from "./palette.js";
import { CandlestickSeries, createChart, HistogramSeries } from "../vendor/lightweight-charts-5.2.1.js";
import { TimeAxis } from "./time_axis.js";
import { addZoomButtons } from "./zoom.js";

/** @import { AutoscaleInfo, Time, UTCTimestamp } from "../vendor/lightweight-charts-5.2.1.js" */

/** These have a button each, and the others are in a list. */
const USUAL_INTERVALS = ["1m", "5m", "15m", "1h", "4h", "1d"];
const CANDLES = 500;
const SHOWN_CANDLES = 90;
const FEWEST_SHOWN = 8;
/** With fewer candles left of those that are shown, earlier ones are loaded. */
const CANDLES_AHEAD = 60;

export class PriceChart {
  interval = "1m";
  #chart;
  #candles;
  #volume;
  /** @type {CandleHistory | null} */
  #history = null;
  /** @type {TimeAxis | null} */
  #axis = null;
  /** @type {Instrument | null} */
  #instrument = null;
  /** @type {Trade[]} */
  #early = [];
  #changed = false;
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
    this.#candles.priceScale().applyOptions({ scaleMargins: { top: 0.12, bottom: 0.24 } });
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
    this.#candles.applyOptions({ priceFormat: { type: "custom", minMove, formatter: (/** @type {number} */ price) => grouped(price.toFixed(instrument.priceDecimals).replace(/^-(?=[0.]+$)/, "")) } });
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
      if (asked === this.#asked) setText(empty, "The chart could not be loaded. Choose an interval to try again.");
    }
  }

  #target() {
    return /** @type {const} */ (`/v1/candles/${encodeURIComponent(known(this.#instrument).symbol)}?interval=${this.interval}&limit=${CANDLES}`);
  }

  /** Continues to the left, as far as the node knows. */
  async #loadEarlier() {
    const history = this.#history;
    if (this.#hasAll || history === null || history.candles.length === 0) return;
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
    else if (this.#history.add(trade) !== null) {
      this.#changed = true;
      this.#render();
    }
  }

  recolour() {
    this.#colours = palette();
    const { buy, sell, line, surface } = this.#colours;
    this.#chart.applyOptions({
      layout: { background: { color: surface }, textColor: this.#colours["text-soft"], fontFamily: getComputedStyle(document.body).fontFamily, fontSize: 11 },
      grid: { vertLines: { color: faded(line, 0.55) }, horzLines: { color: faded(line, 0.55) } },
      rightPriceScale: { borderColor: line, entireTextOnly: true },
      timeScale: { borderColor: line },
      crosshair: { vertLine: { color: this.#colours["text-faint"], labelBackgroundColor: this.#colours["line-strong"] }, horzLine: { color: this.#colours["text-faint"], labelBackgroundColor: this.#colours["line-strong"] } },
    });
    this.#candles.applyOptions({ upColor: buy, wickUpColor: buy, downColor: sell, wickDownColor: sell, borderVisible: false });
    this.#setAll();
  }

  #makeIntervals() {
    const buttons = USUAL_INTERVALS.map((name) => element("input", { type: "radio", name: "interval", value: name, checked: name === this.interval }));
    byId("intervals").append(...buttons.map((input) => element("label", {}, input, element("span", {}, input.value))));
    const others = byId("other-intervals");
    others.append(...INTERVALS.filter((name) => !USUAL_INTERVALS.includes(name)).map((name) => element("option", {}, name)));
    byId("chart-head").addEventListener("change", ({ target }) => {
      if (!(target instanceof HTMLInputElement || target instanceof HTMLSelectElement)) return;
      this.interval = target.value;
      for (const input of buttons) input.checked = input === target;
      if (target !== others) others.value = "";
      if (this.#instrument !== null) this.show(this.#instrument);
    });
  }

  #setAll() {
    if (this.#history === null) return;
    const axis = known(this.#axis);
    this.#chart.applyOptions({
      localization: { timeFormatter: (/** @type {number} */ place) => axis.label(place) },
      timeScale: { timeVisible: axis.showsHours, secondsVisible: false, tickMarkFormatter: (/** @type {number} */ place, /** @type {number} */ type) => axis.mark(place, type) },
    });
    this.#setData();
    this.#showEmpty();
    this.#zoom(null);
    this.#showLegend(null);
  }

  #setData() {
    const { candles } = known(this.#history);
    this.#candles.setData(candles.map((each) => this.#bar(each)));
    this.#volume.setData(candles.map((each) => this.#volumeBar(each)));
    this.#drawnTo = candles.at(-1)?.start ?? 0;
  }

  /**
   * Shows `factor` times as many candles, up to the same last one; null shows the latest.
   * @param {number | null} factor
   */
  #zoom(factor) {
    const { length } = this.#history?.candles ?? [];
    if (length === 0) return;
    const scale = this.#chart.timeScale();
    this.#candles.priceScale().applyOptions({ autoScale: true });
    const range = factor === null ? null : scale.getVisibleLogicalRange();
    const to = range?.to ?? length + 4;
    const shown = range === null || factor === null ? Math.min(SHOWN_CANDLES, length + 40) + 4 : Math.max(FEWEST_SHOWN, (range.to - range.from) * factor);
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
    if (!this.#changed || this.#history === null) return;
    this.#changed = false;
    // The trades since the last frame may have changed the last candle and begun further ones.
    const { candles } = this.#history;
    for (const candle of candles.slice(candles.findLastIndex(({ start }) => start < this.#drawnTo) + 1)) {
      this.#candles.update(this.#bar(candle));
      this.#volume.update(this.#volumeBar(candle));
      this.#drawnTo = candle.start;
    }
    this.#showEmpty();
    this.#showLegend(null);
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
    const colour = close >= open ? this.#colours.buy : this.#colours.sell;
    return { time: this.#place(start), value: toCoordinate(volume, known(this.#instrument).quantityDecimals), color: faded(colour, 0.35) };
  }

  /**
   * The prices of the candle under the pointer, or of the last one.
   * @param {Time | null} time
   */
  #showLegend(time) {
    const candle = this.#history?.candles.findLast((each) => time === null || this.#place(each.start) === time) ?? null;
    const legend = byId("chart-legend");
    if (candle === null) {
      legend.replaceChildren();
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
