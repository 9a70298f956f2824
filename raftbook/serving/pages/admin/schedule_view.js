// The schedule of one instrument, and its steps in the next seven days.

import { chooser, facts, panel, statusPill } from "./parts.js";
import { button, Table } from "../basics/table.js";
import { DAYS, editSchedule, phaseText } from "./schedule_form.js";
import { clusterClock } from "../basics/cluster_clock.js";
import { known } from "../basics/checks.js";
import { showCountdown } from "../basics/format.js";

const WEEKDAY = new Intl.DateTimeFormat("en", { weekday: "short", timeZone: "UTC" });

/** @param {Venue} venue @param {string | null} subject @returns {View} */
export function scheduleView(venue, subject) {
  let symbol = subject;
  const instruments = chooser("schedule", "No instruments.");
  const terms = facts();
  /** @type {Table<V1.Step>} */
  const steps = new Table({
    columns: [
      { title: "Local time", cell: (step) => `${showDate(Date.parse(`${step.local_time.slice(0, 19)}Z`))} ${step.local_time.slice(19)}` },
      { title: "UTC", cell: (step) => showDate(Math.round(step.time / 1e6)) },
      { title: "Status afterwards", cell: (step) => statusPill(step.status) },
      { title: "When", isNumber: true, cell: (step) => showCountdown(step.time, clusterClock.now()) },
    ],
    key: (step) => `${step.time} ${step.status}`,
    empty: "No steps in the next seven days.",
  });
  const details = [panel("Schedule", [button("Edit", () => editSchedule(venue, { symbol: known(symbol) }), "primary")], terms.node), panel("The next seven days", [], steps.node)];

  async function refresh() {
    const listings = (await venue.read("/v1/instruments")).filter(({ status }) => status !== "ended");
    symbol ??= listings[0]?.symbol ?? null;
    instruments.show(listings, symbol);
    for (const each of details) each.hidden = symbol === null;
    if (symbol === null) return;
    const { schedule = {}, steps: coming, status } = await venue.read(`/v1/instruments/${encodeURIComponent(symbol)}/schedule`);
    terms.show({
      Instrument: `${symbol}, ${status}`,
      Phases: schedule.phases?.map(phaseText).join(" · ") ?? "None",
      Days: schedule.days?.map((day) => DAYS[day]).join(", ") ?? "All",
      "Time zone": schedule.time_zone ?? "UTC",
      Holidays: schedule.holidays?.join(", ") ?? "None",
      "Volatility auction": schedule.volatility_auction_s === undefined ? "No end of its own" : `Ends after ${schedule.volatility_auction_s} s`,
      End: schedule.end_time === undefined ? "None" : `${showDate(Math.round(schedule.end_time / 1e6))} UTC`,
    });
    steps.show(coming);
  }

  return { panels: instruments.beside("Instruments", details), refresh };
}

/**
 * In UTC: Mon 2027-03-29 07:00:00.
 * @param {number} milliseconds
 */
function showDate(milliseconds) {
  return `${WEEKDAY.format(milliseconds)} ${new Date(milliseconds).toISOString().slice(0, 19).replace("T", " ")}`;
}
