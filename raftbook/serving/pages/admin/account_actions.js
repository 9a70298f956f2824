// What the operator does to an account: money, credit, blocking, orders and keys.

import { amountField, ask, assetOptions, doubtOfAccount, handOver, inputOf } from "./forms.js";
import { counted } from "./parts.js";
import { grouped } from "../basics/format.js";
import { shorter } from "../trading/funds.js";

/** @param {Venue} venue @param {string | undefined} value */
async function assetField(venue, value) {
  const options = await assetOptions(venue);
  if (Object.keys(options).length === 0) throw new Error("there are no assets yet; add one under Money");
  return { name: "asset", label: "Asset", options, value };
}

/**
 * `op` is deposit or withdraw. Every attempt from one form has the same reference, so the exchange executes it once.
 * @param {Venue} venue @param {"deposit" | "withdraw"} op @param {string} [account] @param {string} [asset]
 */
export async function transfer(venue, op, account, asset) {
  const verb = op === "deposit" ? "Deposit" : "Withdraw";
  let reference = newReference();
  await ask(venue, {
    title: verb,
    text: "If the outcome is unknown, send this form again. The same reference counts once.",
    fields: [
      { name: "account", label: "Account", value: account, required: true, isWide: true },
      { ...(await amountField(venue, "amount", "Amount")), autofocus: account !== undefined },
      await assetField(venue, asset),
      { name: "reference", label: "Reference", value: reference, required: true, isWide: true },
    ],
    yes: verb,
    commands: (values) => [{ op, ...values }],
    warning: ([command]) => (op === "deposit" ? doubtOfAccount(venue, command.account) : null),
    // The exchange also remembers a refusal by its reference, so a corrected transfer needs a new one.
    refused: (form) => {
      const input = inputOf(form, "reference");
      if (input.value !== reference) return;
      reference = newReference();
      input.value = reference;
    },
    done: (_, [{ events = [] }]) => {
      const booked = events.find((event) => event.event === "transferred");
      return booked === undefined ? "" : `${shorter(grouped(booked.amount))} ${booked.asset} ${op === "deposit" ? "deposited for" : "withdrawn from"} ${booked.account}`;
    },
  });
}

/**
 * `balance` is the one whose credit changes, if the account has it already.
 * @param {Venue} venue @param {string} account @param {Partial<V1.Balance>} [balance]
 */
export async function changeCredit(venue, account, balance = {}) {
  await ask(venue, {
    title: `Credit of ${account}`,
    text: "The balance may fall this far below zero. 0 removes the credit.",
    fields: [{ ...(await amountField(venue, "credit_limit", "Credit")), value: balance.credit_limit }, await assetField(venue, balance.asset)],
    yes: "Save",
    commands: (values) => [{ op: "set_credit", account, ...values }],
    done: (values) => `${account} has a credit of ${shorter(grouped(String(values.credit_limit)))} ${values.asset}`,
  });
}

/** @param {Venue} venue @param {string} account */
export function block(venue, account) {
  return ask(venue, {
    title: `Block ${account}?`,
    text: "This cancels all its orders. Until you unblock it, it cannot trade, withdraw or pay. Its open holds can still be captured. The orders do not come back.",
    isDangerous: true,
    yes: "Block",
    commands: () => [{ op: "set_account_status", account, status: "blocked" }],
    done: () => `${account} is blocked`,
  });
}

/** @param {Venue} venue @param {string} account */
export function unblock(venue, account) {
  return venue.run([{ op: "set_account_status", account, status: "active" }], `${account} can trade again`);
}

/** @param {Venue} venue @param {string} account */
export function cancelAll(venue, account) {
  return ask(venue, {
    title: `Cancel all orders of ${account}?`,
    text: "This cancels its orders in all instruments.",
    isDangerous: true,
    yes: "Cancel all orders",
    commands: () => [{ op: "cancel_all", account }],
    done: (_, [{ events = [] }]) => `${counted(events.find((event) => event.event === "mass_canceled")?.canceled_count ?? 0, "order")} of ${account} canceled`,
  });
}

/**
 * The browser makes the secret. The exchange gets only the public key.
 * @param {Venue} venue @param {string} account
 */
export async function createKey(venue, account) {
  const { privateKey } = await crypto.subtle.generateKey("Ed25519", true, ["sign"]);
  const { d: secret, x: publicKey } = await crypto.subtle.exportKey("jwk", privateKey);
  const keyId = randomHex(8);
  const values = await ask(venue, {
    title: `New key for ${account}`,
    fields: [
      { name: "name", label: "Name", value: account, required: true },
      { name: "role", label: "Role", options: { trade: "Can trade", read: "Read only" } },
    ],
    yes: "Create",
    commands: (chosen) => [{ op: "create_key", key_id: keyId, accounts: [account], public_key: publicKey, ...chosen }],
    done: () => `Key ${keyId} was created`,
  });
  if (values !== null) handOver(`The key for ${account}`, "Copy it now. Nobody can show it again.", `rb_${values.role}_${keyId}_${secret}`);
}

/** @param {Venue} venue @param {V1.ApiKey} apiKey */
export function revokeKey(venue, { key_id: keyId, name, accounts }) {
  return ask(venue, {
    title: `Revoke the key ${name}?`,
    text: `Key ${keyId} stops working at once, for ${accounts.join(", ")}. Its FIX sessions are closed, and lose their orders if they cancel on disconnect. This cannot be undone.`,
    isDangerous: true,
    yes: "Revoke",
    commands: () => [{ op: "revoke_key", key_id: keyId }],
    done: () => `Key ${keyId} was revoked`,
  });
}

function newReference() {
  return `page-${randomHex(10)}`;
}

/** @param {number} bytes */
function randomHex(bytes) {
  return [...crypto.getRandomValues(new Uint8Array(bytes))].map((each) => each.toString(16).padStart(2, "0")).join("");
}
