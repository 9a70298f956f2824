// The cluster panel: who leads, how far each node is, whether all have the same history, and which one this page uses.

import { compareDigests } from "./digests.js";
import { known } from "../basics/checks.js";
import { clusterClock } from "../basics/cluster_clock.js";
import { byId, element, setClass, setText } from "../basics/dom.js";
import { grouped } from "../basics/format.js";

/** @typedef {HTMLTableRowElement & {parts: Record<string, HTMLElement>, use: HTMLElement, here: HTMLElement}} Row */

/** The panel polls when the stream has told it nothing for this long. */
const INTERVAL_MS = 1_000;
const LATE_MS = 250;
const DIGITS_SHOWN = 7;
const COMPARE_INTERVAL_MS = 4_000;
/** The last comparison of digests is shown for this long while a node does not answer. */
const STANDS_MS = 10_000;
const WHY_HIDDEN = "Digests are shown only to keys for all accounts.";
/** Part of a row, its label on a phone, and the class of its cell. @type {[string, string | null, string][]} */
const COLUMNS = [
  ["role", null, "of-role"],
  ["term", "Term", "number"],
  ["committed", "Commit", "number"],
  ["applied", "Applied", "number"],
  ["lag", "Lag", "number"],
  ["digest", "Digest", "of-digest"],
];

export class ClusterView {
  #api;
  #nodes;
  #stream;
  #body = byId("node-rows");
  /** @type {Map<string, Row>} */
  #rows = new Map();
  #verdicts = 0;
  #askedAt = Number.NEGATIVE_INFINITY;
  #comparedAt = Number.NEGATIVE_INFINITY;
  #toldAt = Number.NEGATIVE_INFINITY;
  /** The nodes, log indexes and digests for which the panel shows that all agree. @type {string | null} */
  #agreed = null;
  #onAnswer;

  /**
   * `onAnswer(cluster, error)` gets each new status of the cluster; null and the error where no node gave one.
   * @param {Api} api @param {Nodes} nodes @param {Stream} stream @param {(cluster: V1.Cluster | null, error: unknown) => void} onAnswer
   */
  constructor(api, nodes, stream, onAnswer) {
    this.#api = api;
    this.#nodes = nodes;
    this.#stream = stream;
    this.#onAnswer = onAnswer;
    stream.state.subscribe(() => this.#markCurrent());
    stream.watchCluster(({ cluster, log_index: logIndex, log_time: logTime }) => {
      // The message is late, or the page's clock has drifted. The next poll mends both.
      if (Math.abs(logTime / 1e6 - clusterClock.now()) > LATE_MS) return;
      this.#toldAt = performance.now();
      api.logIndex = logIndex;
      this.#take(cluster);
    });
  }

  async start() {
    for (;;) {
      const began = performance.now();
      const isTold = began - this.#toldAt < INTERVAL_MS;
      if (!isTold) await this.#poll();
      const pauseMs = (isTold ? this.#toldAt : began) + INTERVAL_MS - performance.now();
      await this.#api.pause(Math.max(100, pauseMs));
    }
  }

  async #poll() {
    const toldAt = this.#toldAt;
    this.#api.logIndex = null;
    let answer;
    try {
      answer = await this.#api.get("/v1/cluster");
    } catch (error) {
      if (toldAt !== this.#toldAt) return;
      this.#showNobody();
      this.#onAnswer(null, error);
      return;
    }
    // A late answer must not replace a newer message.
    if (toldAt === this.#toldAt) await this.#take(answer.document);
  }

  /** @param {V1.Cluster} cluster */
  async #take(cluster) {
    this.#nodes.learn(cluster.nodes, cluster.is_instance);
    this.#show(cluster);
    this.#onAnswer(cluster, null);
    await this.#compare(cluster);
  }

  /** @param {V1.Cluster} cluster */
  #show(cluster) {
    const ids = new Set(cluster.nodes.map(({ id }) => id));
    for (const [id, row] of this.#rows) {
      if (ids.has(id)) continue;
      row.remove();
      this.#rows.delete(id);
    }
    for (const member of cluster.nodes) {
      const row = this.#rows.get(member.id) ?? this.#addRow(member);
      row.toggleAttribute("data-down", !member.reachable);
      const role = member.reachable ? (member.role ?? "unknown") : "unreachable";
      const { parts } = row;
      setText(parts.role, role);
      setClass(parts.role, `role ${role === "leader" ? "leader" : role === "unreachable" ? "down" : ""}`);
      for (const [name, value] of Object.entries({ term: member.term, committed: member.commit_index, applied: member.applied_index, lag: member.lag })) {
        setText(parts[name], value === null ? "–" : grouped(value));
      }
    }
    this.#markCurrent();
  }

  /** @param {V1.Peer} peer */
  #addRow({ id, api_address: address }) {
    /** @type {Row["parts"]} */
    const parts = {};
    const use = element("button", { type: "button", class: "quiet use-node", title: `Connect this page to ${id}` }, "Use");
    const row = Object.assign(element("tr", { "data-node": id }), { parts, use, here: element("span", { class: "here" }, "This page") });
    const node = this.#nodes.byId(id);
    // Behind a proxy only the page's own address can be opened.
    const link = node === null ? element("span", { class: "node-address" }, address) : element("a", { class: "node-address", href: `${node.url}/`, title: `Open the page of ${id}` }, address);
    row.append(element("td", { class: "of-node" }, element("b", {}, id), link));
    for (const [name, label, className] of COLUMNS) {
      row.parts[name] = element("span", { class: name }, "–");
      row.append(element("td", { class: className, "data-label": label }, row.parts[name]));
    }
    row.use.addEventListener("click", () => {
      const node = this.#nodes.byId(id);
      if (node !== null) this.#stream.move(null, node);
    });
    row.append(element("td", { class: "number of-page" }, row.use, row.here));
    this.#rows.set(id, row);
    const after = [...this.#body.rows].find((other) => known(other.dataset.node) > id);
    this.#body.insertBefore(row, after ?? null);
    return row;
  }

  #markCurrent() {
    const { id } = this.#nodes.current;
    const live = this.#stream.state.value.phase === "live";
    for (const [each, row] of this.#rows) {
      row.here.hidden = each !== id || !live;
      row.use.hidden = !row.here.hidden || row.hasAttribute("data-down") || this.#nodes.byId(each) === null;
    }
  }

  #showNobody() {
    for (const row of this.#rows.values()) {
      row.setAttribute("data-down", "");
      setText(row.parts.role, "unreachable");
      setClass(row.parts.role, "role down");
    }
    this.#showAgreement({ state: "unknown" }, "No node answers");
  }

  /**
   * Compares the digests of all nodes at one log index: equal digests mean equal histories. Each node is asked for its own, so
   * this is for a page that reaches them all, with a key for all accounts.
   * @param {V1.Cluster} cluster
   */
  async #compare(cluster) {
    const up = cluster.nodes.filter((member) => member.reachable && member.applied_index !== null);
    const isHidden = cluster.digests_hidden === true;
    for (const { parts } of this.#rows.values()) {
      if (!isHidden && parts.digest.title !== WHY_HIDDEN) continue;
      setText(parts.digest, isHidden ? "hidden" : "–");
      parts.digest.title = isHidden ? WHY_HIDDEN : "";
    }
    if (isHidden || up.some(({ id }) => this.#nodes.byId(id) === null) || up.length < 2) {
      this.#showAgreement({ state: "unknown" }, `${up.length} of ${cluster.nodes.length} nodes answer`);
      return;
    }
    const isSeen = document.visibilityState === "visible" && this.#body.checkVisibility();
    const compared = JSON.stringify(cluster.nodes.map((member) => [member.id, member.reachable, member.applied_index, member.digest]));
    if (compared === this.#agreed) {
      this.#comparedAt = performance.now();
      return;
    }
    if (!isSeen || performance.now() - this.#askedAt < COMPARE_INTERVAL_MS) return;
    this.#askedAt = performance.now();
    const index = Math.min(...up.map((member) => known(member.applied_index)));
    const verdicts = this.#verdicts;
    const digests = await Promise.all(
      up.map(async ({ id }) => {
        const answer = await this.#api.getFrom(known(this.#nodes.byId(id)), `/v1/node?digest_at=${index}`).catch(() => null);
        return { id, digest: answer?.document.digest_at?.digest ?? null };
      }),
    );
    if (verdicts !== this.#verdicts) return; // A newer one is shown.
    const result = compareDigests(index, digests);
    if (result.state === "unknown" && performance.now() - this.#comparedAt < STANDS_MS) return;
    this.#comparedAt = performance.now();
    for (const [id, { parts }] of this.#rows) {
      const digest = digests.find((each) => each.id === id)?.digest ?? null;
      setText(parts.digest, digest === null ? "–" : digest.slice(0, DIGITS_SHOWN));
      parts.digest.title = digest === null ? "" : `${digest} at log index ${index}`;
    }
    if (result.state === "agree") this.#showAgreement(result, `${result.count} of ${cluster.nodes.length} nodes agree`);
    else if (result.state === "differ") this.#showAgreement(result, `Nodes differ: ${result.odd.join(", ")}`);
    else this.#showAgreement(result, `${up.length} of ${cluster.nodes.length} nodes answer`);
    if (result.state === "agree" && result.count === up.length) this.#agreed = compared;
  }

  /** @param {{state: string}} result @param {string} text */
  #showAgreement({ state }, text) {
    this.#agreed = null;
    this.#verdicts += 1;
    byId("agreement").dataset.state = state;
    setText(byId("agreement-text"), text);
  }
}
