// One command on its way to the exchange: when a copy of it may be sent, and what to tell in the end. A node may die before it
// answers; then nobody knows whether it took the command. The rules are those of the Python client
// (raftbook/client/sending/submitting.py). Nothing here sends or waits.

/** A command may be executed for this long after it was entered. Every copy of it carries the same end. */
export const LIFETIME_MS = 5_000;

/** Safe to send twice. A delayed copy of any other command could run after your next one and undo it. */
const REPEATABLE = new Set(["new", "new_list", "cancel"]);
/** Nothing was taken, and the same command may be taken a moment later, or by another node. */
export const TRY_AGAIN_CODES = new Set(["busy", "rate_limited", "draining", "not_ready", "not_caught_up", "no_quorum", "no_node"]);
/** The command may have been executed: the node lost its report, failed, or does not know. */
const IN_DOUBT_CODES = new Set(["not_held", "internal_error", "outcome_unknown"]);

/** A command without a report: a node refused it, or no node answered in time. */
export class NotTaken extends Error {
  /** @param {string} code @param {string} detail @param {string | null} [field] */
  constructor(code, detail, field = null) {
    super(detail);
    this.code = code;
    this.field = field;
  }
}

export class Delivery {
  /** As every copy of it is sent. */
  command;
  /** How often it was sent. */
  sent = 0;
  /** A copy is at the node of the present connection, which has not answered yet. */
  isUnderWay = false;
  /** An earlier copy may have been executed. */
  #isInDoubt = false;
  /** @type {V1.Problem | null} */
  #refusal = null;
  #refusedForRoom = 0;
  #expiresAt;

  /**
   * `nowMs` is that of `clusterClock`.
   * @param {Command} command @param {number} nowMs
   */
  constructor(command, nowMs) {
    this.#expiresAt = nowMs + LIFETIME_MS;
    this.command = { ...command, not_after: BigInt(Math.round(this.#expiresAt)) * 1_000_000n };
  }

  get mayBeRepeated() {
    return REPEATABLE.has(this.command.op);
  }

  /** @param {number} nowMs */
  isExpired(nowMs) {
    return nowMs >= this.#expiresAt;
  }

  /**
   * Whether a copy may be sent now. If not, and none is under way, `failure` says why it ended.
   * @param {number} nowMs
   */
  maySend(nowMs) {
    return !this.isUnderWay && !this.isExpired(nowMs) && (this.mayBeRepeated || !this.#isInDoubt);
  }

  transmitted() {
    this.sent += 1;
    this.isUnderWay = true;
  }

  /** The copy under way will get no definite answer. */
  lost() {
    this.#isInDoubt ||= this.isUnderWay;
    this.isUnderWay = false;
  }

  /**
   * A node's error about the copy under way. Returns what to do: `again` after a pause, `elsewhere` at another one of the
   * `nodeCount` nodes, or `end` it with `failure`.
   * @param {V1.Problem} error @param {number} nodeCount
   */
  refused(error, nodeCount) {
    this.#refusal = error;
    if (IN_DOUBT_CODES.has(error.code)) {
      this.lost();
      return this.mayBeRepeated ? "again" : "end";
    }
    this.isUnderWay = false;
    if (error.code === "storage_full") {
      this.#refusedForRoom += 1;
      return this.#refusedForRoom < nodeCount ? "elsewhere" : "end";
    }
    return TRY_AGAIN_CODES.has(error.code) ? "again" : "end";
  }

  /**
   * Why there is no report: `outcome_unknown` unless it is certain that no node took a copy.
   * @param {string | null} [ofKey] Why the node has refused the page's key, if it has.
   */
  failure(ofKey = null) {
    if (this.#isInDoubt || this.isUnderWay) {
      return new NotTaken("outcome_unknown", "No node could say whether it was executed.");
    }
    if (ofKey !== null) return new NotTaken("key_refused", ofKey);
    if (this.#refusal !== null) {
      const { code, detail, title, field } = this.#refusal;
      return new NotTaken(code, detail ?? title, field);
    }
    return new NotTaken("not_sent", `No node answered within ${LIFETIME_MS / 1_000} seconds, so it was not sent.`);
  }
}
