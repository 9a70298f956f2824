// At a participant's instance: the badge that says what the voters have confirmed.

import { byId, setText } from "../basics/dom.js";
import { grouped } from "../basics/format.js";

/**
 * `cluster` is the answer to GET /v1/cluster, or null if there was none. A node's page has no such badge.
 * @param {Api} api @param {V1.Cluster | null} cluster
 */
export async function showConfirmed(api, cluster) {
  const badge = byId("confirmed");
  if (badge.hidden && cluster?.is_instance !== true) return;
  badge.hidden = false;
  const status = await api.get("/v1/instance").then(({ document }) => document, () => null);
  const isConfirmed = status?.status === "confirmed";
  badge.dataset.state = isConfirmed ? "agree" : "differ";
  if (status === null) {
    setText(byId("confirmed-text"), "Instance stopped");
    badge.title = "Your instance does not answer. Its log says why.";
    return;
  }
  const { size, signed_by: voters } = status.confirmed ?? { size: 0, signed_by: [] };
  setText(byId("confirmed-text"), isConfirmed ? `Confirmed to block ${grouped(size)}` : "Not confirmed");
  badge.title = [
    `This is your own instance. ${voters.length === 0 ? "Nothing is signed yet." : `${voters.join(", ")} have signed the first ${grouped(size)} blocks of the tape.`}`,
    status.problem ?? `${grouped(status.unconfirmed_blocks)} newer blocks wait for their signatures.`,
    `Periods that it has not checked: ${status.unchecked.length}.`,
  ].join("\n");
}
