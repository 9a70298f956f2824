// The one WebSocket of the page: feeds and order entry. It moves to another node when its own is gone, resumes each feed
// after the last sequence number, and sends unanswered commands again where that is safe (delivery.js). It also moves when
// its node is cut off from the majority, whose prices are old.

import { clusterClock } from "../basics/cluster_clock.js";
import { UNWATCHED_MS, backoffMs } from "./backoff.js";
import { Delivery } from "./delivery.js";
import { messageOf } from "../basics/checks.js";
import { toJson } from "../basics/format.js";
import { nameOf, streamUrl } from "./nodes.js";
import { SIGNING_RETRIES } from "./signing.js";
import { Observable } from "../basics/observable.js";
import { keyProblem } from "../basics/reasons.js";

/** @typedef {{report: V1.Report, node: ClusterNode, elapsedMs: number, sent: number}} Delivered */
/** @typedef {{id: number, delivery: Delivery, resolve(answer: Delivered): void, reject(error: Error): void, startedAt: number}} Pending */
/** @typedef {V1.Problem & {request_id: string}} Refusal */
/** @typedef {{cluster: V1.Cluster, log_index: number, log_time: number}} ClusterMessage */

/** It doubles with each round in which no node answered, so that a slow link gets through in the end. */
const CONNECT_TIMEOUT_MS = 3_000;
const LONGEST_CONNECT_TIMEOUT_MS = 12_000;
const PING_INTERVAL_MS = 2_000;
/** After this long without a message or an answer to a ping, the page leaves its node. */
const SILENCE_LIMIT_MS = 5_000;
const FIRST_PAUSE_MS = 300;
/** The pause between two rounds stays short, since commands wait for the connection, and reads for its return. */
const LONGEST_PAUSE_MS = 2_000;
/** After this long without an answer, the page reports that the outcome is unknown. */
const ANSWER_LIMIT_MS = 30_000;
const PENDING_PAUSE_MS = 300;
/** How long the node waits for the execution before it answers `pending`. Commands that must not be repeated wait longer. */
const WAIT_S = 4;
const ONLY_WAIT_S = 6;
const RATE_LIMITED_PAUSE_S = 1;

const FELL_BEHIND = 4008;
const STALE = 4009;
const CUT_OFF = "was cut off from the majority";
const WATCH_CLUSTER = "watch_cluster";
const NOT_AUTHENTICATED = 4001;
const AUTHENTICATION_CODES = new Set([
  "unauthenticated",
  "unauthorized",
  "signature_invalid",
  "timestamp_outside_window",
  "replayed",
  "key_revoked",
]);

export class Stream {
  state = new Observable(/** @type {StreamState} */ ({ phase: "connecting", node: null, previous: null, reason: null, latencyMs: null, staleSince: null }));
  #nodes;
  #api;
  #credentials;
  #onAccounts;
  /** @type {((message: ClusterMessage) => void) | null} */
  #onCluster = null;
  /** @type {WebSocket | null} */
  #socket = null;
  /** @type {Map<string, Feed>} */
  #feeds = new Map();
  /** @type {Map<number, Pending>} */
  #requests = new Map();
  #nextRequestId = 1;
  #attempts = 0;
  /** The refusals by a rate limit since the last message of a feed. */
  #refusals = 0;
  #heardAt = 0;
  /** @type {number | null} */
  #pingSentAt = null;
  /** @type {number | undefined} */
  #retryTimer;
  #signingRetries = 0;
  #usedClusterClock = false;
  #isAtStaleNode = false;
  /** The nodes found to be cut off from the majority, since the last one that was not. @type {Set<ClusterNode>} */
  #staleNodes = new Set();

  /**
   * `onAccounts(accounts)` gets the accounts of the key, `*` for all, before any feed is asked for.
   * @param {Nodes} nodes @param {Credentials} credentials @param {Api} api @param {(accounts: string[]) => void} onAccounts
   */
  constructor(nodes, credentials, api, onAccounts) {
    this.#nodes = nodes;
    this.#credentials = credentials;
    this.#api = api;
    this.#onAccounts = onAccounts;
  }

  start() {
    setInterval(() => this.#checkLiveness(), PING_INTERVAL_MS / 2);
    // After sleep, or when the network is back, connect at once.
    addEventListener("online", () => this.reconnect());
    this.#connect();
  }

  /** Connects to the current node again, at once: after a new key, or when the network is back. */
  reconnect() {
    this.#drop();
    this.#attempts = 0;
    this.#connect();
  }

  /**
   * Goes on at `node`, or at the next one without it. `reason` says what is wrong with the present one, null if nothing is.
   * @param {string | null} reason @param {ClusterNode | null} [node]
   */
  move(reason, node = null) {
    const previous = this.#nodes.current;
    const lostAt = this.#silentSince;
    this.#drop();
    if (node === null) this.#nodes.moveOn();
    else this.#nodes.use(node);
    this.#attempts = 0;
    this.#setState({ phase: "moving", lostAt, previous, reason, latencyMs: null });
    this.#connect();
  }

  /**
   * Follows a feed until `unsubscribe`. `changed` is called after each message that `model` has applied, and `failed` if the
   * node refuses the subscription.
   * @template {FeedMessage} Message
   * @param {Subscription} subscription
   * @param {Model<Message>} model
   * @param {(message: Message) => void} changed
   * @param {Feed["failed"]} [failed]
   * @returns {Feed}
   */
  subscribe(subscription, model, changed, failed = () => {}) {
    const key = feedKey(subscription);
    const feed = { key, subscription, model, changed, failed };
    this.#feeds.set(key, feed);
    this.#ask(feed);
    return feed;
  }

  /** @param {Feed} feed */
  unsubscribe(feed) {
    if (this.#feeds.get(feed.key) !== feed) return;
    this.#feeds.delete(feed.key);
    const { channel, symbol, account } = feed.subscription;
    this.#send({ op: "unsubscribe", channel, symbol, account });
  }

  /**
   * Call this before `start`. Instances send no such messages.
   * @param {(message: ClusterMessage) => void} onCluster
   */
  watchCluster(onCluster) {
    this.#onCluster = onCluster;
  }

  /**
   * Submits a command; {report, node, elapsedMs, sent}, where `sent` counts how often it was sent. Raises NotTaken.
   * A new order must have its client_order_id, by which the exchange knows a second copy of it.
   * @param {Command} command @returns {Promise<Delivered>}
   */
  submit(command) {
    return new Promise((resolve, reject) => {
      const delivery = new Delivery(command, clusterClock.now());
      const request = { id: this.#nextRequestId++, delivery, resolve, reject, startedAt: performance.now() };
      this.#requests.set(request.id, request);
      if (this.#isLocked) this.#giveUp(request);
      else this.#transmit(request);
    });
  }

  /** Whether the key was refused, and no other is being tried. */
  get #isLocked() {
    return this.state.value.phase === "locked" && this.#socket === null;
  }

  get underWay() {
    return this.#requests.size;
  }

  // --- Connections ---------------------------------------------------------------------------------------------------

  async #connect() {
    clearTimeout(this.#retryTimer);
    this.#isAtStaleNode = false;
    this.#signingRetries = 0;
    const node = this.#nodes.current;
    const socket = new WebSocket(streamUrl(node));
    this.#socket = socket;
    const timeoutMs = Math.min(LONGEST_CONNECT_TIMEOUT_MS, CONNECT_TIMEOUT_MS * 2 ** this.#failedRounds);
    const overdue = setTimeout(() => socket === this.#socket && this.#lost("did not answer in time"), timeoutMs);
    socket.onopen = async () => {
      await this.#introduce(socket, node);
      if (socket === this.#socket) clearTimeout(overdue);
    };
    socket.onmessage = ({ data }) => {
      if (socket !== this.#socket) return;
      const message = JSON.parse(data);
      // A node tells of the cluster even if nothing from this page reaches it.
      if (message.type !== "cluster") this.#heardAt = performance.now();
      this.#receive(message);
    };
    socket.onclose = ({ code }) => {
      clearTimeout(overdue);
      if (socket === this.#socket) this.#closed(code);
    };
  }

  /**
   * Shows the key. The node may have restarted, even in another cluster, so it is asked who it is each time.
   * @param {WebSocket} socket @param {ClusterNode} node
   */
  async #introduce(socket, node) {
    try {
      await this.#api.identify(node);
      this.#usedClusterClock = this.#credentials.usesClusterClock;
      const introduction = await this.#credentials.streamMessage(node.incarnation);
      if (socket !== this.#socket) return;
      this.#heardAt = performance.now();
      if (introduction === null) this.#ready();
      else this.#send(introduction);
    } catch (error) {
      if (socket === this.#socket) this.#lost(`could not be used (${messageOf(error)})`);
    }
  }

  #ready() {
    this.#giveUpOverdue();
    const node = this.#nodes.current;
    this.#setState({ phase: "live", node });
    for (const feed of this.#feeds.values()) this.#ask(feed);
    for (const request of this.#requests.values()) this.#transmit(request);
    if (this.#onCluster !== null) this.#send({ op: WATCH_CLUSTER, request_id: WATCH_CLUSTER });
    this.#ping();
  }

  /** @param {number} code */
  #closed(code) {
    if (code === NOT_AUTHENTICATED) {
      this.#lock(this.#credentials.key === null ? "unauthenticated" : "key_revoked");
    } else if (code === FELL_BEHIND) {
      // The page was too slow, not the node: it stays there and resumes.
      this.#lost("sent more than this page could read", { stay: true });
    } else if (code === STALE) {
      this.#lost(CUT_OFF);
    } else {
      this.#lost(code === 1001 || code === 1012 ? "is shutting down" : "does not answer");
    }
  }

  /** @param {string} reason @param {{stay?: boolean}} [options] */
  #lost(reason, { stay = false } = {}) {
    const previous = this.#nodes.current;
    const lostAt = this.#silentSince;
    this.#drop();
    if (!stay) this.#nodes.moveOn();
    this.#attempts += 1;
    // Try each node without a pause, then wait before the next round.
    const rounds = this.#failedRounds;
    const pause = rounds === 0 ? 0 : backoffMs(rounds, FIRST_PAUSE_MS, LONGEST_PAUSE_MS);
    const phase = this.state.value.phase === "connecting" && rounds === 0 ? "connecting" : "moving";
    const moving = this.state.value.phase === "moving";
    this.#setState({
      phase,
      previous: moving ? this.state.value.previous : previous,
      reason: moving ? this.state.value.reason : reason,
      unreachable: rounds > 0,
      lostAt,
      latencyMs: null,
    });
    this.#retryTimer = setTimeout(() => this.#connect(), pause);
  }

  /** When the node fell silent, if a ping has no answer; else now. */
  get #silentSince() {
    return Math.max(this.#heardAt, this.#pingSentAt ?? performance.now());
  }

  get #failedRounds() {
    return Math.floor(this.#attempts / this.#nodes.all.length);
  }

  /** @param {string} reason */
  #lock(reason) {
    this.#drop();
    this.#setState({ phase: "locked", reason, latencyMs: null });
  }

  #drop() {
    clearTimeout(this.#retryTimer);
    const socket = this.#socket;
    this.#socket = null;
    this.#pingSentAt = null;
    socket?.close();
    for (const request of [...this.#requests.values()]) {
      if (!request.delivery.isUnderWay) continue;
      request.delivery.lost();
      if (!request.delivery.mayBeRepeated) this.#giveUp(request);
    }
  }

  #checkLiveness() {
    this.#giveUpOverdue();
    if (this.#socket?.readyState !== WebSocket.OPEN) return;
    // Only an unanswered ping counts: the timers of a hidden page may pause for a minute.
    if (performance.now() - this.#silentSince > SILENCE_LIMIT_MS) this.#lost("does not answer");
    else if (this.#pingSentAt === null) this.#ping();
    // The page may have learned of other nodes meanwhile.
    const { staleSince } = this.state.value;
    if (this.#isAtStaleNode && !this.#staleNodes.has(this.#nodes.current)) this.#leaveStaleNode(staleSince);
  }

  #ping() {
    this.#pingSentAt = performance.now();
    this.#send({ op: "ping", request_id: "ping" });
  }

  /** @param {Partial<StreamState>} change */
  #setState(change) {
    const unreachable = change.unreachable ?? false;
    this.state.set({ ...this.state.value, ...change, unreachable });
    const { phase, staleSince } = this.state.value;
    this.#api.noteStream(phase === "moving" || staleSince !== null);
  }

  // --- Messages ------------------------------------------------------------------------------------------------------

  /** @param {object} message */
  #send(message) {
    if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.send(toJson(message));
  }

  /** @param {any} message Parsed JSON. The method that takes it gives it its type. */
  #receive(message) {
    if (message.channel !== undefined) this.#feed(message);
    else if (message.report !== undefined || message.error !== undefined) this.#answer(message);
    else if (message.type === "pong") this.#ponged();
    else if (message.type === "cluster") this.#onCluster?.(message);
    else if (message.type === "authenticated") this.#authenticated(message);
    else if (message.type === "server_shutdown") this.#lost("is shutting down");
    else if (message.type === "stale") this.#leaveStaleNode(message.since);
    else if (message.type === "fresh") this.#freshen();
    else if (message.type === "error") this.#refused(message);
  }

  /** @param {{accounts: string[]}} message */
  #authenticated({ accounts }) {
    this.#onAccounts(accounts);
    this.#ready();
  }

  #ponged() {
    if (this.#pingSentAt === null) return;
    const latencyMs = performance.now() - this.#pingSentAt;
    this.#pingSentAt = null;
    this.#attempts = 0; // Not earlier: a node that takes the connection and drops it at once has failed too.
    if (this.state.value.phase === "live") this.#setState({ latencyMs });
    // A node that is cut off says so before its first pong.
    if (!this.#isAtStaleNode) this.#freshen();
  }

  /**
   * Moves to another node. If all are cut off, stays: old prices are better than none.
   * @param {number | null} since
   */
  #leaveStaleNode(since) {
    const node = this.#nodes.current;
    this.#isAtStaleNode = true;
    if (this.#staleNodes.has(node)) {
      this.#setState({ staleSince: this.state.value.staleSince ?? since });
    } else {
      this.#staleNodes.add(node);
      this.move(CUT_OFF);
    }
  }

  #freshen() {
    this.#isAtStaleNode = false;
    this.#staleNodes.clear();
    if (this.state.value.staleSince !== null) this.#setState({ staleSince: null });
  }

  /** @param {Feed} feed */
  #ask(feed) {
    if (this.state.value.phase !== "live") return;
    const from_sequence = feed.model.position ?? undefined;
    this.#send({ op: "subscribe", ...feed.subscription, from_sequence, request_id: feed.key });
  }

  /** @param {FeedMessage} message */
  #feed(message) {
    const feed = this.#feeds.get(feedKey(message));
    if (feed === undefined || message.type === "unsubscribed") return;
    this.#refusals = 0;
    if (feed.model.apply(message)) {
      feed.changed(message);
    } else if (feed.model.position !== null) {
      // An update is missing. Ask for a snapshot, and ignore the updates before it.
      feed.model.reset();
      this.#ask(feed);
    }
  }

  /** @param {Refusal} message */
  #refused(message) {
    if (message.request_id === WATCH_CLUSTER) return; // The panel polls instead.
    const feed = this.#feeds.get(message.request_id);
    if (AUTHENTICATION_CODES.has(message.code)) this.#keyRefused(message.code);
    else if (message.code === "rate_limited") this.#askLater(feed, message.retry_after_s ?? RATE_LIMITED_PAUSE_S);
    else if (feed === undefined) console.warn(`${nameOf(this.#nodes.current)} says ${message.code}: ${message.detail}`);
    else if (message.code === "sequence_ahead") {
      feed.model.reset();
      this.#ask(feed);
    } else feed.failed(message.code, message.detail);
  }

  /**
   * Signs again where a new signature may be good: the node has another name, or a clock is wrong.
   * @param {string} code
   */
  #keyRefused(code) {
    const mayHelp = code === "signature_invalid" || this.#credentials.mindClock(code, this.#usedClusterClock);
    if (!mayHelp || !this.#credentials.signs || this.#signingRetries === SIGNING_RETRIES) {
      this.#lock(code);
      return;
    }
    this.#signingRetries += 1;
    if (this.#socket !== null) this.#introduce(this.#socket, this.#nodes.current);
  }

  /**
   * Asks for the feed again, or shows the key again where that was refused. A new connection does both by itself.
   * @param {Feed | undefined} feed @param {number} pauseS
   */
  #askLater(feed, pauseS) {
    const socket = this.#socket;
    this.#refusals += 1;
    setTimeout(() => {
      if (socket === null || socket !== this.#socket) return;
      if (feed === undefined) {
        if (this.state.value.phase !== "live") this.#introduce(socket, this.#nodes.current);
      } else if (this.#feeds.get(feed.key) === feed) this.#ask(feed);
    }, pauseS * 1_000 + backoffMs(this.#refusals, FIRST_PAUSE_MS, UNWATCHED_MS));
  }

  // --- Commands ------------------------------------------------------------------------------------------------------

  /** @param {Pending} request */
  #transmit(request) {
    if (this.state.value.phase !== "live" || this.#socket?.readyState !== WebSocket.OPEN) return;
    const { delivery } = request;
    if (delivery.isUnderWay) return;
    if (!delivery.maySend(clusterClock.now())) {
      this.#giveUp(request);
      return;
    }
    delivery.transmitted();
    const wait_s = delivery.mayBeRepeated ? WAIT_S : ONLY_WAIT_S;
    this.#send({ ...delivery.command, request_id: request.id, wait: "committed", wait_s });
  }

  /** @param {{request_id: number} & ({report: V1.Report, error?: undefined} | {report?: undefined, error: V1.Problem})} message */
  #answer({ request_id: id, report, error }) {
    const request = this.#requests.get(id);
    if (request === undefined) return;
    const { delivery } = request;
    if (report === undefined) {
      const next = delivery.refused(error, this.#nodes.all.length);
      if (next === "again") this.#transmitLater(request, (error.retry_after_s ?? 0.25) * 1_000);
      else if (next === "elsewhere") this.move("has no room on its disk");
      else this.#giveUp(request);
    } else if (report.status === "pending") {
      // Sending it again asks for the outcome: the exchange recognizes the client_order_id.
      delivery.lost();
      this.#transmitLater(request, PENDING_PAUSE_MS);
    } else {
      this.#requests.delete(id);
      const elapsedMs = performance.now() - request.startedAt;
      request.resolve({ report, node: this.#nodes.current, elapsedMs, sent: delivery.sent });
    }
  }

  /** @param {Pending} request @param {number} pauseMs */
  #transmitLater(request, pauseMs) {
    setTimeout(() => this.#requests.has(request.id) && this.#transmit(request), pauseMs);
  }

  /** @param {Pending} request */
  #giveUp(request) {
    this.#requests.delete(request.id);
    request.reject(request.delivery.failure(this.#isLocked ? keyProblem(this.state.value.reason, this.#credentials.key) : null));
  }

  /** Gives up commands that are too old to send. Those at a node get more time, since it may still answer. */
  #giveUpOverdue() {
    for (const request of [...this.#requests.values()]) {
      const isAnswerDue = request.delivery.isUnderWay && performance.now() - request.startedAt < ANSWER_LIMIT_MS;
      if (request.delivery.isExpired(clusterClock.now()) && !isAnswerDue) this.#giveUp(request);
    }
  }
}

/** @param {Subscription} subscription */
function feedKey({ channel, symbol, account }) {
  return `${channel}:${account ?? symbol}`;
}
