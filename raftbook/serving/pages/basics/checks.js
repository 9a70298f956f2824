// Checks for what the types cannot show.

/**
 * Returns a value that must be there. Raises an error if it is null or undefined, which is a mistake of the page.
 * @template Value
 * @param {Value | null | undefined} value @returns {Value}
 */
export function known(value) {
  if (value === null || value === undefined) throw new Error("the page lacks a value that it needs; reload it");
  return value;
}

/**
 * Returns the text of something that was thrown.
 * @param {unknown} error
 */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}
