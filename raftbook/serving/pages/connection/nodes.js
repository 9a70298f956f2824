// The nodes of the cluster as this page knows them, and which one it talks to.

export class NodeList {
  /** @type {ClusterNode[]} */
  #nodes;
  /** @type {ClusterNode} */
  #current;
  #first;
  /** @type {string | null} */
  #clusterId = null;

  /**
   * `origin` is where the page itself came from. GET /v1/cluster names the others.
   * @param {string} origin
   */
  constructor(origin) {
    this.#current = { id: null, url: origin, incarnation: null };
    this.#first = this.#current;
    this.#nodes = [this.#current];
  }

  get all() {
    return this.#nodes;
  }

  get current() {
    return this.#current;
  }

  /** @param {string} id */
  byId(id) {
    return this.#nodes.find((node) => node.id === id) ?? null;
  }

  /**
   * Whether an answer is from the cluster that the page shows: the first one that told its id. `clusterId` is null where the
   * answer has none. Marks a node of another cluster with `isForeign`.
   * @param {ClusterNode} node @param {string | null} clusterId
   */
  belongs(node, clusterId) {
    this.#clusterId ??= clusterId;
    node.isForeign = clusterId !== null && clusterId !== this.#clusterId;
    return clusterId === this.#clusterId;
  }

  /**
   * Notes who answered at the address of `node`; null where the answer does not say.
   * @param {ClusterNode} node @param {string | null} incarnation
   */
  heard(node, incarnation) {
    if (incarnation === null) return;
    node.incarnation = incarnation;
    node.id = incarnation.slice(0, incarnation.lastIndexOf("."));
  }

  /**
   * Takes over the nodes of an answer to GET /v1/cluster. A known node keeps its URL, since the page may have been opened
   * under another name of it. Behind a proxy or a tunnel the page reaches no other address than its own, so it tries none.
   * @param {V1.Peer[]} members @param {boolean} [isInstance]
   */
  learn(members, isInstance = false) {
    this.#first.isInstance = isInstance;
    const origin = new URL(this.#first.url);
    if (!members.some(({ api_address: address }) => isServedAt(origin, address))) return;
    this.#nodes = members.map(({ id, api_address: address }) => {
      const url = `${origin.protocol}//${address}`;
      const known = this.#nodes.find((node) => node.id === id || (node.id === null && node.url === url));
      if (known === undefined) return { id, url, incarnation: null };
      known.id = id;
      return known;
    });
    if (!this.#nodes.includes(this.#current)) this.#nodes.unshift(this.#current);
  }

  /** @param {ClusterNode} node */
  use(node) {
    this.#current = node;
  }

  /** Goes on at the next node in turn. Earlier failures do not count: a node that was down may be back. */
  moveOn() {
    this.#current = this.#nodes[(this.#nodes.indexOf(this.#current) + 1) % this.#nodes.length];
    return this.#current;
  }
}

const LOOPBACK = /^(localhost|127\..*|\[::1\])$/;

/**
 * Whether the page at `origin` came from the node at `address`. The node may have further names, but it has one port, and
 * only a page on the same machine reaches a loopback address.
 * @param {URL} origin @param {string} address
 */
function isServedAt(origin, address) {
  const node = new URL(`${origin.protocol}//${address}`);
  return node.port === origin.port && LOOPBACK.test(node.hostname) === LOOPBACK.test(origin.hostname);
}

/** @param {ClusterNode} node */
export function streamUrl(node) {
  return `${node.url.replace(/^http/, "ws")}/v1/stream`;
}

/** @param {ClusterNode} node */
export function nameOf(node) {
  return node.isInstance ? "your instance" : (node.id ?? new URL(node.url).host);
}
