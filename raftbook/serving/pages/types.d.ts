// The types that the pages share, for `make check-pages`. Browsers never load this file.
//
// The namespace V1 has the documents of the OpenAPI document (tools/pages/declarations.py). A type that only one module uses
// is a typedef in that module.

// --- Classes, so that a comment can name them without an import ----------------------------------------------------------

type Api = import("./connection/api.js").Api;
type Balances = import("./trading/funds.js").Balances;
type Costs = import("./trading/funds.js").Costs;
type Credentials = import("./connection/signing.js").Credentials;
type Instrument = import("./market/instrument.js").Instrument;
type LocalBook = import("./market/book.js").LocalBook;
type Nodes = import("./connection/nodes.js").NodeList;
type OwnOrders = import("./trading/own_orders.js").OwnOrders;
type Positions = import("./trading/funds.js").Positions;
type Stream = import("./connection/stream.js").Stream;
type TradeTape = import("./market/trade_tape.js").TradeTape;
type Venue = import("./admin/venue.js").Venue;

// --- Reads ---------------------------------------------------------------------------------------------------------------

/** The document of a GET. The first lines are answers that OpenAPI lacks, or that depend on the query. */
type DocumentOf<Target> =
  Target extends "/sandbox" ? { seed: number; still: boolean; urls: string[]; faults: Fault[]; cut_off: string | null } :
  Target extends "/v1/instance" ? InstanceStatus :
  Target extends `/v1/book/${string}` ? V1.Book :
  Target extends `/v1/orders?status=closed${string}` ? V1.EndedOrder[] :
  Target extends `/v1/orders?${string}` ? V1.Order[] :
  Target extends `${infer Path}?${string}` ? V1.Read<Path> :
  V1.Read<Target>;

type Answer<Target> = { document: DocumentOf<Target>; node: ClusterNode; logIndex: number; completeFrom: number; nextCursor: string | null };
type Fault = { kind: string; path?: string | null; count?: number | null; seconds?: number | null; code?: number };
type InstanceStatus = {
  status: "confirmed" | "stale";
  confirmed: { size: number; signed_by: string[]; checkpoint: string; time: number | null } | null;
  problem?: string | null;
  voters: string[];
  checked_trades: number;
  found_fills: number;
  checked_accounts: string[];
  unchecked: { from_time: number; to_time: number }[];
};
type Status = V1.Instrument["status"];
type Side = V1.Order["side"];
type ApiEvent = V1.Report["events"][number];
/** An event that has the whole state of an order. */
type OrderEvent = Extract<ApiEvent, { leaves_quantity: string }>;

// --- Connections ---------------------------------------------------------------------------------------------------------

/** `incarnation` is the header Raftbook-Node, such as n2.18f2. Signatures name it, and it changes with a restart or a clock that goes back. */
type ClusterNode = { id: string | null; url: string; incarnation: string | null; isForeign?: boolean; isInstance?: boolean };
type Key = { text: string; role: string; keyId: string; secret: string };
type Command = { op: V1.Op; symbol?: string; [field: string]: unknown };

/** `staleSince` is null unless every node is cut off from the majority. Then prices may be out of date since that time, in ns. */
type StreamState = {
  /** `live` is connected and subscribed. `locked` means that the node refuses the key, and `reason` is the code of that refusal. */
  phase: "connecting" | "live" | "moving" | "locked";
  node: ClusterNode | null;
  previous: ClusterNode | null;
  reason: string | null;
  latencyMs: number | null;
  staleSince: number | null;
  unreachable?: boolean;
  /** When the last node fell silent, by `performance.now()`. */
  lostAt?: number;
};

// --- Feeds, as docs/reference/websocket.md describes them ----------------------------------------------------------------

type Subscription = { channel: string; symbol?: string; account?: string; interval_ms?: number };
type FeedMessage = Subscription & { type: "snapshot" | "update" | "unsubscribed"; sequence: number; first_sequence?: number };
type BookMessage = FeedMessage & Partial<Pick<V1.Book, "bids" | "asks" | "status" | "indication">> & { last_price?: string | null; settlement_price?: string; instrument?: unknown };
type TradesMessage = FeedMessage & ({ type: "snapshot"; trades: V1.Trade[]; broken_trades?: unknown[] } | ({ type: "update"; previous_trade_id?: number } & V1.Trade));
type OrdersMessage = FeedMessage & ({ type: "snapshot"; orders: V1.Order[] } | { type: "update"; events: ApiEvent[]; adjustments?: ApiEvent[] });
/** What keeps a feed's state. `apply` returns false for a message that does not follow `position`. */
type Model<Message extends FeedMessage> = { position: number | null; apply(message: Message): boolean; reset(): void };
type Feed = {
  key: string;
  subscription: Subscription;
  model: Model<FeedMessage>;
  changed(message: FeedMessage): void;
  failed(code: string, detail: string): void;
};

// --- Markets and orders. Prices and quantities in units are BigInts ------------------------------------------------------

type Level = { price: bigint; quantity: bigint; total: bigint };
/** `start` is in seconds. */
type Candle = { start: number; open: bigint; high: bigint; low: bigint; close: bigint; volume: bigint };
type Trade = { id: number; price: bigint; quantity: bigint; takerSide: Side; auction: boolean; corrected: boolean; timestamp: number; logIndex: number };
type Asset = { name: string; decimals: number };
type InstrumentOf = (symbol: string) => Instrument | undefined;

/** An order that starts when the entry of its list is filled. */
type Exit = { side: Side; order_type?: string; price?: string; stop_price?: string };
type NewOrder = Exit & {
  op: "new";
  symbol: string;
  time_in_force: string;
  quantity?: string;
  spend?: string;
  trailing_percent?: string;
  display_quantity?: string;
  expire_time?: bigint;
  post_only?: true;
};
/** The ticket as it was typed. With `isNo`, the prices are those of No (questions.js). */
type TypedTicket = Record<"type" | "price" | "stopPrice" | "quantity" | "displayQuantity" | "timeInForce" | "expireTime", string> &
  Partial<Record<"trailingPercent" | "takeProfit" | "stopLoss", string>> & { side: Side; postOnly: boolean; isNo?: boolean };
/** Each is null if it is missing or wrong. */
type TicketUnits = Record<"price" | "stopPrice" | "quantity", bigint | null> & { /** In hundredths of a percent. */ trailing?: bigint };
/** The fields of an order that the user has changed, as typed. */
type TypedChange = { price?: string; stop_price?: string; quantity?: string };
/** What is wrong, by the name of the field. */
type Errors = Record<string, string>;
/** With `atEntry`, the order traded on arrival, so its report has told the user. */
type Fill = Pick<V1.Fill, "trade_id" | "timestamp" | "symbol" | "order_id" | "side" | "price" | "quantity" | "auction" | "fee" | "fee_asset"> & { role: string; atEntry?: boolean; corrected?: boolean };

// --- What is shown -------------------------------------------------------------------------------------------------------

type Child = Node | string;
type Attribute = string | number | bigint | boolean | null | undefined;
type NoticeKind = "good" | "bad" | "wait" | "plain";
type Notice = [kind: NoticeKind, title: string, text: string];
type Tell = (kind: NoticeKind, title: string, text: string) => void;
/** The operator's page shows the panels after the first `refresh()`, and repeats that every few seconds. */
type View = { panels: HTMLElement[]; refresh: () => unknown; showHealth?: (health: Health | null) => void };
/** What a node has just said of the cluster. A view gets null if no node has told it. */
type Health = { cluster: V1.Cluster; needs: V1.OperatorNeed[] };
/** What a command would do. */
type Preview = { isPossible: boolean; text: string; tables: Child[] };
type Column<Item> = { title: string; isNumber?: boolean; cell: (item: Item) => Child };
/** The functions of buttons, by their texts. */
type Actions = Record<string, () => unknown>;
/** A report, or what the page knows in its place. */
type Outcome = { status: V1.Report["status"] | "unknown"; reason?: string; detail?: string; warning?: string; events?: ApiEvent[]; hold?: V1.Hold };

/**
 * A field of a form is a line of text, unless it has `options` (one of them), `choices` (several of them) or `rows` (several
 * lines). Options and choices are texts by value. With `isDecimal`, the text is a number as people type it. An amount of
 * the field `asset` also has the `decimals` of each asset.
 */
type Field = {
  name: string;
  label: string;
  hint?: string;
  value?: string | number | string[];
  options?: Record<string, string>;
  choices?: Record<string, string>;
  isWide?: boolean;
  isDecimal?: boolean;
  decimals?: Record<string, number>;
} & Partial<Record<"type" | "placeholder" | "inputmode" | "min" | "max" | "dir" | "step" | "rows" | "required" | "autofocus", Attribute>>;
/** An empty field has no value. */
type Values = Record<string, string | number | string[] | undefined>;
