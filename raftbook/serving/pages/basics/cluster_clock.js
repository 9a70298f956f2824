// Log time, by which the nodes judge commands. Every answer of a node carries it.

/**
 * In milliseconds since the epoch. This computer's own clock may be wrong, so it counts only until the first answer. From
 * there the time goes on by a clock that nobody sets.
 */
export const clusterClock = {
  /** @type {number | null} */
  aheadMs: null,

  /**
   * `logTime` is the header Raftbook-Log-Time; null where an answer has none.
   * @param {string | null} logTime
   */
  heard(logTime) {
    if (logTime !== null) this.aheadMs = Number(logTime) / 1e6 - performance.now();
  },

  now() {
    return this.aheadMs === null ? Date.now() : performance.now() + this.aheadMs;
  },
};
