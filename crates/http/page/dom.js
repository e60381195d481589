// Builds and updates elements. Text is only ever added as text nodes, so keys and values can't inject markup.

const SVG_TAGS = new Set(["svg", "g", "path", "rect", "circle", "text", "title"]);

/**
 * A new element. Attributes and children that are false, null or undefined are left out.
 * @param {string} tag
 * @param {Record<string, string | number | false | undefined>} attributes
 * @param {...(Child | Child[])} children
 * @returns {Element}
 */
export function element(tag, attributes = {}, ...children) {
  const made = SVG_TAGS.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value !== undefined) made.setAttribute(name, String(value));
  }
  for (const child of children.flat()) if (child) made.append(child);
  return made;
}

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** An input, select or textarea. @param {string} id */
export const field = (id) => /** @type {HTMLInputElement} */ (byId(id));

/**
 * Sets the content of an element. Only differences are applied, which keeps focus, selection and scroll position.
 * Children are matched by `data-id`, else by position.
 * @param {string} id
 * @param {...(Child | Child[])} children
 */
export function render(id, ...children) {
  const [target, focused] = [byId(id), document.activeElement];
  const group = focused?.parentElement;
  patchChildren(target, element("div", {}, ...children));
  if (!(focused instanceof HTMLElement) || focused === document.activeElement) return;
  // The focused element was moved or removed.
  const neighbour = group?.isConnected ? group.querySelector("button") : null;
  const next = focused.isConnected ? focused : (neighbour ?? target.querySelector("button"));
  next?.focus({ preventScroll: true });
}

/** @param {Node} node */
const idOf = (node) => (node instanceof Element ? node.getAttribute("data-id") : null);

/** @param {Element} target @param {Element} source */
function patchChildren(target, source) {
  const wanted = [...source.childNodes];
  const ids = new Set(wanted.map(idOf));
  for (const child of [...target.childNodes]) if (!ids.has(idOf(child))) child.remove();
  const existing = new Map([...target.childNodes].map((child) => [idOf(child), child]));
  let next = target.firstChild;
  for (const child of wanted) {
    const id = idOf(child);
    const old = id === null ? next : existing.get(id);
    existing.delete(id);
    const node = old?.nodeName === child.nodeName && idOf(old) === id ? patch(old, child) : child;
    if (node === next) next = node.nextSibling;
    else target.insertBefore(node, next);
  }
  while (target.childNodes.length > wanted.length) target.lastChild?.remove();
}

/** @param {ChildNode} target @param {ChildNode} source */
function patch(target, source) {
  if (target.isEqualNode(source)) return target;
  if (target instanceof Element && source instanceof Element) {
    for (const name of target.getAttributeNames()) if (!source.hasAttribute(name)) target.removeAttribute(name);
    for (const { name, value } of source.attributes) target.setAttribute(name, value);
    patchChildren(target, source);
  } else {
    target.nodeValue = source.nodeValue;
  }
  return target;
}

/**
 * Calls `action` with the `data-` attributes of any button in the element when it is clicked.
 * @param {string} id
 * @param {(data: DOMStringMap) => void} action
 */
export function onButton(id, action) {
  byId(id).addEventListener("click", ({ target }) => {
    const button = target instanceof Element && target.closest("button");
    if (button) action({ ...button.dataset });
  });
}

/** Makes a double click count once on the buttons in an element that match. @param {string} id @param {string} selector */
export function ignoreSecondClicks(id, selector) {
  /** @param {MouseEvent} event */
  const ignore = (event) => {
    if (event.detail < 2 || !(event.target instanceof Element && event.target.closest(selector))) return;
    event.preventDefault();
    event.stopImmediatePropagation();
  };
  byId(id).addEventListener("click", ignore, { capture: true });
}

/** Lets the arrow keys, Home and End move between the buttons in an element. @param {string} id */
export function enableArrowKeys(id) {
  byId(id).addEventListener("keydown", (event) => {
    const buttons = [...byId(id).querySelectorAll("button")];
    const at = buttons.findIndex((button) => button.matches(":focus"));
    const next = buttons[{ ArrowUp: at - 1, ArrowDown: at + 1, Home: 0, End: buttons.length - 1 }[event.key] ?? -1];
    if (next) event.preventDefault();
    next?.focus();
  });
}

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => element("span", { class: `badge ${tone}` }, text);

/** A list item with a coloured dot. @param {Tone} tone @param {string} text */
export const item = (tone, text) => element("li", {}, element("span", { class: `dot ${tone}` }), text);

/** @param {string} text @param {string} [style] */
export const columnHead = (text, style) => element("th", { scope: "col", class: style }, text);

/**
 * A table whose first column names the rows. A column is left out if no row has content for it.
 * @template Row
 * @param {Row[]} rows
 * @param {[title: string, style: string, cell: (row: Row) => Child | Child[]][]} columns
 * @param {(row: Row) => Parameters<typeof element>[1]} [attributes] of a row
 * @param {(row: Row) => string | undefined} [groupOf] the heading under which a row is listed
 */
export function dataTable(rows, columns, attributes, groupOf) {
  const shown = columns.filter(([, , cell]) => rows.some(cell));
  /** @param {Row} row */
  const cells = (row) =>
    shown.map(([, style, cell], index) =>
      element(index ? "td" : "th", { class: style, scope: !index && "row" }, cell(row)),
    );
  const heads = shown.map(([title, style]) => columnHead(title, style));
  const bodies = [...new Set(rows.map((row) => groupOf?.(row)))].map((group) => {
    const heading = group && element("tr", {}, element("th", { scope: "rowgroup", colspan: shown.length }, group));
    const members = rows.filter((row) => groupOf?.(row) === group);
    return element("tbody", {}, heading, ...members.map((row) => element("tr", attributes?.(row), cells(row))));
  });
  return element("table", {}, element("thead", {}, element("tr", {}, heads)), bodies);
}

/** A stacked bar. It only illustrates figures that are also given as text. @param {number} total @param {...[style: string, amount: number]} parts */
export function bar(total, ...parts) {
  let end = 0;
  const rectangles = parts.map(([style, amount]) => {
    const [x, width] = [end, Math.max(0, (100 * amount) / (total || 1))];
    end += width;
    return element("rect", { class: style, x: x.toFixed(1), width: width.toFixed(1), height: 1 });
  });
  return element(
    "svg",
    { class: "bar", viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" },
    rectangles,
  );
}
