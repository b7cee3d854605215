// Numbers with all of their digits. An integer that a Number would round is a BigInt; all others stay Numbers.

const INTEGER = /^-?\d+$/;
const narrow = (big) => (Number.isSafeInteger(Number(big)) ? Number(big) : big);

export const plus = (left, right) => narrow(BigInt(left) + BigInt(right));
export const minus = (left, right) => narrow(BigInt(left) - BigInt(right));
export const total = (values) => values.reduce(plus, 0);
export const largest = (values) => values.reduce((most, each) => (each > most ? each : most));
export const smallest = (values) => values.reduce((least, each) => (each < least ? each : least));

// A double in full: String(2 ** 63) ends in three zeros that the number does not have.
export const digits = (value) => String(Number.isInteger(value) ? BigInt(value) : value);

// The integer that a user typed. A number field also accepts forms such as 1e3.
export function integer(text) {
  if (INTEGER.test(text)) return narrow(BigInt(text));
  if (Number.isSafeInteger(Number(text))) return Number(text);
  throw new Error(`${text} is not an integer in plain digits.`);
}

// The strings, punctuation, numbers and words of valid JSON, as they were written.
export function* tokens(text) {
  const token = /[^\s"{}[\]:,]+|\S/g;
  for (let found = token.exec(text); found; found = token.exec(text)) {
    if (found[0] === '"') {
      let end = token.lastIndex;
      while (end < text.length && text[end] !== '"') end += text[end] === "\\" ? 2 : 1;
      token.lastIndex = end + 1;
    }
    yield text.slice(found.index, token.lastIndex);
  }
}

export function parse(text) {
  if (!/[:,[]\s*-?\d{16}/.test(text)) return JSON.parse(text);
  // Large integers pass through JSON.parse as strings with a prefix that no string of the text has.
  const mark = `${crypto.getRandomValues(new Uint32Array(4)).join("-")}:`;
  const marked = Array.from(tokens(text), (each) => (INTEGER.test(each) && !Number.isSafeInteger(Number(each)) ? `"${mark}${each}"` : each));
  return JSON.parse(marked.join(""), (_, value) => (typeof value === "string" && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value));
}

export function stringify(value) {
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map(stringify)}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value ?? null);
  return `{${Object.entries(value).filter(([, each]) => each !== undefined).map(([name, each]) => `${JSON.stringify(name)}:${stringify(each)}`)}}`;
}

const MAX_INDENT = 32;

// JSON with a line for each member. Only the white space between tokens changes.
export function indented(text) {
  const parts = [];
  let depth = 0;
  let wasOpening = false;
  const line = () => parts.push(`\n${"  ".repeat(Math.min(depth, MAX_INDENT))}`);
  for (const token of tokens(text)) {
    const isClosing = token === "}" || token === "]";
    if (isClosing) depth -= 1;
    if (isClosing !== wasOpening) line();
    parts.push(token === ":" ? ": " : token);
    if (token === ",") line();
    wasOpening = token === "{" || token === "[";
    if (wasOpening) depth += 1;
  }
  return parts.join("");
}
