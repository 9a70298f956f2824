// Reads over HTTP: from the node that the page talks to, and from the others where that one does not answer. Also sends the
// operator's commands, steers a sandbox, and notices when it was reset.

import { clusterClock } from "../basics/cluster_clock.js";
import { Observable } from "../basics/observable.js";
import { UNWATCHED_MS, backoffMs } from "./backoff.js";
import { SIGNING_RETRIES } from "./signing.js";

const TIMEOUT_MS = 3_000;
/** A read of the history may be slow on a healthy node. Each one that runs out of time doubles the next one's, up to this. */
const LONGEST_TIMEOUT_MS = 24_000;
const OF_HISTORY = /^\/v1\/(fills|ledger|settlements|trades|candles|past-balances|ended-holds|orders\?status=closed)/;
const RETRY_MS = 1_000;
const POST_TIMEOUT_MS = 60_000;
const CHANGE_CHECK_MS = 200;
const SHORTEST_PAUSE_MS = 100;
const STEERING_TIMEOUT_S = 60;

/** A node's refusal: `code` is stable, `message` is the node's own text, `key` is the one that was used, or null. */
export class Refused extends Error {
  /** @param {number} status @param {Partial<V1.Problem>} problem @param {Key | null} key */
  constructor(status, problem, key) {
    super(problem.detail ?? problem.title ?? `the node answered ${status}`);
    this.key = key;
    this.status = status;
    this.code = problem.code ?? "unknown";
  }
}

/** No answer has come. With `isLate`, the time ran out. Otherwise the connection failed, which costs a node nothing. */
class NoAnswer extends Error {
  /** @param {boolean} isLate */
  constructor(isLate) {
    super(isLate ? "the exchange did not answer in time" : "the exchange cannot be reached");
    this.isLate = isLate;
  }
}

/** Replaces the browser's own errors, such as "Failed to fetch". @param {unknown} error @returns {never} */
function unanswered(error) {
  throw new NoAnswer(!(error instanceof TypeError));
}

/** Whether the same read would be refused again. @param {unknown} error @returns {error is Refused} */
export function isFinal(error) {
  return error instanceof Refused && error.status < 500 && error.status !== 429;
}

export class Api {
  isSandbox = new Observable(false);
  /** The log index that the page's node has told within the last second, or null. @type {number | null} */
  logIndex = null;
  /** The highest log index of any answer so far. */
  newestIndex = 0;
  /** The header Raftbook-Sandbox of the first answer: how often the sandbox had been reset. @type {string | null} */
  #resets = null;
  #isReloading = false;
  /** The reads in a row that have found the nodes slow or busy. */
  #failures = 0;
  #isStreamAway = false;
  /** Each ends the back-off of one loop. @type {Set<() => void>} */
  #wakers = new Set();
  /** The refusal of each path that needs a key. Without one, it is not asked again. @type {Map<string, Refused>} */
  #locked = new Map();
  /** The longer timeouts of slow paths of the history. @type {Map<string, number>} */
  #timeoutsMs = new Map();
  #nodes;
  #credentials;

  /** @param {Nodes} nodes @param {Credentials} credentials */
  constructor(nodes, credentials) {
    this.#nodes = nodes;
    this.#credentials = credentials;
  }

  /**
   * The answer to a GET. Raises Refused, or the last node's error where none of this cluster answers.
   * @template {string} Target
   * @param {Target} target @returns {Promise<Answer<Target>>}
   */
  async get(target) {
    const { current, all } = this.#nodes;
    const [path] = target.split("?");
    if (this.#credentials.key === null && this.#locked.has(path)) throw this.#locked.get(path);
    let failure = null;
    let isTrouble = false;
    const began = performance.now();
    for (const node of [current, ...all.filter((other) => other !== current)]) {
      try {
        const answer = await this.getFrom(node, target);
        this.#failures = 0;
        if (performance.now() - began < TIMEOUT_MS) this.#timeoutsMs.delete(path);
        this.#wake();
        return answer;
      } catch (error) {
        failure = error;
        if (error instanceof Refused && error.status === 401 && error.key === null) this.#locked.set(path, error);
        isTrouble ||= error instanceof NoAnswer ? error.isLate : !isFinal(error);
        // 503: the node is starting or shutting down. Another one may answer.
        if (error instanceof Refused && error.status !== 503) break;
      }
    }
    this.#failures = isTrouble ? this.#failures + 1 : 0;
    if (isTrouble && OF_HISTORY.test(target)) this.#timeoutsMs.set(path, Math.min(LONGEST_TIMEOUT_MS, 2 * (this.#timeoutsMs.get(path) ?? TIMEOUT_MS)));
    throw failure;
  }

  /**
   * As `get`, but it asks until it has the answer. Returns null once the answer is not wanted any more. Raises only a final refusal.
   * @template {string} Target
   * @param {Target} target @param {() => boolean} isWanted @returns {Promise<Answer<Target> | null>}
   */
  async getInTheEnd(target, isWanted) {
    while (isWanted()) {
      try {
        const answer = await this.get(target);
        return isWanted() ? answer : null;
      } catch (error) {
        if (isFinal(error) && isWanted()) throw error;
      }
      await this.pause(RETRY_MS);
    }
    return null;
  }

  /**
   * The pause of every loop that reads: `intervalMs`, and then a back-off if the last read has found the nodes slow or busy.
   * Any good answer ends the back-off. It is long only while the stream is away, whose return ends it too.
   * @param {number} intervalMs
   */
  async pause(intervalMs) {
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
    if (this.#failures === 0) return;
    await new Promise((resolve) => {
      const wake = () => resolve(this.#wakers.delete(wake));
      this.#wakers.add(wake);
      setTimeout(wake, backoffMs(this.#failures, UNWATCHED_MS, this.#isStreamAway ? undefined : UNWATCHED_MS));
    });
  }

  /**
   * Like setInterval, with the pauses of `pause`. It begins no `load` while the last one runs, or while the page is hidden.
   * @param {number} intervalMs @param {() => unknown} load
   */
  async every(intervalMs, load) {
    for (let tookMs = 0; ; ) {
      await this.pause(Math.max(SHORTEST_PAUSE_MS, intervalMs - tookMs));
      const began = performance.now();
      if (!document.hidden) await Promise.resolve(load()).catch(reportError);
      tookMs = performance.now() - began;
    }
  }

  /** The stream says here whether it lacks a node that is up to date. @param {boolean} isAway */
  noteStream(isAway) {
    if (this.#isStreamAway && !isAway) this.#wake();
    this.#isStreamAway = isAway;
  }

  #wake() {
    for (const wake of this.#wakers) wake();
  }

  /**
   * Waits for `pauseMs`, and then as long as the log is known to stand where the caller last read it.
   * @param {number} pauseMs @param {() => number | null} readAt Returns that log index, or null if the read failed.
   */
  async untilOutdated(pauseMs, readAt) {
    await this.pause(pauseMs);
    while (this.logIndex !== null && this.logIndex === readAt()) await new Promise((resolve) => setTimeout(resolve, CHANGE_CHECK_MS));
  }

  /**
   * As `get`, for a list with the filter `symbol` or `ended`.
   * @template {string} Path
   * @param {Path} path @param {{symbol: string} | {ended: number}} filter @returns {Promise<Answer<Path>>}
   */
  async getSome(path, filter) {
    const query = "symbol" in filter ? `symbol=${encodeURIComponent(filter.symbol)}` : `ended=${filter.ended}`;
    return this.get(/** @type {Path} */ (`${path}?${query}`));
  }

  /**
   * The instrument with this symbol, even if it has ended. The list is empty if there is none.
   * @param {string} symbol
   */
  async instrumentsNamed(symbol) {
    try {
      return (await this.getSome("/v1/instruments", { symbol })).document.filter((each) => each.symbol === symbol);
    } catch (error) {
      if (error instanceof Refused && [400, 404].includes(error.status)) return [];
      throw error;
    }
  }

  /**
   * As `get`, from one node and no other.
   * @template {string} Target
   * @param {ClusterNode} node @param {Target} target @returns {Promise<Answer<Target>>}
   */
  async getFrom(node, target) {
    const { signs } = this.#credentials;
    if (signs && node.incarnation === null) await this.identify(node);
    for (let retries = 0; ; retries += 1) {
      const [signedFor, usedClusterClock] = [node.incarnation, this.#credentials.usesClusterClock];
      try {
        return await this.#request(node, target);
      } catch (error) {
        if (!signs || retries === SIGNING_RETRIES || !(error instanceof Refused && error.status === 401)) throw error;
        // After a broken connection, the browser sends a request again with the same signature.
        if (error.code === "replayed") continue;
        // Nothing was taken. A new signature may be good: by the other clock, or for the node's new name.
        if (!this.#credentials.mindClock(error.code, usedClusterClock) && node.incarnation === signedFor) throw error;
      }
    }
  }

  /**
   * Asks who answers at the node's address. This needs no key. Raises an error if it is not a node of this cluster.
   * @param {ClusterNode} node
   */
  async identify(node) {
    await this.#fetch(node, "/healthz", {});
  }

  /**
   * The answer to a request under /sandbox. It goes to one node, once. Raises Refused, or an error if there is no answer.
   * @param {string} method
   * @param {string} target
   * @param {{over_s?: number, [field: string]: unknown}} [body]
   * @returns {Promise<{killed?: string}>}
   */
  async steer(method, target, body = {}) {
    const signal = AbortSignal.timeout(Math.ceil(STEERING_TIMEOUT_S + (body.over_s ?? 0)) * 1_000);
    const request = { method, headers: { "Content-Type": "application/json" }, body: JSON.stringify(body), signal };
    const response = await this.#fetch(this.#nodes.current, target, request);
    if (!response.ok) throw new Refused(response.status, await problemOf(response), null);
    return response.json();
  }

  /**
   * The answer to a POST of the JSON text `body`. It goes to `node`, once. Raises Refused, or an error if there is no answer.
   * @template {`/v1/commands${string}` | "/v1/roster"} Target
   * @param {ClusterNode} node
   * @param {Target} target
   * @param {string} body
   * @returns {Promise<Target extends "/v1/roster" ? V1.Roster : V1.Report[]>}
   */
  async post(node, target, body) {
    const { key } = this.#credentials;
    const headers = { ...(await this.#credentials.headers(node.incarnation, "POST", target, body)), "Content-Type": "application/json" };
    const response = await this.#fetch(node, target, { method: "POST", headers, body, signal: AbortSignal.timeout(POST_TIMEOUT_MS) });
    if (!response.ok) throw new Refused(response.status, await problemOf(response), key);
    return response.json().catch(unanswered);
  }

  /**
   * @template {string} Target
   * @param {ClusterNode} node @param {Target} target @returns {Promise<Answer<Target>>}
   */
  async #request(node, target) {
    const { key } = this.#credentials;
    const headers = await this.#credentials.headers(node.incarnation, "GET", target);
    const response = await this.#fetch(node, target, { headers, signal: AbortSignal.timeout(this.#timeoutsMs.get(target.split("?")[0]) ?? TIMEOUT_MS) });
    if (!response.ok) throw new Refused(response.status, await problemOf(response), key);
    const logIndex = Number(response.headers.get("Raftbook-Log-Index"));
    this.newestIndex = Math.max(this.newestIndex, logIndex);
    const completeFrom = Number(response.headers.get("Raftbook-Complete-From") ?? Infinity);
    const isNote = response.headers.get("Content-Type")?.startsWith("text/plain");
    return { document: await (isNote ? response.text() : response.json()).catch(unanswered), node, logIndex, completeFrom, nextCursor: response.headers.get("Raftbook-Next-Cursor") ?? response.headers.get("Raftbook-Next-Order-Id") };
  }

  /** @param {ClusterNode} node @param {string} target @param {RequestInit} request */
  async #fetch(node, target, request) {
    const response = await fetch(node.url + target, { signal: AbortSignal.timeout(TIMEOUT_MS), cache: "no-store", ...request }).catch(unanswered);
    // A proxy's error page is no refusal: the node may have executed the request.
    if (response.status >= 500 && !/urn:raftbook:|"no_node"|"too_many_connections"/.test(await response.clone().text())) {
      throw new Error(`a proxy answered ${response.status}`);
    }
    // The answers of /sandbox name no cluster.
    if (!target.startsWith("/sandbox") && !this.#nodes.belongs(node, response.headers.get("Raftbook-Cluster-Id"))) {
      throw new Error("it is not a node of this cluster");
    }
    await this.#noteResets(response.headers.get("Raftbook-Sandbox"));
    clusterClock.heard(response.headers.get("Raftbook-Log-Time"));
    this.#nodes.heard(node, response.headers.get("Raftbook-Node"));
    return response;
  }

  /**
   * After a reset, all ids and sequences begin again, so the page loads afresh. Until then this never returns: the old page
   * must not connect and send its commands again.
   * @param {string | null} resets
   */
  async #noteResets(resets) {
    if (resets === null) return;
    this.#resets ??= resets;
    this.isSandbox.set(true);
    if (resets === this.#resets) return;
    if (!this.#isReloading) location.reload();
    this.#isReloading = true;
    await new Promise(() => {});
  }
}

/** @param {Response} response @returns {Promise<Partial<V1.Problem>>} */
async function problemOf(response) {
  try {
    return await response.json();
  } catch {
    return {}; // The answer is not a node's but, say, a proxy's. Only its status is known.
  }
}
