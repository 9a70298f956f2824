// The chart's axis of time, in the reader's time zone. The chart library knows only UTC.

const DAY_S = 86_400;
/** @type {Intl.DateTimeFormatOptions} */
const MINUTE = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
/** @type {Intl.DateTimeFormatOptions} */
const DATE = { year: "numeric", month: "short", day: "numeric" };
/** By the library's TickMarkType: the first candle of a year, a month, a day, and any other. @type {Intl.DateTimeFormatOptions[]} */
const MARKS = [{ year: "numeric" }, { month: "short" }, { month: "short", day: "numeric" }, MINUTE];

export class TimeAxis {
  #zone;
  #aheadS;

  /**
   * `lengthS` is that of a candle. Candles of a day and longer begin at midnight UTC, and are named by that date. The others
   * are shifted, so that the library puts its marks at local midnight. One shift for all keeps them in order when summer
   * time ends. The labels come from the true times.
   * @param {number} lengthS @param {number} now
   */
  constructor(lengthS, now) {
    this.showsHours = lengthS < DAY_S;
    this.#zone = this.showsHours ? undefined : "UTC";
    this.#aheadS = this.showsHours ? -60 * new Date(now).getTimezoneOffset() : 0;
  }

  /**
   * The library's time for a candle that begins at `start`, in seconds since the epoch.
   * @param {number} start
   */
  place(start) {
    return start + this.#aheadS;
  }

  /** @param {number} place @param {number} type */
  mark(place, type) {
    return this.#show(place, MARKS[type] ?? MINUTE);
  }

  /**
   * The label under the pointer.
   * @param {number} place
   */
  label(place) {
    return this.#show(place, this.showsHours ? { ...DATE, ...MINUTE } : DATE);
  }

  /** @param {number} place @param {Intl.DateTimeFormatOptions} parts */
  #show(place, parts) {
    return new Date((place - this.#aheadS) * 1_000).toLocaleString("en-US", { ...parts, timeZone: this.#zone });
  }
}
