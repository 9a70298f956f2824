// No in a question with yes or no. There is one book, with the prices of Yes: to buy No at 0.30 is to sell at 0.70. So the ticket
// works on a mirror of the book, in which No is bought like anything else, and mirrors the order back before it sends it.

import { LocalBook } from "../market/book.js";

/**
 * The book with the prices of No. Its asks are the bids for Yes.
 * @param {LocalBook} book @param {Instrument} instrument
 */
export function mirroredBook(book, instrument) {
  const mirror = new LocalBook(instrument);
  for (const [from, to] of [[book.bids, mirror.asks], [book.asks, mirror.bids]]) {
    for (const price of from.prices) to.set(instrument.width - price, from.quantityAt(price));
  }
  mirror.status = book.status;
  mirror.lastPrice = book.lastPrice === null ? null : instrument.width - book.lastPrice;
  return mirror;
}

/**
 * The same order on the other side of the mirror.
 * @template {Exit} Order
 * @param {Order} order @param {Instrument} instrument @returns {Order}
 */
export function mirroredOrder(order, instrument) {
  const mirrored = { ...order, side: order.side === "buy" ? "sell" : "buy" };
  if (order.price !== undefined) mirrored.price = instrument.otherPrice(order.price);
  if (order.stop_price !== undefined) mirrored.stop_price = instrument.otherPrice(order.stop_price);
  return mirrored;
}
