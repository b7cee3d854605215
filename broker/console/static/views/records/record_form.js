// What records are wanted: fields whose values stand in the address.

import { h, update } from "../../lib/dom.js";
import { instant, number, toLocal, toUtc } from "../../lib/inputs.js";
import { current, filterText, setParameters } from "../../lib/router.js";
import { say } from "../../lib/widgets.js";

const STARTS = [["end", "Newest"], ["first", "Oldest"], ["offset", "From offset"], ["time", "From time"]];
const FORMATS = [["auto", "Auto-detect"], ["text", "Text"], ["json", "JSON"], ["hex", "Hex"], ["msgpack", "MessagePack"], ["avro", "Avro"]];
const FILTERS = ["key", "text", "header", "field"];
const SCHEMA = "odradek.schema";
const MAX_SCHEMA = 128 * 1024;

const get = (name, fallback = "") => current().parameters.get(name) ?? fallback;

// The question that the address asks.
export function question() {
  const wanted = {
    topic: filterText("topic"), partition: Number(get("partition", "-1")), start: get("start", "end"),
    ...Object.fromEntries(FILTERS.map((name) => [name, filterText(name)])), committed: get("committed") ? 1 : 0,
    key_format: get("keys", "auto"), value_format: get("values", "auto"),
  };
  const value = get("value");
  if (wanted.start === "offset") wanted.value = number(value, "an offset");
  if (wanted.start === "time") wanted.value = instant(value);
  if (wanted.key_format === "avro" || wanted.value_format === "avro") wanted.schema = sessionStorage.getItem(SCHEMA) ?? "";
  return wanted;
}

export function form(life, { names, ask, hasRegistry }) {
  // A shared link may name the registry on a broker that has none; the response then says so.
  const formatsOf = (name) => (hasRegistry || get(name) === "registry" ? [...FORMATS, ["registry", "Schema registry"]] : FORMATS);
  const select = (name, options, fallback, attributes) => {
    const element = h("select", { name, ...attributes }, options.map(([key, label]) => h("option", { value: key, selected: key === get(name, fallback) }, label)));
    return element;
  };
  const text = (name, attributes) => h("input", { name, value: get(name), autocomplete: "off", spellcheck: "false", ...attributes });
  const list = h("datalist", { id: "topic-names" });
  const topic = text("topic", { list: "topic-names", placeholder: "Topic", required: true, "data-filter": "" });
  const partition = select("partition", [["-1", "All"], ...(get("partition") && get("partition") !== "-1" ? [[get("partition"), get("partition")]] : [])], "-1");
  const start = select("start", STARTS, "end");
  const value = text("value", { "aria-label": "Offset or time" });
  const place = h("label", { class: "wide" }, h("span"), value);
  const file = h("input", { type: "file", accept: ".avsc,.json,application/json" });
  const schemaLine = h("label", { class: "schema" }, "Avro schema file (.avsc)", file);
  const button = h("button", { class: "primary", type: "submit" }, "Show");
  const more = h("details", { class: "more" }, h("summary", null, "Filters and formats"),
    h("div", { class: "fields" },
      h("label", null, "Key contains", text("key")),
      h("label", { class: "wide" }, "JSON field", text("field", { placeholder: "order.id = 42", title: "A path, optionally with =, !=, <, <=, >, >= or ~ (contains) and a value" })),
      h("label", null, "Header", text("header", { placeholder: "name=text", title: "name=text, or text in any name or value" })),
      h("label", null, "Decode keys as", select("keys", formatsOf("keys"), "auto")),
      h("label", null, "Decode values as", select("values", formatsOf("values"), "auto")),
      h("label", { class: "check" }, h("input", { type: "checkbox", name: "committed", checked: get("committed") === "1" }), "Committed only"),
      schemaLine));
  more.open = [...FILTERS, "keys", "values", "committed"].some((name) => get(name));
  const element = h("form", { class: "record-form" },
    h("div", { class: "fields first" },
      h("label", { class: "grow" }, "Topic", topic, list), h("label", null, "Partition", partition),
      h("label", null, "Start", start), place,
      h("label", { class: "grow" }, "Value contains", text("text", { type: "search", placeholder: "Search" })), button),
    more);
  let partitions = new Map();
  let isEdited = false;

  function arrange() {
    const isTime = start.value === "time";
    place.hidden = !(isTime || start.value === "offset");
    place.firstChild.textContent = isTime ? "Time" : "Offset";
    const type = isTime ? "datetime-local" : "number";
    if (value.type !== type) {
      value.type = type;
      value.value = isTime ? toLocal(get("start") === "time" ? get("value") : "") : get("value");
    }
    value.step = isTime && value.value.includes(".") ? "any" : "1";
    if (!isTime) value.min = "0";
    const formats = [element.elements.keys.value, element.elements.values.value];
    schemaLine.hidden = !formats.includes("avro");
  }

  const partitionCount = () => partitions.get(topic.value.trim()) ?? 0;

  // The chosen partition stays in the menu, even if the topic lacks it.
  function listPartitions() {
    const chosen = partition.value;
    const numbers = new Set(["-1", ...Array.from({ length: partitionCount() }, (_, each) => String(each)), chosen]);
    update(partition, [...numbers].map((each) => h("option", { value: each }, each === "-1" ? "All" : each)));
    partition.value = chosen;
  }

  // The parameters of the address that the fields stand for.
  function typed() {
    const { elements } = element;
    return { topic: topic.value.trim(), partition: partition.value === "-1" ? "" : partition.value,
      start: start.value === "end" ? "" : start.value, value: place.hidden ? "" : start.value === "time" ? toUtc(value.value) : value.value,
      ...Object.fromEntries(FILTERS.map((name) => [name, elements[name].value.trim()])),
      keys: elements.keys.value === "auto" ? "" : elements.keys.value, values: elements.values.value === "auto" ? "" : elements.values.value,
      committed: elements.committed.checked ? "1" : "" };
  }

  function submit() {
    isEdited = false;
    setParameters({ ...typed(), record: "", page: "" });
    ask();
  }

  life.on(element, "submit", (event) => {
    event.preventDefault();
    submit();
  });
  life.on(element, "input", () => { isEdited = true; });
  life.on(element, "change", async (event) => {
    if (event.target === topic) {
      if (Number(partition.value) >= partitionCount()) partition.value = "-1";
      listPartitions();
    }
    if (event.target === file) await keepSchema(file.files[0]);
    if (life.signal.aborted) return;
    arrange();
    if (event.target.matches("select, input[type=checkbox], input[type=file]") && topic.value && (place.hidden || value.value)) submit();
  });
  arrange();
  return {
    element,
    isFiltered: () => FILTERS.some((name) => filterText(name)),
    hasTopic: () => Boolean(topic.value.trim()),
    isEdited: () => isEdited,
    // Submits what has been typed since the last time. Returns false if a field is not valid.
    submitEdits: () => !isEdited || (element.reportValidity() && (submit(), true)),
    busy: (on) => { button.disabled = on; },
    load: async () => {
      // The form works without the list of names.
      const found = await names().catch(() => null);
      if (!found) return;
      partitions = new Map(found);
      update(list, found.map(([name]) => h("option", { value: name })));
      listPartitions();
    },
  };
}

async function keepSchema(file) {
  if (!file) return;
  if (file.size > MAX_SCHEMA) say("The schema file must not exceed 128 KiB.");
  else sessionStorage.setItem(SCHEMA, await file.text());
}
