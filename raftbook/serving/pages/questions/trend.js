// The chart of a single contract: the prices of its trades, without those that were taken back.
// Several answers have no chart: a bet on one moves the chances of the others without a trade, and no node keeps past quotes.

import { clusterClock } from "../basics/cluster_clock.js";
import { byId, setText } from "../basics/dom.js";
import { showMoment, toCoordinate } from "../basics/format.js";
import { palette } from "../charts/palette.js";
import { createChart, LineSeries } from "../vendor/lightweight-charts-5.4.0.js";

/** @import { IChartApi, UTCTimestamp } from "../vendor/lightweight-charts-5.4.0.js" */
/** @import { Topic } from "./board.js" */

/** Before so many trades, the line has one price for each four hours. */
const TRADES = 500;
const POINTS = 150;
const INTERVAL_MS = 3_000;

export class Trend {
  /** @type {IChartApi | null} */
  #chart = null;
  /** @type {Topic | null} */
  #topic = null;
  #drawn = "";
  #isLoading = false;
  #api;

  /** @param {Api} api */
  constructor(api) {
    this.#api = api;
  }

  /** @param {Topic | null} topic */
  async show(topic) {
    if (topic?.id !== this.#topic?.id) {
      this.#clear("Loading …");
      [this.#drawn, this.#isLoading] = ["", false];
    }
    this.#topic = topic;
    const state = `${document.documentElement.dataset.shown} ${topic?.choices.map(({ contract, percent }) => [contract?.quote.last, percent])}`;
    if (topic === null || this.#isLoading || state === this.#drawn) return;
    [this.#drawn, this.#isLoading] = [state, true];
    await this.#draw(topic).catch(() => {
      this.#clear("The chart could not be loaded.");
      this.#drawn = "";
    });
    await this.#api.pause(INTERVAL_MS);
    this.#isLoading = false;
    this.show(this.#topic);
  }

  /** @param {string} note */
  #clear(note) {
    this.#chart?.remove();
    this.#chart = null;
    setText(byId("trend-note"), note);
  }

  /** The prices of a contract, oldest first. @param {string} symbol */
  async #prices(symbol) {
    const trades = (await this.#api.get(`/v1/trades?symbol=${encodeURIComponent(symbol)}&limit=${TRADES}`)).document.reverse();
    const candles = trades.length < TRADES ? [] : (await this.#api.get(`/v1/candles/${encodeURIComponent(symbol)}?interval=4h&limit=1500`)).document.candles;
    return [...candles.filter(({ start }) => start < trades[0].timestamp).map(({ start, open }) => ({ timestamp: start, price: open })), ...trades.filter(({ corrected }) => !corrected)];
  }

  /** @param {Topic} topic */
  async #draw(topic) {
    const [{ symbol, percent }] = topic.choices;
    const prices = await this.#prices(symbol);
    if (topic.id !== this.#topic?.id) return;
    const times = prices.map(({ timestamp }) => timestamp / 1e9);
    this.#clear(times.length === 0 ? "Nobody has bet yet." : "The past is drawn from the prices of bets.");
    if (times.length === 0) return;
    const { instrument, status } = topic.first;
    const start = Math.floor(Math.min(...times));
    const spanS = Math.max(...times, status === "ended" ? 0 : clusterClock.now() / 1_000) - start;
    const stepS = Math.max(1, Math.ceil(spanS / POINTS));
    const ticks = new Intl.DateTimeFormat("en", spanS > 172_800 ? { month: "short", day: "numeric" } : { timeStyle: spanS > 300 ? "short" : "medium", hourCycle: "h23" });
    const colours = palette();
    this.#chart = createChart(byId("trend"), {
      autoSize: true, handleScroll: false, handleScale: false,
      layout: { attributionLogo: false, background: { color: colours.surface }, textColor: colours["text-soft"], fontFamily: "Inter, sans-serif" },
      grid: { vertLines: { visible: false }, horzLines: { color: colours.line } },
      rightPriceScale: { borderVisible: false, scaleMargins: { top: 0.05, bottom: 0.05 } },
      timeScale: { borderVisible: false, timeVisible: true, allowBoldLabels: false, fixLeftEdge: true, fixRightEdge: true, lockVisibleTimeRangeOnResize: true, tickMarkFormatter: (/** @type {number} */ time) => ticks.format(time * 1_000) },
      localization: { locale: "en", timeFormatter: (/** @type {number} */ time) => showMoment(time * 1e9), priceFormatter: (/** @type {number} */ value) => (instrument.isQuestion ? `${Math.round(value * 100)}%` : value.toFixed(instrument.priceDecimals)) },
    });
    /** @param {bigint} units */
    const height = (units) => toCoordinate(units + instrument.floor, instrument.priceDecimals);
    // The library spaces its points evenly, so they must be evenly spaced in time.
    const points = Array.from({ length: Math.ceil(spanS / stepS) + 2 }, (_, step) => {
      const time = /** @type {UTCTimestamp} */ (start + step * stepS);
      const { price } = prices.findLast(({ timestamp }) => timestamp / 1e9 <= time) ?? prices[0];
      return { time, value: height(instrument.priceOf(price)) };
    });
    if (instrument.isQuestion && percent !== null) points[points.length - 1].value = toCoordinate(percent, 2);
    const priceRange = { minValue: height(0n), maxValue: height(instrument.width) };
    this.#chart.addSeries(LineSeries, { color: colours.accent, lineWidth: 2, priceLineVisible: false, autoscaleInfoProvider: () => ({ priceRange }) }).setData(points);
    this.#chart.timeScale().fitContent();
  }
}
