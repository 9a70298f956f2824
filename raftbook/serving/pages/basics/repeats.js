// Keeps a double click, a double tap and a key that is held or pressed twice from acting twice.

import { known } from "./checks.js";

/** What comes sooner than this is the same gesture. */
export const REPEAT_MS = 600;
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
    // A click of the keyboard has no `detail`, and no place.
    const isSamePlace = click !== null && (event.detail === 0 || click.detail === 0 ? click.detail === event.detail && click.target === event.target : Math.hypot(event.x - click.x, event.y - click.y) < FINGER_PX);
    if ((isSamePlace && event.timeStamp - known(click).timeStamp < REPEAT_MS) || event.detail > 1) drop(event, `button:is(${selector})`);
    click = event;
  }, { capture: true });
  addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.repeat || (enter?.target === event.target && event.timeStamp - enter.timeStamp < REPEAT_MS))) drop(event, selector);
    enter = event.key === "Enter" ? event : null;
    if (enter === null && event.key !== " " && click?.detail === 0) click = null;
  }, { capture: true });
  addEventListener("input", () => {
    [click, enter] = [null, null];
  });
}
