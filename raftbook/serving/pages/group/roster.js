// Lets a node read the file of a roster. The node stores nothing of it, and never sees the secret of the pseudonyms.

import { hashesOf } from "./keys.js";

/** @typedef {{encoding?: string, naming?: string, namesakes?: boolean, used_accounts?: boolean}} Choices */

/** The node needs the hashes of the accounts, then those for the names of the keys. */
const MOST_READINGS = 6;
const LARGEST_BODY_BYTES = 4 << 20;
const LARGEST_FILE_BYTES = 3_000_000;

/**
 * Returns the roster, and the exchange's keys as `listed`.
 * @param {Api} api @param {Key | null} admin @param {File | undefined} file @param {string} deposits @param {string} columns
 * @param {Choices} choices
 */
export async function readRoster(api, admin, file, deposits, columns, choices) {
  if (file === undefined) throw new Error("choose the file of a roster first");
  if (file.size > LARGEST_FILE_BYTES) throw new Error("this file is too large for a roster; save its sheet as CSV");
  const bytes = await file.arrayBuffer().catch(() => {
    throw new Error("the file has changed or cannot be read; choose it again");
  });
  const encoded = btoa(Array.from(new Uint8Array(bytes), (byte) => String.fromCharCode(byte)).join(""));
  // An amount ends with its asset, so "1 000 USD, 10 ACME" has two.
  const amounts = deposits.trim().split(/(?<=[A-Za-z]\d*)[\s,;]+/).filter(Boolean);
  const named = columns.split(/[;,](?=[^;,=]*=)/).filter((text) => text.trim() !== "");
  const { document: listed, node } = await api.get("/v1/keys?consistency=linearizable");
  const chosen = Object.entries(choices).filter(([, value]) => value);
  const body = { file: encoded, deposits: amounts, columns: named, ...Object.fromEntries(chosen) };
  /** @type {Record<string, string> | undefined} */
  let hashes = admin === null ? undefined : {};
  for (let count = 0; count < MOST_READINGS; count += 1) {
    const text = JSON.stringify({ ...body, hashes });
    if (text.length > LARGEST_BODY_BYTES) break;
    const { people, notes, to_hash: texts, has_pseudonyms: isHidden = false } = await api.post(node, "/v1/roster", text);
    if (admin === null || texts === undefined) return { people, notes, isHidden, listed };
    hashes = { ...hashes, ...(await hashesOf(texts, admin)) };
  }
  throw new Error("this roster is too large for the page; delete columns that it does not need, or use raftbook account import");
}
