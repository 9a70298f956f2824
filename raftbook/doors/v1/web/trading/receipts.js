// The receipt of a fill: asks every node that the page knows, and saves the text that a majority of the voters has signed.

import { save } from "../basics/csv.js";
import { toast } from "../basics/toasts.js";

export async function saveReceipt(api, nodes, account, tradeId) {
  try {
    const voters = (await api.get("/v1/voters")).document.match(/(?<=^voter )[^+\n]+/gm);
    const target = `/v1/receipts/fill?account=${encodeURIComponent(account)}&trade_id=${tradeId}`;
    const answers = await Promise.allSettled(nodes.all.map((node) => api.getFrom(node, target)));
    const notes = answers.filter(({ value }) => value !== undefined).map(({ value }) => value.document);
    if (notes.length === 0) throw answers[0].reason;
    const receipt = signedByMajority(notes, voters);
    if (receipt === null) throw new Error(`This page reaches too few voters. Use "raftbook receipt fill ${tradeId}", or an instance of your own.`);
    save(`receipt-${account}-${tradeId}.txt`, [receipt], "text/plain");
  } catch (error) {
    toast("bad", "No receipt", error.message);
  }
}

/** Merges the notes of equal texts. Returns the one that has signatures of most `voters`, or null. `receipt check` verifies them. */
function signedByMajority(notes, voters) {
  const signatures = new Map();
  for (const note of notes) {
    const [text, lines] = note.split("\n\n");
    const ofText = signatures.get(text) ?? signatures.set(text, new Map()).get(text);
    for (const line of lines.split("\n")) if (voters.includes(line.split(" ")[1])) ofText.set(line.split(" ")[1], line);
    if (2 * ofText.size > voters.length) return `${text}\n\n${[...ofText.values()].sort().join("\n")}\n`;
  }
  return null;
}
