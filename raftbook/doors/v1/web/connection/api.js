// Reads over HTTP: from the node that the page talks to, and from the others where that one does not answer.

import { clusterClock } from "../basics/cluster_clock.js";

const TIMEOUT_MS = 3_000;

/** A node's refusal: `code` is stable, `message` is the node's own text, `key` is the one that was used, or null. */
export class Refused extends Error {
  constructor(status, problem, key) {
    super(problem.detail ?? problem.title ?? `the node answered ${status}`);
    this.key = key;
    this.status = status;
    this.code = problem.code ?? "unknown";
  }
}

export class Api {
  #nodes;
  #credentials;

  constructor(nodes, credentials) {
    this.#nodes = nodes;
    this.#credentials = credentials;
  }

  /** {document, node, logIndex} of a GET. Raises Refused, or the last node's error where none of this cluster answers. */
  async get(target) {
    const { current, all } = this.#nodes;
    let failure = null;
    for (const node of [current, ...all.filter((other) => other !== current)]) {
      try {
        return await this.getFrom(node, target);
      } catch (error) {
        // 503: the node is starting or shutting down. Another one may answer.
        if (error instanceof Refused && error.status !== 503) throw error;
        failure = error;
      }
    }
    throw failure;
  }

  /** The same from one node and no other. */
  async getFrom(node, target) {
    const { signs } = this.#credentials;
    if (signs && node.incarnation === null) await this.identify(node);
    const signedFor = node.incarnation;
    try {
      return await this.#request(node, target);
    } catch (error) {
      // Nothing was taken. After a restart, or with another node at this address, a new signature is good.
      const isOutdated = error.status === 401 && (node.incarnation !== signedFor || this.#credentials.mindClock(error.code));
      if (!signs || !isOutdated) throw error;
      return this.#request(node, target);
    }
  }

  /** Asks who answers at the node's address. This needs no key. Raises an error if it is not a node of this cluster. */
  async identify(node) {
    await this.#fetch(node, "/healthz", {});
  }

  async #request(node, target) {
    const { key } = this.#credentials;
    const response = await this.#fetch(node, target, await this.#credentials.headers(node.incarnation, "GET", target));
    if (!response.ok) throw new Refused(response.status, await problemOf(response), key);
    const logIndex = Number(response.headers.get("Raftbook-Log-Index"));
    return { document: await response.json(), node, logIndex };
  }

  async #fetch(node, target, headers) {
    const response = await fetch(node.url + target, { headers, signal: AbortSignal.timeout(TIMEOUT_MS), cache: "no-store" });
    if (!this.#nodes.belongs(node, response.headers.get("Raftbook-Cluster-Id"))) {
      throw new Error("it is not a node of this cluster");
    }
    clusterClock.heard(response.headers.get("Raftbook-Log-Time"));
    this.#nodes.heard(node, response.headers.get("Raftbook-Node"));
    return response;
  }
}

async function problemOf(response) {
  try {
    return await response.json();
  } catch {
    return {}; // The answer is not a node's but, say, a proxy's. Only its status is known.
  }
}
