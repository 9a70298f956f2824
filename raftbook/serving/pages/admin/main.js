// The operator's page: asks for an admin key, and keeps the view that the address names up to date, as in #schedule/ACME.

import { accountsView } from "./accounts_view.js";
import { instrumentsView } from "./instruments_view.js";
import { moneyView } from "./money_view.js";
import { counted } from "./parts.js";
import { scheduleView } from "./schedule_view.js";
import { settleView } from "./settle_view.js";
import { Venue } from "./venue.js";
import { known, messageOf } from "../basics/checks.js";
import { byId, element, setText } from "../basics/dom.js";
import { keyProblem, sentence } from "../basics/reasons.js";
import { ignoreRepeats } from "../basics/repeats.js";
import { Api, Refused } from "../connection/api.js";
import { NodeList, nameOf } from "../connection/nodes.js";
import { Credentials } from "../connection/signing.js";
import { startKeyDialog } from "../frame/key_dialog.js";
import { startTheme } from "../frame/theme.js";
import { groupView } from "../group/group_view.js";

/**
 * The views by their name in the address. `subject` is what follows the slash in the address, or null.
 * @type {{name: string, title: string, make: (venue: Venue, subject: string | null) => View}[]}
 */
const VIEWS = [
  { name: "instruments", title: "Instruments", make: instrumentsView },
  { name: "schedule", title: "Schedule", make: scheduleView },
  { name: "settle", title: "Settle", make: settleView },
  { name: "accounts", title: "Accounts", make: accountsView },
  { name: "group", title: "Group", make: (venue) => groupView(venue, credentials) },
  { name: "money", title: "Money", make: moneyView },
];
const INTERVAL_MS = 2_000;
/** A node waits a second longer for its peers, and the page gives up after three. */
const NEEDS_WAIT_S = 1;
const KEY = { role: "admin", advice: "If this exchange requires a key, paste an admin key here. Its secret never leaves your browser." };

const nodes = new NodeList(location.origin);
const credentials = new Credentials(sessionStorage);
const api = new Api(nodes, credentials);
const venue = new Venue(api, refresh);
/** @type {View | null} */
let view = null;
/** `unchecked`, `granted` or `refused`: whether the key in use may operate the exchange. */
let access = "unchecked";
let isLoading = false;
let isOutdated = false;

function showView() {
  const [name, subject = null] = location.hash.slice(1).split("/");
  const chosen = VIEWS.find((each) => each.name === name) ?? VIEWS[0];
  /** @param {(typeof VIEWS)[number]} each */
  const link = (each) => element("a", { href: `#${each.name}`, "aria-current": each === chosen && "page" }, each.title);
  byId("views").replaceChildren(...VIEWS.map(link));
  view = chosen.make(venue, subject || null);
  byId("view").hidden = true;
  byId("view").replaceChildren(...view.panels);
  refresh();
}

/** One load runs at a time, so that a late answer never replaces a newer one. */
async function refresh() {
  isOutdated = true;
  if (isLoading) return;
  isLoading = true;
  while (isOutdated && access !== "refused") {
    isOutdated = false;
    await load().catch(showProblem);
  }
  isLoading = false;
}

async function load() {
  const [loaded, { key }] = [known(view), credentials];
  const { document: cluster, node } = await api.get("/v1/cluster");
  nodes.learn(cluster.nodes, cluster.is_instance);
  nodes.use(node);
  if (access === "unchecked") await api.get("/v1/keys"); // Only an administrator may read this.
  if (key !== credentials.key) return;
  access = "granted";
  await loaded.refresh();
  if (loaded === view) byId("view").hidden = false;
  // The list comes last, since a node that hangs delays it. Halt and Resume must not wait for that.
  const { document: needs } = await api.getFrom(node, `/v1/needs?wait_s=${NEEDS_WAIT_S}`);
  loaded.showHealth?.({ cluster, needs });
  const isStopped = needs.some(({ reason }) => reason === "no_quorum" || reason === "no_leader" || reason === "orders_refused");
  const problem = cluster.quorum ? null : "Most nodes are unreachable. Nothing can change, and these figures may be out of date.";
  if (needs.length === 0) showConnection("live", nameOf(node), problem);
  else showConnection(isStopped ? "unreachable" : "needy", `${nameOf(node)} · ${counted(needs.length, "alert")}`, problem);
}

/** @param {unknown} error */
function showProblem(error) {
  view?.showHealth?.(null);
  if (!(error instanceof Refused)) {
    showConnection("unreachable", "No answer", `These figures may be out of date: ${messageOf(error)}. Trying again …`);
  } else if (error.status !== 401 && error.status !== 403) {
    showConnection("needy", nameOf(nodes.current), `This view could not be loaded. ${sentence(error.message)}`);
  } else if (error.key === credentials.key) {
    const reason = error.key === null || error.status === 403 ? "This page needs an admin key." : keyProblem(error.code, error.key);
    access = "refused";
    byId("view").hidden = true;
    showConnection("locked", "Key needed", `${reason} Enter a key with the key button.`);
    openKeyDialog(reason);
  }
}

/** @param {string} phase @param {string} text @param {string | null} problem */
function showConnection(phase, text, problem) {
  byId("connection").dataset.phase = phase;
  setText(byId("connection-text"), text);
  byId("banner").hidden = problem === null;
  setText(byId("banner"), problem ?? "");
  document.body.toggleAttribute("data-stale", problem !== null);
}

const openKeyDialog = startKeyDialog(credentials, KEY, () => {
  access = "unchecked";
  showView();
});
// After the first click, Resume may be where Halt was, and Settle where Preview was.
ignoreRepeats("#view button:not(.turns *), .asking :is(input, select, [type=submit])");
startTheme(() => {});
addEventListener("hashchange", showView);
api.every(INTERVAL_MS, () => isLoading || refresh());
showView();
