// At a participant's instance: the badge and the panel that say what it has checked. The panel takes the place of the cluster's.

import { save } from "../basics/csv.js";
import { allOf, byId, element, setText } from "../basics/dom.js";
import { grouped, showMoment } from "../basics/format.js";

const NO_ANSWER = "Your instance does not answer. If this lasts, see its log.";

/** @type {Panel | null} */
let panel = null;

/**
 * `cluster` is the answer to GET /v1/cluster, or null if there was none. A node's page has no such badge or panel.
 * @param {Api} api @param {V1.Cluster | null} cluster
 */
export async function showConfirmed(api, cluster) {
  if (panel === null && cluster?.is_instance !== true) return;
  panel ??= new Panel();
  const status = await api.get("/v1/instance").then(({ document }) => document, () => null);
  const badge = byId("confirmed");
  badge.hidden = false;
  badge.dataset.state = status === null ? "unknown" : status.status === "confirmed" ? "agree" : "differ";
  badge.title = status === null ? NO_ANSWER : (status.problem ?? "This is your own instance. It repeats each trade, and the voters confirm the result.");
  setText(byId("confirmed-text"), summaryOf(status));
  panel.show(status);
}

/** @param {InstanceStatus | null} status */
function summaryOf(status) {
  if (status === null) return "No answer";
  if (status.status !== "confirmed") return "Not confirmed";
  return `${grouped(status.checked_trades)} ${status.checked_trades === 1 ? "trade" : "trades"} checked`;
}

class Panel {
  #problem = element("p", { class: "checks-problem", id: "checks-problem", hidden: "" });
  #list = element("dl");
  #trades = this.#row("trades", "Trades checked");
  #fills = this.#row("fills", "Own fills found");
  #signers = this.#row("signers", "Signed by");
  #unchecked = this.#row("unchecked", "Unchecked periods");
  #save = element("button", { type: "button", class: "quiet", id: "save-checkpoint", disabled: "" }, "Save");
  #checkpoint = "";

  constructor() {
    const compare = element("code", {}, "raftbook instance compare");
    this.#row("checkpoint", "Checkpoint").append(this.#save, element("span", {}, "Others check it with ", compare));
    this.#save.addEventListener("click", () => save("checkpoint.txt", [this.#checkpoint], "text/plain"));
    document.body.toggleAttribute("data-instance", true);
    setText(byId("cluster-title"), "What your instance has checked");
    byId("cluster-title").closest("section")?.append(element("div", { class: "checks" }, this.#problem, this.#list));
    for (const tab of allOf('#bottom-tabs [data-tab="cluster"]')) tab.lastChild?.replaceWith("Checks");
  }

  /** @param {string} name @param {string} label */
  #row(name, label) {
    const value = element("dd", { id: `checks-${name}` });
    this.#list.append(element("dt", {}, label), value);
    return value;
  }

  /** Without a status, the last figures stay. @param {InstanceStatus | null} status */
  show(status) {
    this.#problem.hidden = status?.status === "confirmed";
    setText(this.#problem, status === null ? NO_ANSWER : "The voters confirm nothing at present. If this lasts, tell the venue's operator.");
    if (status === null) return;
    const { confirmed, voters, checked_accounts: accounts, unchecked } = status;
    setText(this.#trades, `${grouped(status.checked_trades)} since it started`);
    setText(this.#fills, accounts.length === 0 ? "No account is checked yet" : `${grouped(status.found_fills)}, for ${accounts.join(", ")}`);
    const when = confirmed?.time ? ` on ${showMoment(confirmed.time)}` : "";
    setText(this.#signers, confirmed === null ? "Nobody yet" : `${confirmed.signed_by.join(", ")} (${confirmed.signed_by.length} of ${voters.length} voters)${when}`);
    const periods = unchecked.map((period) => `${showMoment(period.from_time)} to ${showMoment(period.to_time)}`).reverse();
    setText(this.#unchecked, periods.join("\n") || "None since its record began");
    this.#unchecked.toggleAttribute("data-some", periods.length > 0);
    this.#checkpoint = confirmed?.checkpoint ?? "";
    this.#save.toggleAttribute("disabled", confirmed === null);
  }
}
