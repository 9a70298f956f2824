// API keys in the browser. The secret stays in this tab, or on this device if the user asks. A `trade` or `admin` key signs
// requests and is never sent. raftbook/security/signing.py defines what is signed.

import { clusterClock } from "../basics/cluster_clock.js";

const STORED_AS = "raftbook.key";
const KEY = /\brb_(read|trade|money|admin)_([a-z0-9]{8,32})_([A-Za-z0-9_-]{43})(?![\w-])/g;
/** A smaller difference between two clocks is no reason for a refusal. */
const CLOCK_DIFFERENCE_MS = 1_000;
/** A refused request is signed again at most this often: once for another node, and once for each clock. */
export const SIGNING_RETRIES = 3;
/** The PKCS #8 header before the 32 bytes of an Ed25519 seed (RFC 8410, 7). */
const PKCS8_PREFIX = [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

/**
 * The parts of the key in `text`, or null unless it has exactly one. So a user can paste all that `account create` printed.
 * @param {string} text @returns {Key | null}
 */
export function parseKey(text) {
  const matches = [...text.matchAll(KEY)];
  if (matches.length !== 1) return null;
  const [whole, role, keyId, secret] = matches[0];
  return { text: whole, role, keyId, secret };
}

export class Credentials {
  #storage;
  #lasting;
  /** @type {Key | null} */
  #key = null;
  /** @type {Promise<CryptoKey> | null} */
  #signer = null;
  /** Signs by the cluster's clock, since this computer's own is wrong. */
  #usesClusterClock = false;

  /**
   * `storage` is sessionStorage, or something like it. `lasting` is localStorage, on a page that can remember a key.
   * @param {Storage} storage @param {Storage | null} [lasting]
   */
  constructor(storage, lasting = null) {
    this.#storage = storage;
    this.#lasting = lasting;
    const stored = storage.getItem(STORED_AS) ?? lasting?.getItem(STORED_AS) ?? null;
    this.#key = stored === null ? null : parseKey(stored);
    // The tab keeps its key through a reload, also if another tab remembers another one.
    if (stored !== null) storage.setItem(STORED_AS, stored);
  }

  get key() {
    return this.#key;
  }

  /** Whether requests are signed. A read key is sent instead. */
  get signs() {
    return this.#key !== null && this.#key.role !== "read";
  }

  get usesClusterClock() {
    return this.#usesClusterClock;
  }

  /**
   * A node refused a signature with `code`. Returns whether the other clock may help: then the next signature has its time.
   * Either can be wrong, since log time stays ahead after a node's clock was corrected.
   * @param {string} code @param {boolean} usedClusterClock What `usesClusterClock` was for the refused signature.
   */
  mindClock(code, usedClusterClock) {
    if (code !== "timestamp_outside_window") return false;
    this.#usesClusterClock = !usedClusterClock && Math.abs(clusterClock.now() - Date.now()) > CLOCK_DIFFERENCE_MS;
    return usedClusterClock || this.#usesClusterClock;
  }

  get isRemembered() {
    return this.#key !== null && this.#lasting?.getItem(STORED_AS) === this.#key.text;
  }

  /** Keeps the key after the tab is closed, until it is removed or replaced. */
  remember() {
    if (this.#key !== null) this.#lasting?.setItem(STORED_AS, this.#key.text);
  }

  /**
   * Uses this key from now on; null uses none.
   * @param {Key | null} key
   */
  use(key) {
    this.#key = key;
    if (!this.isRemembered) this.#lasting?.removeItem(STORED_AS);
    this.#signer = null;
    if (key === null) this.#storage.removeItem(STORED_AS);
    else this.#storage.setItem(STORED_AS, key.text);
  }

  /**
   * The headers for a request to a node; `incarnation` is its Raftbook-Node, `target` is path?query as it is sent.
   * @param {string | null} incarnation @param {string} method @param {string} target @returns {Promise<Record<string, string>>}
   */
  async headers(incarnation, method, target, body = "") {
    if (this.#key === null) return {};
    if (this.#key.role === "read") return { Authorization: `Bearer ${this.#key.text}` };
    const { key_id, timestamp, nonce, signature } = await this.#sign(this.#key, incarnation, method, target, body);
    return {
      "Raftbook-Key": key_id,
      "Raftbook-Timestamp": timestamp,
      "Raftbook-Nonce": nonce,
      "Raftbook-Signature": signature,
    };
  }

  /**
   * The first message on a WebSocket to a node, or null without a key.
   * @param {string | null} incarnation
   */
  async streamMessage(incarnation) {
    if (this.#key === null) return null;
    if (this.#key.role === "read") return { op: "authenticate", token: this.#key.text };
    const { timestamp, ...rest } = await this.#sign(this.#key, incarnation, "GET", "/v1/stream", "");
    return { op: "authenticate", ...rest, timestamp: BigInt(timestamp) };
  }

  /** @param {Key} key @param {string | null} incarnation @param {string} method @param {string} target @param {string} body */
  async #sign(key, incarnation, method, target, body) {
    this.#signer ??= importSeed(key.secret);
    const signer = await this.#signer;
    const timestamp = `${Math.round(this.#usesClusterClock ? clusterClock.now() : Date.now())}000000`;
    const nonce = toBase64Url(crypto.getRandomValues(new Uint8Array(18)));
    const digest = toHex(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(body)));
    const text = ["raftbook-v1", incarnation, method, target, timestamp, nonce, digest].join("\n");
    const signature = await crypto.subtle.sign("Ed25519", signer, new TextEncoder().encode(text));
    return { key_id: key.keyId, timestamp, nonce, signature: toBase64Url(new Uint8Array(signature)) };
  }
}

/** @param {string} secret @param {{isExtractable?: boolean}} [options] */
export function importSeed(secret, { isExtractable = false } = {}) {
  return crypto.subtle.importKey("pkcs8", Uint8Array.from([...PKCS8_PREFIX, ...fromBase64Url(secret)]), "Ed25519", isExtractable, ["sign"]);
}

/** @param {string} text */
export function fromBase64Url(text) {
  return Uint8Array.from(atob(text.replace(/-/g, "+").replace(/_/g, "/")), (each) => each.charCodeAt(0));
}

/** @param {Uint8Array} bytes */
export function toBase64Url(bytes) {
  return btoa(String.fromCharCode(...bytes)).replace(/\+/g, "-").replace(/\//g, "_").replace(/=+$/, "");
}

/** @param {ArrayBuffer | Uint8Array} buffer */
export function toHex(buffer) {
  return [...new Uint8Array(buffer)].map((each) => each.toString(16).padStart(2, "0")).join("");
}
