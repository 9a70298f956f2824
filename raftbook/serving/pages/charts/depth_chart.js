// The depth chart: how much is bid and asked up to each price, as two stepped areas around the middle.

import { known } from "../basics/checks.js";
import { byId, everyFrame, setText } from "../basics/dom.js";
import { shareOf, toCoordinate } from "../basics/format.js";
import { frameDepth } from "./framing.js";
import { faded, palette } from "./palette.js";
import { addZoomButtons, zoomByHand } from "./zoom.js";

/** @typedef {NonNullable<ReturnType<typeof layOut>>} Drawing */
/** @typedef {{price: bigint, total: bigint}} Step */

const AXIS_HEIGHT_PX = 22;
const LABEL_GAP_PX = 16;
const LABEL_EDGE_PX = 4;
/** Levels a side at the most, so that a frame stays short. */
const MOST_LEVELS = 5_000;
/** Of each side, to find what is shown at first. */
const FRAMED_LEVELS = 400;
/** The chart reaches at least so far from the middle. */
const LEAST_TICKS = 10n;
/** The middle is the last price where bids and asks are further apart than this. */
const WIDE_SPREAD_PERCENT = 10n;

export class DepthChart {
  /** @type {LocalBook | null} */
  #book = null;
  /** @type {Instrument | null} */
  #instrument = null;
  #canvas = byId("depth");
  #colours = palette();
  /** @type {number | null} */
  #pointer = null;
  /** Times as much as is shown at first. */
  #zoom = 1;

  constructor() {
    /** @param {number | null} factor */
    const zoom = (factor) => {
      this.#zoom = factor === null ? 1 : Math.min(1_000, Math.max(0.02, this.#zoom * factor));
      this.render();
    };
    addZoomButtons(byId("depth-head"), "Depth", zoom);
    zoomByHand(this.#canvas, zoom);
    this.render = everyFrame(() => this.#render());
    new ResizeObserver(() => this.render()).observe(this.#canvas);
    this.#canvas.addEventListener("pointermove", (event) => {
      this.#pointer = event.offsetX;
      this.render();
    });
    this.#canvas.addEventListener("pointerleave", () => {
      this.#pointer = null;
      this.render();
    });
  }

  /** @param {LocalBook} book @param {Instrument} instrument */
  show(book, instrument) {
    this.#book = book;
    if (instrument !== this.#instrument) this.#zoom = 1;
    this.#instrument = instrument;
    this.render();
  }

  recolour() {
    this.#colours = palette();
    this.render();
  }

  #render() {
    const width = this.#canvas.clientWidth;
    const height = this.#canvas.clientHeight;
    if (this.#book === null || this.#instrument === null || width === 0 || height === 0) return;
    const scale = devicePixelRatio;
    if (this.#canvas.width !== Math.round(width * scale) || this.#canvas.height !== Math.round(height * scale)) {
      this.#canvas.width = Math.round(width * scale);
      this.#canvas.height = Math.round(height * scale);
    }
    const context = known(this.#canvas.getContext("2d"));
    context.setTransform(scale, 0, 0, scale, 0, 0);
    context.clearRect(0, 0, width, height);
    const drawing = layOut(this.#book, this.#instrument, width, height - AXIS_HEIGHT_PX, this.#zoom);
    const empty = byId("depth-empty");
    empty.hidden = drawing !== null;
    if (drawing === null) {
      setText(empty, this.#book.position === null ? "Loading the book …" : "No orders yet");
      setText(byId("depth-legend"), "");
      return;
    }
    const bottom = height - AXIS_HEIGHT_PX;
    drawArea(context, drawing.bids, 0, bottom, this.#colours.buy);
    drawArea(context, drawing.asks, width, bottom, this.#colours.sell);
    this.#drawAxis(context, drawing, width, bottom);
    this.#drawPointer(context, drawing, bottom);
  }

  /** @param {CanvasRenderingContext2D} context @param {Drawing} drawing @param {number} width @param {number} bottom */
  #drawAxis(context, { low, high, xOf }, width, bottom) {
    const instrument = known(this.#instrument);
    context.strokeStyle = this.#colours.line;
    context.beginPath();
    context.moveTo(0, bottom + 0.5);
    context.lineTo(width, bottom + 0.5);
    context.stroke();
    context.fillStyle = this.#colours["text-faint"];
    context.font = `11px ${getComputedStyle(document.body).fontFamily}`;
    context.textBaseline = "middle";
    context.textAlign = "center";
    const labelWidth = context.measureText(instrument.showPrice(high)).width;
    const edge = labelWidth / 2 + LABEL_EDGE_PX;
    const count = BigInt(Math.max(1, Math.floor(width / (labelWidth + LABEL_GAP_PX))));
    const step = roundStep((high - low) / count, instrument.tick);
    for (let price = high - (high % step); price >= low; price -= step) {
      const x = xOf(price);
      if (x < edge || x > width - edge) continue;
      context.fillText(instrument.showPrice(price), x, bottom + AXIS_HEIGHT_PX / 2 + 1);
    }
  }

  /** @param {CanvasRenderingContext2D} context @param {Drawing} drawing @param {number} bottom */
  #drawPointer(context, { bids, asks, best }, bottom) {
    const legend = byId("depth-legend");
    const [pointer, instrument] = [this.#pointer, known(this.#instrument)];
    if (pointer === null) {
      setText(legend, best);
      return;
    }
    if (bids.length + asks.length === 0) return;
    const points = pointer < (bids[0]?.x ?? asks[0].x) || asks.length === 0 ? bids : asks;
    const point = points.findLast(({ x }) => (points === bids ? x >= pointer : x <= pointer)) ?? points[0];
    context.strokeStyle = this.#colours["text-faint"];
    context.setLineDash([3, 3]);
    context.beginPath();
    context.moveTo(Math.round(point.x) + 0.5, 0);
    context.lineTo(Math.round(point.x) + 0.5, bottom);
    context.stroke();
    context.setLineDash([]);
    context.fillStyle = points === bids ? this.#colours.buy : this.#colours.sell;
    context.beginPath();
    context.arc(point.x, point.y, 3.5, 0, 2 * Math.PI);
    context.fill();
    const quantity = instrument.showQuantity(point.total);
    const price = instrument.showPrice(point.price);
    setText(legend, points === bids ? `Bids down to ${price}: ${quantity}` : `Asks up to ${price}: ${quantity}`);
  }
}

/**
 * Points of both areas in pixels, the middle of the spread in the middle of the chart; null for an empty book.
 * @param {LocalBook} book @param {Instrument} instrument @param {number} width @param {number} height @param {number} zoom
 */
function layOut(book, instrument, width, height, zoom) {
  const bids = accumulate(book.bids);
  const asks = accumulate(book.asks);
  if (bids.length === 0 && asks.length === 0) return null;
  const bid = bids[0]?.price ?? asks[0].price;
  const ask = asks[0]?.price ?? bids[0].price;
  const middle = middleOf(bid, ask, book.lastPrice);
  const near = [...bids.slice(0, FRAMED_LEVELS), ...asks.slice(0, FRAMED_LEVELS)];
  const distances = near.map(({ price }) => (price > middle ? price - middle : middle - price));
  const first = larger(frameDepth(distances), instrument.tick * LEAST_TICKS);
  const reach = larger((first * BigInt(Math.round(zoom * 1_000))) / 1_000n, instrument.tick);
  const low = middle - reach < 0n ? 0n : middle - reach;
  const high = instrument.isContract && middle + reach > instrument.width ? instrument.width : middle + reach;
  const seenBids = bids.filter((level) => level.price >= low);
  const seenAsks = asks.filter((level) => level.price <= high);
  const most = larger(seenBids.at(-1)?.total ?? 0n, seenAsks.at(-1)?.total ?? 0n);
  const decimals = instrument.priceDecimals;
  const left = toCoordinate(low, decimals);
  const span = toCoordinate(high - low, decimals) || 1;
  /** @param {bigint} price */
  const xOf = (price) => ((toCoordinate(price, decimals) - left) / span) * width;
  /** @param {Step} level */
  const place = (level) => ({ ...level, x: xOf(level.price), y: height * (1 - 0.9 * shareOf(level.total, most)) });
  const best = bids.length > 0 && asks.length > 0 ? `Mid price ${instrument.showPrice((bid + ask) / 2n)}` : "";
  return { bids: seenBids.map(place), asks: seenAsks.map(place), low, high, xOf, best };
}

/** @param {bigint} bid @param {bigint} ask @param {bigint | null} lastPrice */
function middleOf(bid, ask, lastPrice) {
  const middle = (bid + ask) / 2n;
  const isWide = (ask - bid) * 100n > middle * WIDE_SPREAD_PERCENT;
  return isWide && lastPrice !== null && lastPrice >= bid && lastPrice <= ask ? lastPrice : middle;
}

/**
 * The smallest of 1, 2, 5, 10, 20, 50 … ticks that is more than `least`.
 * @param {bigint} least @param {bigint} tick
 */
function roundStep(least, tick) {
  for (let size = tick; ; size *= 10n) {
    const step = [size, 2n * size, 5n * size].find((each) => each > least);
    if (step !== undefined) return step;
  }
}

/** @param {bigint} one @param {bigint} other */
function larger(one, other) {
  return one > other ? one : other;
}

/** @param {LocalBook["bids"]} side */
function accumulate(side) {
  let total = 0n;
  return side.prices.slice(0, MOST_LEVELS).map((price) => {
    total += side.quantityAt(price);
    return { price, total };
  });
}

/**
 * A stepped area from the best price outwards, on to the chart's edge at `outer`.
 * @param {CanvasRenderingContext2D} context
 * @param {{x: number, y: number}[]} points
 * @param {number} outer
 * @param {number} bottom
 * @param {string} colour
 */
function drawArea(context, points, outer, bottom, colour) {
  if (points.length === 0) return;
  const line = new Path2D();
  line.moveTo(points[0].x, bottom);
  let y = bottom;
  for (const point of points) {
    line.lineTo(point.x, y);
    line.lineTo(point.x, point.y);
    y = point.y;
  }
  line.lineTo(outer, y);
  const area = new Path2D(line);
  area.lineTo(outer, bottom);
  area.closePath();
  const fill = context.createLinearGradient(0, 0, 0, bottom);
  fill.addColorStop(0, faded(colour, 0.3));
  fill.addColorStop(1, faded(colour, 0.06));
  context.fillStyle = fill;
  context.fill(area);
  context.strokeStyle = colour;
  context.lineWidth = 1.5;
  context.stroke(line);
  context.lineWidth = 1;
}
