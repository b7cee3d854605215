// The dialog that produces one record.

import { post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count } from "../lib/format.js";
import { ask, field, say } from "../lib/widgets.js";

const FORMATS = [["text", "Text"], ["hex", "Hex"], ["null", "Null"]];
const utf8 = new TextEncoder();

export function produceRecord({ topic, partition = -1, maxBytes, done }) {
  const key = part("Key", 1, "Empty: no key");
  const value = part("Value", 5, "");
  const headers = headerList();
  ask({
    title: `Produce a record to ${topic}`, action: "Produce",
    text: `Key, value and headers may have up to ${bytes(maxBytes)} together.`,
    fields: [key.element, value.element, headers.element,
      field("Partition (empty: by the key's hash, or any without a key)", { name: "partition", type: "number", min: 0, value: partition < 0 ? "" : partition })],
    send: async (data) => {
      const [k, v, list] = [key.read(), value.read(), headers.read()];
      const size = list.reduce((sum, each) => sum + utf8.encode(each.name + each.value).length, k.size + v.size);
      if (size > maxBytes) throw new Error(`The record has ${count(size)} bytes; the console produces at most ${count(maxBytes)}.`);
      const stored = await post("produce-record", {
        topic, partition: data.get("partition") === "" ? -1 : Number(data.get("partition")),
        key: k.text || null, key_format: k.format, value: v.text, value_format: v.format, headers: list,
      });
      say(`Produced to partition ${stored.partition} at offset ${count(stored.offset)}.`);
      // Not awaited: a failure to reload must not look like a failure to produce.
      done();
    },
  }).querySelector("textarea").focus();
}

function part(label, rows, placeholder) {
  const input = h("textarea", { "aria-label": label, rows, placeholder, spellcheck: "false", autocapitalize: "none" });
  const format = h("select", { "aria-label": `${label} format`, onchange: () => { input.disabled = format.value === "null"; } },
    FORMATS.map(([key, text]) => h("option", { value: key }, text)));

  function read() {
    if (format.value === "null") return { text: null, format: "text", size: 0 };
    if (format.value === "text") return { text: input.value, format: "text", size: utf8.encode(input.value).length };
    const text = input.value.replace(/\s/g, "");
    return { text, format: "hex", size: Math.ceil(text.length / 2) };
  }

  return { element: h("div", { class: "produce-part" }, h("div", { class: "produce-label" }, label, format), input), read };
}

function headerList() {
  const element = h("div", { class: "produce-part" }, h("div", { class: "produce-label" }, "Headers", h("button", { type: "button", onclick: add }, "Add header")));

  function add() {
    const input = (label, required) => h("input", { "aria-label": `Header ${label.toLowerCase()}`, placeholder: label, required, autocomplete: "off", autocapitalize: "none", spellcheck: "false" });
    const row = h("div", { class: "produce-header" }, input("Name", true), input("Value", false),
      h("button", { type: "button", class: "quiet icon", "aria-label": "Remove header", onclick: () => row.remove() }, "✕"));
    element.append(row);
    row.firstChild.focus();
  }

  const read = () => [...element.querySelectorAll(".produce-header")].map(({ children }) => ({ name: children[0].value, value: children[1].value }));
  return { element, read };
}
