// Small helpers for the document. They insert text, never HTML, so nothing from a market can become markup.

/**
 * @template {string} Id
 * @param {Id} id @returns {Id extends keyof ElementsById ? ElementsById[Id] : HTMLElement}
 */
export function byId(id) {
  const found = document.getElementById(id);
  if (found === null) throw new Error(`the page has no element #${id}`);
  return /** @type {never} */ (found); // The types of the ids come from the HTML files.
}

/**
 * The HTML elements in `parent` that match `selector`.
 * @param {string} selector @param {ParentNode} [parent]
 */
export function allOf(selector, parent = document) {
  return [...parent.querySelectorAll(selector)].filter((each) => each instanceof HTMLElement);
}

/**
 * A new element: `attributes` are set as attributes, `class` among them; children are nodes or texts.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Record<string, Attribute>} [attributes] @param {...Child} children
 */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value === true) made.setAttribute(name, "");
    else if (value !== false && value !== null && value !== undefined) made.setAttribute(name, String(value));
  }
  made.append(...children);
  return made;
}

const SVG = "http://www.w3.org/2000/svg";

/**
 * An icon of index.html.
 * @param {string} name
 */
export function icon(name) {
  const svg = document.createElementNS(SVG, "svg");
  svg.setAttribute("class", "icon");
  svg.setAttribute("aria-hidden", "true");
  const use = document.createElementNS(SVG, "use");
  use.setAttribute("href", `#icon-${name}`);
  svg.append(use);
  return svg;
}

/**
 * Writes only a new text, so that the browser has nothing to paint otherwise.
 * @param {Node} node @param {string} text
 */
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** @param {Element} node @param {string} name */
export function setClass(node, name) {
  if (node.className !== name) node.className = name;
}

/**
 * Returns a function that calls `render` in the next frame, once however often it was called.
 * @param {() => void} render
 */
export function everyFrame(render) {
  let asked = false;
  return () => {
    if (asked) return;
    asked = true;
    requestAnimationFrame(() => {
      asked = false;
      render();
    });
  };
}

/**
 * Makes the children of `parent` equal to `wanted`, which must have no listeners. It keeps each element whose attributes are
 * the same, so the focus and a tap in progress survive.
 * @param {Node} parent @param {Node[]} wanted
 */
export function patch(parent, wanted) {
  const present = [...parent.childNodes];
  for (const surplus of present.slice(wanted.length)) surplus.remove();
  for (const [place, node] of wanted.entries()) {
    const old = present.at(place);
    if (old === undefined) parent.appendChild(node);
    else if (!old.cloneNode().isEqualNode(node.cloneNode())) old.replaceWith(node);
    else if (!old.isEqualNode(node)) patch(old, [...node.childNodes]);
  }
}
