// Builds and updates elements. All text enters the document here, as text nodes.

export const byId = (id) => document.getElementById(id);

// Control characters, and those that change the direction of the text around them. Tabs and line feeds stay.
const invisible = /[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

function visible(value) {
  return String(value).replace(invisible, (c) => "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0"));
}

// Children that are null, undefined, false or "" are left out, and arrays are flattened.
function nodes(children) {
  return children.flat(Infinity).filter((c) => c || c === 0)
    .map((c) => c instanceof Node ? c : document.createTextNode(visible(c)));
}

export function fill(element, attributes, ...children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...nodes(children));
  return element;
}

// el("td.n.soft", {title: "…"}, "text") makes an element with classes. The attributes are optional.
export function el(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  if (classes.length > 0) element.className = classes.join(" ");
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  return fill(element, attributes, children);
}

// render gives parent these children, and changes only what differs, so that focus, selection and scroll positions
// stay. A child with the attribute data-key is matched by that key, and any other by its position.
export function render(parent, ...children) {
  const focused = document.activeElement;
  patchChildren(parent, nodes(children));
  if (focused && !focused.isConnected) parent.closest("[tabindex]")?.focus({ preventScroll: true });
}

export const setText = (element, text) => render(element, text);

const keyOf = (node, index) => node.nodeName + (node.dataset?.key === undefined ? " " + index : ":" + node.dataset.key);

function patchChildren(parent, wanted) {
  const old = new Map([...parent.childNodes].map((node, i) => [keyOf(node, i), node]));
  const result = wanted.map((node, i) => {
    const match = old.get(keyOf(node, i));
    old.delete(keyOf(node, i));
    return match ? patch(match, node) : node;
  });
  for (const node of old.values()) node.remove();
  // Moving a node takes its focus and selection away, so the others move around the one that has them.
  const inUse = (target) => result.find((node) => node.parentNode === parent && node.contains(target));
  const fixed = inUse(document.activeElement) ?? inUse(getSelection().anchorNode);
  let previous = null;
  for (const node of result) {
    const next = previous ? previous.nextSibling : parent.firstChild;
    if (node !== next && node !== fixed) parent.insertBefore(node, next);
    previous = node;
  }
}

function patch(node, wanted) {
  if (node.nodeType === Node.TEXT_NODE) {
    if (node.data !== wanted.data) node.data = wanted.data;
    return node;
  }
  for (const name of node.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  patchChildren(node, [...wanted.childNodes]);
  return node;
}

// A button with the attribute disabled would lose the focus.
export const enable = (button, on) => button.setAttribute("aria-disabled", String(!on));

export function onPress(button, action) {
  button.addEventListener("click", () => button.getAttribute("aria-disabled") === "true" || action());
}
