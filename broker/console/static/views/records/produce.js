// The dialog that produces one record.

import { get } from "../../lib/api.js";
import { ticketFor } from "../../lib/change.js";
import { ask, field, STAY } from "../../lib/dialog.js";
import { h } from "../../lib/dom.js";
import { bytes, count } from "../../lib/format.js";
import { Notices, say } from "../../lib/widgets.js";

const FORMATS = [["text", "Text"], ["hex", "Hex"], ["schema", "JSON with a schema"], ["null", "Null"]];
const utf8 = new TextEncoder();

// `schemas` says that there is a registry; `schema` is a subject and version to start with.
export function produceRecord({ topic, partition = -1, maxBytes, schemas, schema, done }) {
  const key = part("Key", 1, "Empty: no key", schemas && schemaFields("Key", topic, schema));
  const value = part("Value", 5, "", schemas && schemaFields("Value", topic, schema));
  const headers = headerList();
  const notices = new Notices();
  // Until the registry has said which parts have a schema, nothing is sent.
  let lookup = schemas && get("subjects").then(({ subjects }) => {
    for (const each of [key, value]) each.offer(subjects.map(([name]) => name));
    return true;
  }, (error) => {
    notices.show([["warn", `It is not known whether this topic has a schema. ${error.message}`]]);
    return false;
  }).finally(() => { lookup = null; });
  ask({
    title: `Produce a record to ${topic}`, action: "Produce",
    text: `Key, value and headers may have up to ${bytes(maxBytes)} together.`,
    fields: [notices.element, key.element, value.element, headers.element,
      field("Partition (empty: by the key's hash, or any without a key)", { name: "partition", type: "number", min: 0, value: partition < 0 ? "" : partition })],
    send: async (data, change) => {
      if (lookup && !await lookup) return STAY;
      const [k, v, list] = [key.read(), value.read(), headers.read()];
      const size = list.reduce((sum, each) => sum + utf8.encode(each.name + each.value).length, k.size + v.size);
      if (size > maxBytes) throw new Error(`The record has ${count(size)} bytes; the console produces at most ${count(maxBytes)}.`);
      const stored = await change("produce-record", {
        topic, partition: data.get("partition") === "" ? -1 : Number(data.get("partition")),
        key: k.text || null, key_format: k.format, value: v.text, value_format: v.format, headers: list, ...k.schema, ...v.schema,
      }, ticketFor(topic, data.get("partition") === "" && Boolean(k.text)));
      say(`Produced to partition ${stored.partition} at offset ${count(stored.offset)}.${stored.note ? ` ${stored.note}` : ""}`);
      done?.();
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
  return { element: h("div", { class: "produce-schema" }, subject, version, message), subject: subject.value, isChosen: Boolean(given), read };
}

function part(label, rows, placeholder, schema) {
  const input = h("textarea", { "aria-label": label, rows, placeholder, spellcheck: "false", autocapitalize: "none" });
  const format = h("select", { "aria-label": `${label} format`, onchange: () => ((isUntouched = false), adjust()) },
    FORMATS.filter(([key]) => schema || key !== "schema").map(([key, text]) => h("option", { value: key, selected: key === "schema" && schema.isChosen }, text)));
  const warning = h("p", { class: "warn" }, `This topic has a ${label.toLowerCase()} schema. Consumers that use it cannot read a ${label.toLowerCase()} without one.`);
  let isUntouched = true;
  let isRegistered = false;
  adjust();

  function offer(subjects) {
    isRegistered = subjects.includes(schema.subject);
    if (isRegistered && isUntouched) format.value = "schema";
    adjust();
  }

  function adjust() {
    warning.hidden = !isRegistered || format.value !== "text";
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

  return { element: h("div", { class: "produce-part" }, h("div", { class: "produce-label" }, label, format), schema ? schema.element : null, input, warning), read, offer };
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
