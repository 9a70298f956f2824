// A program for Node.js that knows only Binance's address.
import { createHmac } from "node:crypto";

const query = `symbol=BTCUSDT&side=BUY&type=MARKET&quantity=0.01&timestamp=${Date.now()}`;
const signature = createHmac("sha256", "any").update(query).digest("hex");
const options = { method: "POST", headers: { "X-MBX-APIKEY": "node" } };
const answer = await fetch(`https://api.binance.com/api/v3/order?${query}&signature=${signature}`, options);
console.log("node", (await answer.json()).status);
