// The keys of a group. raftbook/extras/classroom/keys.py explains them, and makes the same ones.

import { fromBase64Url, importSeed, toBase64Url, toHex } from "../connection/signing.js";

/** @typedef {{state: "new" | "exists" | "foreign", keyId: string, text?: string, command?: Command}} GroupKey */

const NAME_PREFIX = "roster:";

/**
 * A map with {state, keyId, text, command} for the account of each person. `admin` is the key in use, and `listed` are the keys of the exchange.
 * `state` is `new`, `exists` or `foreign`. Only a new key has the `command` that creates it, and a foreign one has no `text`.
 * @param {V1.Person[]} people @param {Key} admin @param {V1.ApiKey[]} listed
 */
export async function keysOf(people, admin, listed) {
  const source = await sourceOf(admin);
  /** @type {Map<string, GroupKey>} */
  const found = new Map();
  for (const { key_id: keyId, name, accounts: its, public_key: known, revoked_at: revokedAt = null } of listed) {
    if (its.length !== 1 || name.split("@")[0] !== NAME_PREFIX + its[0] || revokedAt !== null) continue;
    const { text, publicKey } = await derived(source, keyId);
    if (publicKey === known) found.set(its[0], { state: "exists", keyId, text });
    else if (!found.has(its[0])) found.set(its[0], { state: "foreign", keyId });
  }
  for (const { account, key_name: name } of people.filter((each) => !found.has(each.account))) {
    const keyId = toHex(crypto.getRandomValues(new Uint8Array(8)));
    const { text, publicKey } = await derived(source, keyId);
    /** @type {Command} */
    const command = { op: "create_key", key_id: keyId, name, role: "trade", accounts: [account], public_key: publicKey };
    found.set(account, { state: "new", keyId, text, command });
  }
  return found;
}

/**
 * The hashes from which pseudonyms are made, by text. See raftbook/extras/classroom/pseudonyms.py.
 * @param {string[]} texts @param {Key} admin @returns {Promise<Record<string, string>>}
 */
export async function hashesOf(texts, admin) {
  const source = await sourceOf(admin);
  const hashes = await Promise.all(texts.map((text) => crypto.subtle.sign("HMAC", source, new TextEncoder().encode(`raftbook-pseudonym-v1\n${text}`))));
  return Object.fromEntries(texts.map((text, place) => [text, toHex(new Uint8Array(hashes[place])).slice(0, 10)]));
}

/** @param {Key} admin */
function sourceOf(admin) {
  return crypto.subtle.importKey("raw", fromBase64Url(admin.secret), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
}

/** @param {CryptoKey} source @param {string} keyId */
async function derived(source, keyId) {
  const seed = await crypto.subtle.sign("HMAC", source, new TextEncoder().encode(`raftbook-roster-v1\n${keyId}`));
  const secret = toBase64Url(new Uint8Array(seed));
  const { x: publicKey } = await crypto.subtle.exportKey("jwk", await importSeed(secret, { isExtractable: true }));
  return { text: `rb_trade_${keyId}_${secret}`, publicKey };
}
