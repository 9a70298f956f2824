// The receipt of a fill: asks every node that the page knows, and saves the text that a majority of the voters has signed.

import { save } from "../basics/csv.js";
import { toast } from "../basics/toasts.js";
import { fromBase64Url } from "../connection/signing.js";

export async function saveReceipt(api, nodes, account, tradeId) {
  const instead = `Use "raftbook receipt fill ${tradeId} --account ${account}".`;
  try {
    const voters = await keysOf((await api.get("/v1/voters")).document, instead);
    const target = `/v1/receipts/fill?account=${encodeURIComponent(account)}&trade_id=${tradeId}`;
    const answers = await Promise.allSettled(nodes.all.map((node) => api.getFrom(node, target)));
    const notes = answers.filter(({ value }) => value !== undefined).map(({ value }) => value.document);
    if (notes.length === 0) throw answers[0].reason;
    const [text, lines] = await mostSigned(notes, voters);
    const majority = Math.floor(voters.size / 2) + 1;
    if (lines.length < majority) throw new Error(`It needs the signatures of ${majority} voters, but this page got ${lines.length}. ${instead}`);
    save(`receipt-${account}-${tradeId}.txt`, [`${text}\n${lines.sort().join("\n")}\n`], "text/plain");
  } catch (error) {
    toast("bad", "No receipt", error.message);
  }
}

/** Maps the id of each voter to its public key, or to null if it has not entered a key. */
async function keysOf(list, instead) {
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

/** [text, signature lines] of the text that the most voters have signed. One wrong signature would spoil the receipt, so each is checked. */
async function mostSigned(notes, voters) {
  const byText = new Map();
  for (const note of notes) {
    const text = String(note).replace(/(?<=\n)\n[^]*/, "");
    const lines = byText.get(text) ?? byText.set(text, new Map()).get(text);
    for (const [line, id, signature] of String(note).matchAll(/^— (\S+) ([A-Za-z0-9+/]{91}=)$/gm)) {
      const key = voters.get(id);
      if (key && (await crypto.subtle.verify("Ed25519", key, fromBase64Url(signature).slice(4), new TextEncoder().encode(text)))) lines.set(id, line);
    }
  }
  return [...byText].map(([text, lines]) => [text, [...lines.values()]]).sort((one, other) => other[1].length - one[1].length)[0];
}
