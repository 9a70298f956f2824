// Gaps in a feed. Every node numbers the updates alike and without gaps. After a gap the page needs a new snapshot.

/**
 * Whether the update comes right after `last`. A merged update also names its first number.
 * @param {number | null} last @param {FeedMessage} update
 */
export function follows(last, update) {
  return last !== null && (update.first_sequence ?? update.sequence) === last + 1;
}
