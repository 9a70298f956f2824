// Tells the user when a script or a style sheet of the page fails to load, and offers to load the page again.
// page.py puts this script into the head of every page. It needs no other file, since any of them may be missing.

addEventListener(
  "error",
  async ({ target }) => {
    if (!(target instanceof Element && target.matches("script, link[rel=stylesheet]"))) return;
    if (document.readyState === "loading") await new Promise((resolve) => addEventListener("DOMContentLoaded", resolve));
    if (document.getElementById("load-failure") !== null) return;
    const dialog = Object.assign(document.createElement("dialog"), { id: "load-failure", ariaLabel: "This page did not load" });
    dialog.style.cssText = "box-sizing: border-box; width: min(380px, 100vw - 32px); padding: 20px; border: 1px solid GrayText; border-radius: 8px; font: 16px/1.4 system-ui, sans-serif";
    /** @param {string} tag @param {string} text @param {string} style */
    const add = (tag, text, style) => {
      const part = dialog.appendChild(document.createElement(tag));
      part.textContent = text;
      part.style.cssText = `font: inherit; margin: 0; ${style}`;
      return part;
    };
    add("h2", dialog.ariaLabel, "font-size: 19px; font-weight: 600");
    add("p", "Some of its files did not arrive. The exchange may be busy, or your network may be down.", "margin: 8px 0 16px; color: inherit");
    // Unlike a link, a reload keeps the key that a card has put into the address.
    add("button", "Load again", "width: 100%; height: 44px; border: 0; border-radius: 5px; background: #3f5bd9; color: white; cursor: pointer").addEventListener("click", () => location.reload());
    document.body.appendChild(dialog).showModal();
  },
  { capture: true },
);
