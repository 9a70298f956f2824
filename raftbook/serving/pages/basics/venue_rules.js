// What the exchange's feature level changes in the pages' warnings.

export const venueRules = {
  /** The feature level of the last answer about the cluster. Until then, the pages assume the newest rules. */
  level: Number.POSITIVE_INFINITY,

  get refusesReachedStops() {
    return this.level >= 9;
  },
};
