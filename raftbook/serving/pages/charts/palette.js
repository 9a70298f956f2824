// The theme's colors for a canvas, which cannot use CSS variables.

const NAMES = ["text", "text-soft", "text-faint", "line", "line-strong", "surface", "buy", "sell", "buy-bar", "sell-bar", "accent", "amber"];

/** {name: "rgb(…)"} as the theme has them now. */
export function palette() {
  const probe = document.createElement("span");
  document.body.append(probe);
  /** @type {Record<string, string>} */
  const colours = {};
  for (const name of NAMES) {
    probe.style.color = `var(--${name})`;
    colours[name] = getComputedStyle(probe).color;
  }
  probe.remove();
  return colours;
}

/**
 * The same colour, `alpha` opaque.
 * @param {string} colour @param {number} alpha
 */
export function faded(colour, alpha) {
  return colour.replace(/^rgb\((.*)\)$/, `rgba($1, ${alpha})`);
}
