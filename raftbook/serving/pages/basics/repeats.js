// Keeps a double click, a double tap and a held Enter from trading twice.

/** What comes sooner than this is the same gesture. */
const REPEAT_MS = 600;
const FINGER_PX = 24;

/**
 * Drops a repeated click on the buttons that match `selector`, also on one that has only just come under the pointer, and a
 * repeated Enter in all that matches. After any input in between, it is no repetition.
 * @param {string} selector
 */
export function ignoreRepeats(selector) {
  /** @type {MouseEvent | null} */
  let click = null;
  /** @type {KeyboardEvent | null} */
  let enter = null;
  /** @param {Event} event @param {string} matching */
  const drop = (event, matching) => {
    if (!(event.target instanceof Element) || event.target.closest(matching) === null) return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("click", (event) => {
    if (event.detail === 0) return; // The keyboard has made it.
    const isNear = click !== null && event.timeStamp - click.timeStamp < REPEAT_MS && Math.hypot(event.x - click.x, event.y - click.y) < FINGER_PX;
    if (isNear || event.detail > 1) drop(event, `button:is(${selector})`);
    click = event;
  }, { capture: true });
  addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.repeat || (enter?.target === event.target && event.timeStamp - enter.timeStamp < REPEAT_MS))) drop(event, selector);
    enter = event.key === "Enter" ? event : null;
  }, { capture: true });
  addEventListener("input", () => {
    [click, enter] = [null, null];
  });
}
