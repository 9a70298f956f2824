// Enters signed orders, keeps a live book, and goes on at another node if one fails. It needs no packages.
//
//     RAFTBOOK_API_KEY=rb_trade_… node examples/trader.mjs http://127.0.0.1:8101,http://127.0.0.1:8102 alice
//
// With TLS, set NODE_EXTRA_CA_CERTS=certs/ca.pem. Without a key, it signs nothing. At your own instance, a token replaces the key,
// and you can delete `authentication`. The account is then that of the instance's key:
//
//     raftbook instance start --token-file token …
//     RAFTBOOK_TOKEN_FILE=token node examples/trader.mjs http://127.0.0.1:8100

import { createHash, createPrivateKey, randomBytes, randomUUID, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const [urls, account] = [(process.argv[2] ?? "http://127.0.0.1:8101").split(","), process.argv[3] ?? (process.env.RAFTBOOK_TOKEN_FILE ? undefined : "alice")];
const SYMBOL = "ACME";
const SILENCE_MS = 3_000; // A node that sends nothing for this long has failed.
const VALID_MS = 10_000; // An order may enter the log for this long.

/** Prices and quantities are decimal strings. `sequence` is null while the book is not live: do not trade on it then. */
const book = { sequence: null, bids: new Map(), asks: new Map() };
/** The orders without a final answer, by client order id. */
const waiting = new Map();
/** Sends a message to the current node. It is null while there is no connection. */
let send = null;
let logTimeAheadMs = 0;

/** The message that proves the key to this node. The secret is the seed of an Ed25519 key, as base64url. */
function authentication(key, node) {
  const [, keyId, secret] = key.match(/^rb_(?:trade|admin)_([a-z0-9]+)_([\w-]{43})$/) ?? fail("RAFTBOOK_API_KEY must be a key that begins with rb_trade_");
  const der = Buffer.concat([Buffer.from("302e020100300506032b657004220420", "hex"), Buffer.from(secret, "base64url")]);
  const [timestamp, nonce] = [Date.now() * 1e6, randomBytes(16).toString("base64url")];
  const text = ["raftbook-v1", node, "GET", "/v1/stream", timestamp, nonce, createHash("sha256").digest("hex")].join("\n");
  const signature = sign(null, Buffer.from(text), createPrivateKey({ key: der, format: "der", type: "pkcs8" }));
  return { op: "authenticate", key_id: keyId, timestamp, nonce, signature: signature.toString("base64url") };
}

/** Asks for a snapshot, which the updates follow. */
function subscribe() {
  book.sequence = null;
  send({ op: "subscribe", channel: "book", symbol: SYMBOL });
}

function updateBook(message) {
  if (message.type === "snapshot") [book.bids, book.asks] = [new Map(), new Map()];
  else if (book.sequence === null) return; // The snapshot is still to come.
  else if (message.sequence !== book.sequence + 1) return subscribe(); // A gap: the book may be wrong.
  for (const side of ["bids", "asks"]) {
    for (const [price, quantity] of message[side] ?? []) {
      if (Number(quantity) === 0) book[side].delete(price);
      else book[side].set(price, quantity);
    }
  }
  book.sequence = message.sequence;
  if (message.log_index !== undefined) bookChanged(); // The prices of an entry come with its last update.
}

/**
 * Enters an order, and returns its report. Every copy has the same `client_order_id` and `not_after`. So the order is entered
 * at most once, and never after a copy was refused as late. Do not resend a `replace` or a `cancel_all` in this way.
 */
async function enter(terms) {
  while (send === null) await sleep(50);
  const id = randomUUID();
  const notAfter = (Date.now() + logTimeAheadMs + VALID_MS) * 1e6;
  const command = { op: "new", symbol: SYMBOL, account, ...terms, client_order_id: id, not_after: notAfter, request_id: id };
  let timer;
  return new Promise((resolve, reject) => {
    waiting.set(id, { command, resolve, reject, copies: 0 });
    timer = setTimeout(() => reject(unknown(id, "no node has answered")), 3 * VALID_MS);
    sendOrder(id);
  }).finally(() => {
    clearTimeout(timer);
    waiting.delete(id);
  });
}

function sendOrder(id) {
  const order = waiting.get(id);
  if (order === undefined || send === null) return;
  order.copies += 1;
  send(order.command);
}

function takeAnswer({ request_id: id, report, error }) {
  const order = waiting.get(id);
  if (report?.status === "accepted" || report?.status === "rejected") order.resolve(report);
  else if (report !== undefined || error.status === 429 || error.status >= 500) setTimeout(() => sendOrder(id), 500);
  else order.reject(order.copies > 1 ? unknown(id, error.detail) : new Error(error.detail)); // An earlier copy may have run.
}

function unknown(id, cause) {
  return new Error(`${cause}, so order ${id} may or may not have been entered; look it up by this id`);
}

function fail(cause) {
  console.error(cause);
  process.exit(1);
}

/** Uses one node until it fails, and then throws. */
async function useNode(url) {
  const ready = await fetch(`${url}/readyz`, { signal: AbortSignal.timeout(SILENCE_MS) });
  if (!ready.ok) throw new Error((await ready.json().catch(() => null))?.detail ?? `a proxy answers ${ready.status}`);
  logTimeAheadMs = Math.round(Number(ready.headers.get("Raftbook-Log-Time")) / 1e6) - Date.now();
  const { RAFTBOOK_API_KEY: key, RAFTBOOK_TOKEN_FILE: tokenFile } = process.env;
  const token = tokenFile && readFileSync(tokenFile, "utf8"); // Each start of the instance writes a new one.
  const socket = new WebSocket(`${url.replace(/^http/, "ws")}/v1/stream`);
  let [heardAt, watch] = [Date.now()];
  try {
    await new Promise((_, reject) => {
      watch = setInterval(() => {
        if (Date.now() - heardAt > SILENCE_MS) reject(new Error("it is silent"));
        else send?.({ op: "ping" });
      }, SILENCE_MS / 3);
      socket.onerror = socket.onclose = () => reject(new Error("the connection has ended"));
      socket.onopen = () => {
        send = (message) => socket.send(JSON.stringify(message));
        if (token) send({ op: "authenticate", token });
        else if (key) send(authentication(key, ready.headers.get("Raftbook-Node")));
        subscribe();
        for (const id of waiting.keys()) sendOrder(id);
      };
      socket.onmessage = ({ data }) => {
        const message = JSON.parse(data);
        heardAt = Date.now();
        if (message.type === "stale" || message.type === "server_shutdown") reject(new Error(`it says ${message.type}`));
        else if (["unauthenticated", "key_revoked"].includes(message.code)) fail(message.detail);
        else if (message.type === "error") reject(new Error(message.detail));
        else if (message.channel === "book") updateBook(message);
        else if (waiting.has(message.request_id)) takeAnswer(message);
      };
    });
  } finally {
    clearInterval(watch);
    socket.onopen = socket.onmessage = send = book.sequence = null;
    socket.close();
  }
}

async function stayConnected() {
  for (let attempt = 0; ; attempt += 1) {
    const url = urls[attempt % urls.length];
    await useNode(url).catch((error) => console.error(`leaving ${url}: ${error.cause?.message ?? error.message}`));
    await sleep(200);
  }
}

// Your own trading goes here. This enters ten bids, and prints the book until you press Ctrl-C.

function bookChanged() {
  console.log(JSON.stringify({ bids: Object.fromEntries(book.bids), asks: Object.fromEntries(book.asks) }));
}

stayConnected();
for (let price = 90; price < 100; price += 1) {
  const report = await enter({ side: "buy", price: `${price}`, quantity: "1" }).catch((error) => fail(error.message));
  if (report.status === "rejected") fail(`the order was refused: ${report.reason}`);
}
