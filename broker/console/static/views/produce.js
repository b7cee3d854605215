// The dialog that produces one record.

import { post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count } from "../lib/format.js";
import { ask, field, say } from "../lib/widgets.js";

const FORMATS = [["text", "Text"], ["hex", "Hex"], ["schema", "JSON with a schema"], ["null", "Null"]];
const utf8 = new TextEncoder();

// `schemas` says that there is a registry; `schema` is a subject and version to start with.
export function produceRecord({ topic, partition = -1, maxBytes, schemas, schema, done }) {
  const key = part("Key", 1, "Empty: no key", schemas && schemaFields("Key", topic, schema));
  const value = part("Value", 5, "", schemas && schemaFields("Value", topic, schema));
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
        key: k.text || null, key_format: k.format, value: v.text, value_format: v.format, headers: list, ...k.schema, ...v.schema,
      });
      say(`Produced to partition ${stored.partition} at offset ${count(stored.offset)}.`);
      // Not awaited: a failure to reload must not look like a failure to produce.
      done();
    },
  }).querySelector("textarea").focus();
}

function schemaFields(label, topic, schema) {
  const name = label.toLowerCase();
  const given = schema?.subject.endsWith(`-${name}`) ? schema : null;
  const input = (what, attributes) => h("input", { "aria-label": `${label} ${what}`, autocomplete: "off", autocapitalize: "none", spellcheck: "false", ...attributes });
  const subject = input("subject", { placeholder: "Subject", value: given?.subject ?? `${topic}-${name}` });
  const version = input("version", { placeholder: "Latest version", inputmode: "numeric", value: given?.version });
  const message = input("message", { placeholder: "Protobuf message (empty: the first)" });
  const read = () => ({ [`${name}_subject`]: subject.value, [`${name}_version`]: version.value.trim() || null, [`${name}_message`]: message.value.trim() });
  return { element: h("div", { class: "produce-schema" }, subject, version, message), isChosen: Boolean(given), read };
}

function part(label, rows, placeholder, schema) {
  const input = h("textarea", { "aria-label": label, rows, placeholder, spellcheck: "false", autocapitalize: "none" });
  const format = h("select", { "aria-label": `${label} format`, onchange: adjust },
    FORMATS.filter(([key]) => schema || key !== "schema").map(([key, text]) => h("option", { value: key, selected: key === "schema" && schema.isChosen }, text)));
  adjust();

  function adjust() {
    input.disabled = format.value === "null";
    if (schema) schema.element.hidden = format.value !== "schema";
  }

  function read() {
    if (format.value === "null") return { text: null, format: "text", size: 0 };
    // Only the broker knows the encoded size.
    if (format.value === "schema") return { text: input.value, format: "schema", size: 0, schema: schema.read() };
    if (format.value === "text") return { text: input.value, format: "text", size: utf8.encode(input.value).length };
    const text = input.value.replace(/\s/g, "");
    return { text, format: "hex", size: Math.ceil(text.length / 2) };
  }

  return { element: h("div", { class: "produce-part" }, h("div", { class: "produce-label" }, label, format), schema ? schema.element : null, input), read };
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
