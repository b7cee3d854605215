// JSON for reading: with colours, folds and real characters. Numbers stay as they were written.

import { h } from "./dom.js";
import { indented, tokens } from "./exact.js";

// Larger texts and deeper levels get no elements of their own, which would freeze the page.
const MAX_CHARACTERS = 100_000;
const MAX_DEPTH = 32;
const ESCAPE = /\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w|\\u[\da-fA-F]{4}|\\./g;
const STAYS_ESCAPED = /[\p{C}\p{Z}"\\]/u;

// Escapes become their characters, except for those that cannot be seen. records/_shown_json.py does the same.
export function unescaped(text) {
  return text.replace(ESCAPE, (escape) => {
    if (!/^(\\\/|(\\u[\da-fA-F]{4})+)$/.test(escape)) return escape;
    const character = JSON.parse(`"${escape}"`);
    return STAYS_ESCAPED.test(character) ? escape : character;
  });
}

export const readable = (text) => indented(unescaped(text));

// The elements of a `readable` text, whose own text is the same. Null if it is too large.
export function coloured(text) {
  if (text.length > MAX_CHARACTERS) return null;
  const open = [h("span")];
  let depth = 0;
  let position = 0;
  for (const token of tokens(text)) {
    const start = text.indexOf(token, position);
    open.at(-1).append(text.slice(position, start));
    position = start + token.length;
    if (token === "{" || token === "[") {
      depth += 1;
      const inside = h("span");
      const folds = depth <= MAX_DEPTH && text[position] === "\n";
      open.at(-1).append(...(folds ? [foldButton(token, inside), inside, h("span", { class: "json-folded" })] : [token]));
      open.push(folds ? inside : open.at(-1));
    } else if (token === "}" || token === "]") {
      depth -= 1;
      open.pop();
      open.at(-1).append(token);
    } else {
      open.at(-1).append(token === "," || token === ":" ? token : h("span", { class: `json-${kindOf(token, text[position])}` }, token));
    }
  }
  return open[0];
}

function kindOf(token, next) {
  if (token[0] === '"') return next === ":" ? "name" : "string";
  return /^[a-z]/.test(token) ? "word" : "number";
}

function foldButton(bracket, inside) {
  const button = h("button", { type: "button", class: "json-fold", "aria-label": "Fold", "aria-expanded": "true" }, bracket);
  button.addEventListener("click", () => {
    inside.hidden = !inside.hidden;
    button.setAttribute("aria-expanded", String(!inside.hidden));
  });
  return button;
}
