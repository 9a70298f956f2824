// The one rule for loops that repeat a failed request by themselves, as in raftbook/client/policy/backoff.py.
// The pause doubles with each failure in a row, up to a limit. A random share of it, from half to all, is taken.

const LONGEST_MS = 8_000;
/** The limit where nothing else tells the page that the trouble is over. So the page is back at most this much later. */
export const UNWATCHED_MS = 1_000;

/**
 * Returns the pause after `failures` failures in a row. After the first one, it is at most `firstMs`.
 * @param {number} failures @param {number} firstMs
 */
export function backoffMs(failures, firstMs, longestMs = LONGEST_MS) {
  return Math.min(firstMs * 2 ** (failures - 1), longestMs) * (0.5 + Math.random() / 2);
}
