// Finds out what became of a command whose outcome is unknown. It only reads, and never sends the command again.

import { clusterClock } from "../basics/cluster_clock.js";
import { Refused } from "./api.js";
import { LIFETIME_MS } from "./delivery.js";

const PAUSE_MS = 2_000;
const PAGE_ROWS = 1_000;

export class Lookup {
  #api;
  #symbol;
  #sentAtMs = clusterClock.now();
  #sentAfterIndex;

  /**
   * Make it right after the command was submitted.
   * @param {Api} api @param {string | null} symbol
   */
  constructor(api, symbol) {
    this.#api = api;
    this.#symbol = symbol;
    this.#sentAfterIndex = api.newestIndex;
  }

  /**
   * Waits until a linearizable read shows that the command's time limit has passed. Then it can no longer run, and `read`
   * gets the query for such a state. Raises Refused if asking again is of no use.
   * @template Result
   * @param {(query: string) => Promise<Result>} read @returns {Promise<Result>}
   */
  async afterTimeLimit(read) {
    const market = this.#symbol === null ? "ended=0" : `symbol=${encodeURIComponent(this.#symbol)}`;
    for (;;) {
      try {
        const { timestamp, log_index: index } = (await this.#api.get(`/v1/tickers?${market}&consistency=linearizable`)).document;
        if (timestamp / 1e6 > this.#sentAtMs + LIFETIME_MS + 1) return await read(`at_least=${index}`);
      } catch (error) {
        if (error instanceof Refused && [400, 403, 404].includes(error.status)) throw error;
      }
      await this.#api.pause(PAUSE_MS);
    }
  }

  /**
   * The order of a command `new`, or null if it was never entered. Raises Refused if the exchange may have forgotten it.
   * @param {string} account @param {string} id @returns {Promise<V1.Order | null>}
   */
  newOrder(account, id) {
    const owner = encodeURIComponent(account);
    return this.afterTimeLimit(async (query) => {
      try {
        return (await this.#api.get(`/v1/orders/by-client-id/${owner}/${id}?${query}`)).document;
      } catch (error) {
        if (!(error instanceof Refused && error.code === "unknown_order")) throw error;
        // The exchange forgets an ended order when many others have ended. Its history does not.
        const since = new Date(this.#sentAtMs - 60_000).toISOString(); // The page's estimate of log time may be ahead.
        const past = await this.#api.get(`/v1/orders?status=closed&account=${owner}&from_time=${since}&sort=oldest&limit=${PAGE_ROWS}&${query}`);
        const order = past.document.find((each) => each.client_order_id === id) ?? null;
        if (order === null && (past.document.length === PAGE_ROWS || past.completeFrom > this.#sentAfterIndex + 1)) throw error;
        return order;
      }
    });
  }
}
