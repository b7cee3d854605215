// Elements made of code. Text is only ever text: there is no way through here from a string to markup.

const SVG = "http://www.w3.org/2000/svg";
const NEVER = /^(on|style$|srcdoc$|formaction$|src$)/i;
// These are invisible, and change the order in which the text around them is drawn.
const DIRECTION_CONTROLS = /\p{Bidi_Control}/gu;
// Unicode's blocks for the scripts that are written from right to left.
const RIGHT_TO_LEFT = String.raw`\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}`;
// Such words, with the spaces between them. Unless they are isolated, they reverse the numbers and punctuation after them.
const PHRASE = new RegExp(String.raw`([${RIGHT_TO_LEFT}](?:[${RIGHT_TO_LEFT}\p{M}\p{Join_Control} ]*[${RIGHT_TO_LEFT}\p{M}])?)`, "gu");
// The names of each element's handlers, such as "onclick".
const handlers = new WeakMap();

// The text with its direction controls written as JSON's escapes.
const visible = (text) => String(text).replace(DIRECTION_CONTROLS, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, "0")}`);

// All text passes here on its way into the page. It is drawn in the order in which it is stored, and only each phrase
// from right to left. Elements isolate those, so that a copy of the text has no added characters.
function isolated(text) {
  const parts = visible(text).split(PHRASE);
  if (parts.length === 1) return parts[0];
  const whole = document.createElement("span");
  parts.forEach((part, index) => whole.append(index % 2 ? Object.assign(document.createElement("bdi"), { textContent: part }) : part));
  return whole;
}

// The same for a title, which cannot have elements.
export const plain = (text) => visible(text).replace(PHRASE, "\u2068$1\u2069");

function listen(node, name, handler) {
  node[name] = handler;
  handlers.set(node, new Set(handlers.get(node)).add(name));
}

function fill(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (typeof value === "function" && name.startsWith("on")) listen(node, name, value);
    else if (name === "value" || name === "checked" || name === "disabled" || name === "hidden") node[name] = value;
    else if (name === "vars") for (const [key, text] of Object.entries(value)) node.style.setProperty(key, text);
    else if (NEVER.test(name)) throw new Error(`the attribute ${name} is not set by text`);
    else if (name === "href") node.setAttribute("href", safeAddress(value));
    else if (name === "title") node.setAttribute(name, plain(value));
    else node.setAttribute(name, value === true ? "" : String(value));
  }
  append(node, children);
  return node;
}

export function append(node, children) {
  for (const child of children) {
    if (child === null || child === undefined || child === false) continue;
    if (Array.isArray(child)) append(node, child);
    else node.append(child instanceof Node ? child : isolated(child));
  }
}

export function h(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

export function s(tag, attributes, ...children) {
  return fill(document.createElementNS(SVG, tag), attributes, children);
}

// Addresses lead to a view of this page, or to another console.
export function safeAddress(address) {
  const text = String(address);
  if (text.startsWith("#")) return text;
  const url = new URL(text, location.href);
  if (url.protocol !== "http:" && url.protocol !== "https:") throw new Error("such an address is not followed");
  return url.href;
}

export function replace(node, ...children) {
  node.replaceChildren();
  append(node, children);
  return node;
}

// As `replace`, but an equal child stays, with the focus and the selection in it. It gets the new handlers, since
// equal elements can act on different things.
export function update(node, ...children) {
  const fresh = [...h("div", null, children).childNodes];
  if (fresh.length !== node.childNodes.length) node.replaceChildren(...fresh);
  else [...node.childNodes].forEach((old, index) => (old.isEqualNode(fresh[index]) ? takeHandlers(old, fresh[index]) : old.replaceWith(fresh[index])));
}

function takeHandlers(old, fresh) {
  for (const name of [...handlers.get(old) ?? [], ...handlers.get(fresh) ?? []]) listen(old, name, fresh[name]);
  old.childNodes.forEach((child, index) => takeHandlers(child, fresh.childNodes[index]));
}
