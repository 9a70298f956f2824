// The exchange's codes in plain words: what happened, and what to do next.

/** Why the exchange rejected a command or canceled an order, and why a node did not take it. @type {Record<string, string>} */
const REASONS = {
  submission_expired: "The order came too late and was not executed. Enter it again.",
  unknown_symbol: "This market does not exist.",
  unknown_order: "This order is not open.",
  duplicate_client_order_id: "Another order of this account has the same client order id.",
  instrument_halted: "Trading is halted. You can only cancel orders.",
  instrument_closed: "The market is closed.",
  instrument_in_auction: "An auction takes no fill-or-kill and no post-only orders. Choose other terms.",
  instrument_ended: "The market has ended.",
  price_outside_range: "The price must be between the floor and the cap. Only an auction takes these two prices.",
  book_cleared: "The operator canceled all orders of this market.",
  price_too_precise: "The price has too many decimals.",
  price_not_on_tick: "The price is not a multiple of the tick size.",
  quantity_too_precise: "The quantity has too many decimals.",
  quantity_not_on_lot: "The quantity is not a multiple of the lot size.",
  out_of_range: "The total is too large. Enter a smaller quantity.",
  post_only_would_trade: "A post-only order must not trade at once. Change the price, or turn off post only.",
  display_quantity_too_small: "The shown quantity is too small.",
  quantity_too_small: "The quantity is below the minimum of this market.",
  quantity_too_large: "The quantity is above the maximum of this market.",
  notional_too_small: "The total is below the minimum of this market.",
  notional_too_large: "The total is above the maximum of this market.",
  insufficient_funds: "You do not have enough for this order.",
  position_limit: "With your open orders, your position could pass the limit of this market.",
  account_blocked: "This account is blocked. Ask your administrator.",
  cancel_after: "A trading program of this account stopped.",
  disconnected: "The trading program that entered it lost its connection.",
  price_outside_band: "The price is too far from the last trade. Choose a closer one.",
  too_many_open_orders: "You have too many open orders. Cancel one first.",
  too_many_matches: "The market had too much to do at once. Enter the rest again.",
  would_trigger: "The last price has already reached the stop price. Choose another one.",
  requested: "You canceled it.",
  oco: "The other order of its pair came first.",
  ioc: "There was nothing more to trade with at this price.",
  fok: "The whole quantity could not trade at once.",
  no_liquidity: "There was nothing more to trade with.",
  replaced_to_zero: "You canceled the rest.",
  mass_cancel: "You canceled all orders.",
  expired: "It reached its expiry time.",
  self_trade: "It would have traded with another order of your account.",
  market_protection: "The next price was too far from the best one.",
  volatility: "The price moved too fast, so the market went into an auction.",
  busy: "The exchange is busy. Try again in a moment.",
  rate_limited: "Too many requests. Wait a moment and try again.",
  too_many_subscriptions: "This page follows too many feeds. Reload it.",
  draining: "The node is shutting down. Try again in a moment.",
  not_ready: "The node is starting. Try again in a moment.",
  not_caught_up: "The node is starting. Try again in a moment.",
  no_quorum: "Most nodes are down, so nothing can trade. Try again later.",
  storage_full: "The exchange has no disk space left. Tell its administrator.",
  forbidden: "Your API key does not allow this. Use another key, or ask your administrator.",
};

/** Several limits refuse an order with these codes. Only the exchange's `detail` says which one, and what helps. */
const OF_SEVERAL_LIMITS = new Set(["too_many_open_orders", "too_many_matches"]);

/** Why a node did not accept a key. @type {Record<string, string>} */
const KEY_PROBLEMS = {
  unauthenticated: "The exchange does not know this key. Check that you pasted all of it, or ask your administrator for a new one.",
  signature_invalid: "The exchange did not accept this key. Check that you pasted all of it.",
  timestamp_outside_window: "Your computer's clock is wrong. Set it, then enter the key again.",
  key_revoked: "This key was revoked. Ask your administrator for a new one.",
  forbidden: "This key does not allow that. Use another one.",
};

/**
 * A sentence for `code`. One that is not in the table is shown with the exchange's own `detail`.
 * @param {string | undefined} code @param {string} [detail]
 */
export function inWords(code, detail) {
  if (detail && OF_SEVERAL_LIMITS.has(code ?? "")) return sentence(detail);
  return (code === "key_revoked" ? KEY_PROBLEMS[code] : REASONS[code ?? ""]) ?? sentence(detail ?? String(code).replaceAll("_", " "));
}

/**
 * Why the page needs a key, or another one; `key` is the one that was refused, null without one.
 * @param {string | null} code @param {Key | null} key
 */
export function keyProblem(code, key) {
  return key === null ? "This exchange requires an API key." : (KEY_PROBLEMS[code ?? ""] ?? "The exchange did not accept this key.");
}

/**
 * Replaces the API's names in a node's text with the page's own, such as taker_fee with "taker fee".
 * @param {string} text @param {Record<string, string>} names
 */
export function renamed(text, names) {
  return text.replace(/[\w-]+/g, (word) => (Object.hasOwn(names, word) ? names[word] : word));
}

/** @param {string} text */
export function sentence(text) {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.!?]$/.test(text) ? "" : "."}`;
}

/** @type {Record<string, string>} */
export const STATUS_WORDS = {
  trading: "Trading",
  halted: "Halted",
  closed: "Closed",
  auction: "Auction",
  ended: "Ended",
};

/** @type {Record<string, string>} */
const STEP_WORDS = { trading: "Opens", closed: "Closes", ended: "Ends" };

/**
 * What a step of a schedule does to an instrument that has `status` before it.
 * @param {V1.NextStep} step @param {Status} status
 */
export function stepInWords(step, status) {
  if (step.status === "auction") return status === "auction" ? "Uncross" : "Auction";
  return STEP_WORDS[step.status] ?? step.status;
}

/** @type {Record<string, string>} */
export const TYPE_WORDS = { limit: "Limit", market: "Market", stop: "Stop", stop_limit: "Stop limit", iceberg: "Iceberg" };

/**
 * With phases, the schedule says when the day ends. `instrument` may be unknown.
 * @param {string} name @param {Instrument | null} [instrument]
 */
export function timeInForceInWords(name, instrument) {
  return name === "day" && instrument?.hasPhases ? "Day (to the close)" : TIME_IN_FORCE_WORDS[name];
}

/** @type {Record<string, string>} */
const TIME_IN_FORCE_WORDS = {
  gtc: "Good till canceled",
  ioc: "Immediate or cancel",
  fok: "Fill or kill",
  day: "Day (to midnight UTC)",
  gtd: "Good till date",
};
