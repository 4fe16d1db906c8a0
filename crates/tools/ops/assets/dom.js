// Describes elements and updates the document to match. Strings only ever become text nodes.
//
// Elements are updated in place, so that a refresh keeps focus, selection and scroll positions.

/** @typedef {{tag: string, props: Record<string, any>, children: Content[]}} View */
/** @typedef {View | string | null | undefined | false | ContentList} Content */
/** @typedef {Content[]} ContentList */

const SVG = "http://www.w3.org/2000/svg";

/** @type {WeakMap<Node, View>} */
const views = new WeakMap();

/**
 * Describes an element. `props` holds attributes, event handlers such as `onclick`, a `style`
 * object, and a `key` that identifies the element among its siblings.
 * @param {string} tag
 * @param {Record<string, any>} props
 * @param {...Content} children Empty values are skipped.
 * @returns {View}
 */
export function h(tag, props = {}, ...children) {
  return { tag, props, children };
}

/**
 * Makes the children of `parent` match `content`.
 * @param {Element} parent
 * @param {...Content} content
 */
export function render(parent, ...content) {
  /** @type {Map<string, ChildNode[]>} */
  const unused = groupBy(parent.childNodes, (node) => identity(views.get(node)));
  const children = flatten(content).map((child) => {
    const view = typeof child === "string" ? undefined : child;
    const node = unused.get(identity(view))?.shift() ?? create(parent, view);
    if (view) update(/** @type {HTMLElement} */ (node), view);
    else if (node.nodeValue !== child) node.nodeValue = String(child);
    return node;
  });
  // Removing first means that the remaining nodes need not move, which would blur them.
  for (const nodes of unused.values()) nodes.forEach((node) => node.remove());
  let next = parent.firstChild;
  for (const node of children) {
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * An element of index.html.
 * @param {string} id
 * @returns {any}
 */
export function byId(id) {
  return document.getElementById(id);
}

/**
 * Groups items in their order. `Map.groupBy` is too recent for long-term-support browsers.
 * @template T, K
 * @param {Iterable<T>} items
 * @param {(item: T) => K} keyOf
 * @returns {Map<K, T[]>}
 */
export function groupBy(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(item);
  }
  return groups;
}

/**
 * @param {Content} content
 * @returns {(View | string)[]}
 */
function flatten(content) {
  if (Array.isArray(content)) return content.flatMap(flatten);
  return content ? [content] : [];
}

/** @param {View} [view] */
function identity(view) {
  return view ? `${view.tag} ${view.props.key ?? ""}` : "";
}

/**
 * @param {Element} parent
 * @param {View} [view]
 */
function create(parent, view) {
  if (!view) return document.createTextNode("");
  const isSvg = view.tag === "svg" || parent.namespaceURI === SVG;
  return isSvg ? document.createElementNS(SVG, view.tag) : document.createElement(view.tag);
}

/**
 * Compares with the previous view, not the element, to keep what the user changed, such as `open`.
 * @param {HTMLElement} element
 * @param {View} view
 */
function update(element, view) {
  const previous = views.get(element)?.props ?? {};
  for (const name of Object.keys({ ...previous, ...view.props })) {
    const value = view.props[name];
    if (name === "key" || value === previous[name]) continue;
    if (name.startsWith("on")) Object.assign(element, { [name]: value });
    else if (name === "style") setStyle(element, previous.style, value);
    else if (value == null || value === false) element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : value);
  }
  views.set(element, view);
  render(element, view.children);
}

/**
 * Uses the CSSOM, because the content security policy forbids `style` attributes.
 * @param {HTMLElement} element
 * @param {Record<string, string>} previous
 * @param {Record<string, string>} style
 */
function setStyle(element, previous = {}, style = {}) {
  for (const name of Object.keys({ ...previous, ...style })) {
    element.style.setProperty(name, style[name] ?? "");
  }
}
