// The receipt of a fill: asks every node that the page knows, and saves the text that a majority of the voters has signed.
// If they are too few, as behind a proxy, the node in use fetches the notes of the voters.

import { messageOf } from "../basics/checks.js";
import { save } from "../basics/csv.js";
import { toast } from "../basics/toasts.js";
import { fromBase64Url } from "../connection/signing.js";

/** @param {Api} api @param {Nodes} nodes @param {string} account @param {number} tradeId */
export async function saveReceipt(api, nodes, account, tradeId) {
  const instead = `Use "raftbook receipt fill ${tradeId} --account ${account}".`;
  try {
    const voters = await keysOf((await api.get("/v1/voters")).document, instead);
    const majority = Math.floor(voters.size / 2) + 1;
    const query = `account=${encodeURIComponent(account)}&trade_id=${tradeId}`;
    const answers = await Promise.allSettled(nodes.all.map((node) => api.getFrom(node, `/v1/receipts/fill?${query}`)));
    const notes = () => answers.filter((answer) => answer.status === "fulfilled").map(({ value }) => value.document);
    if (notes().length === 0 || (await mostSigned(notes(), voters)).lines.length < majority) {
      answers.push(...(await Promise.allSettled([...voters.keys()].map((id) => api.get(`/v1/receipts/fill?${query}&voter=${encodeURIComponent(id)}`)))));
    }
    if (notes().length === 0) throw answers.find((answer) => answer.status === "rejected")?.reason;
    const { text, lines } = await mostSigned(notes(), voters);
    if (lines.length < majority) throw new Error(`It needs the signatures of ${majority} voters, but this page got ${lines.length}. ${instead}`);
    save(`receipt-${account}-${tradeId}.txt`, [`${text}\n${lines.sort().join("\n")}\n`], "text/plain");
  } catch (error) {
    toast("bad", "No receipt", messageOf(error));
  }
}

/**
 * Maps the id of each voter to its public key, or to null if it has not entered a key.
 * @param {string} list @param {string} instead
 */
async function keysOf(list, instead) {
  /** @type {Map<string, CryptoKey | null>} */
  const keys = new Map();
  for (const [, id, key] of list.matchAll(/^voter ([^+\n]+)(?:\+\w{8}\+(.+))?$/gm)) {
    try {
      keys.set(id, key === undefined ? null : await crypto.subtle.importKey("raw", fromBase64Url(key).slice(1), "Ed25519", false, ["verify"]));
    } catch {
      throw new Error(`This browser cannot check signatures on this page. ${instead}`);
    }
  }
  return keys;
}

/**
 * The text that the most voters have signed, and their lines. One wrong signature would spoil the receipt, so each is checked.
 * @param {string[]} notes @param {Map<string, CryptoKey | null>} voters
 */
async function mostSigned(notes, voters) {
  /** @type {Map<string, Map<string, string>>} */
  const byText = new Map();
  for (const note of notes) {
    const text = String(note).replace(/(?<=\n)\n.*/s, "");
    const lines = byText.get(text) ?? new Map();
    byText.set(text, lines);
    for (const [line, id, signature] of String(note).matchAll(/^— (\S+) ([A-Za-z0-9+/]{91}=)$/gm)) {
      const key = voters.get(id);
      if (key && (await crypto.subtle.verify("Ed25519", key, fromBase64Url(signature).slice(4), new TextEncoder().encode(text)))) lines.set(id, line);
    }
  }
  return [...byText].map(([text, lines]) => ({ text, lines: [...lines.values()] })).sort((one, other) => other.lines.length - one.lines.length)[0];
}
