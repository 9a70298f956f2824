// Decides which instruments wait for the operator.

const YEAR_S = 366 * 86_400;

/** `listings` are as GET /v1/instruments has them. Returns {listing, need} for each thing that waits. */
export function needsOf(listings, nowMs) {
  return listings.flatMap((listing) => {
    const { status, schedule } = listing;
    const needs = {
      halted: status === "halted",
      auction: listing.volatility_auction_since !== undefined && schedule?.volatility_auction_s === undefined && schedule?.phases === undefined,
      unsettled: status === "ended" && listing.floor_price !== undefined && listing.settlement_price === undefined,
      offsets: status !== "ended" && runsOut(schedule ?? {}, nowMs / 1_000),
    };
    return Object.keys(needs).filter((need) => needs[need]).map((need) => ({ listing, need }));
  });
}

/** A zone without summer time has one offset, or two if a law changes it. Its last one is right for ever. */
function runsOut({ offsets = [], end_time: endTime = Infinity }, nowS) {
  return offsets.length > 2 && offsets.at(-1).from_s < Math.min(nowS + YEAR_S, endTime / 1e9);
}
