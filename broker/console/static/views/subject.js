// One version of a subject, or its differences from another.

import { get } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { indented, stringify } from "../lib/exact.js";
import { count, NONE } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { current, subjectAddress, topicAddress } from "../lib/router.js";
import { empty, head, note, stats, tabs } from "../lib/widgets.js";
import { produceRecord } from "./records/produce.js";
import { inBlocks } from "./records/record.js";

export const title = "Subject";
const TYPES = { __proto__: null, AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };
const LINE_KINDS = { __proto__: null, "+": "ins", "-": "del" };
const MAX_LINES = 5000;
const RETRY_MS = 4000;

export async function show({ page, life, args: { name }, facts }) {
  const { parameters } = current();
  const isDiff = parameters.get("tab") === "differences";
  const question = { name };
  if (parameters.has("version")) question.version = parameters.get("version");
  if (isDiff) question.against = parameters.get("against") ?? 0;
  const top = { crumb: ["Schemas", "#/schemas"], title: name };
  replace(page, head(top), h("p", { class: "loading" }, "Loading …"));
  // A version never changes, so the request is repeated only during an outage.
  let isSettled = false;
  await poll(life, RETRY_MS, async () => {
    if (isSettled) return;
    try {
      draw(page, top, await get("subject", question, life.signal), isDiff, facts);
      isSettled = true;
    } catch (error) {
      if (![400, 403, 404].includes(error.status)) throw error;
      isSettled = true;
      replace(page, head(top), note("bad", error.message));
    }
  });
}

function draw(page, top, found, isDiff, facts) {
  const name = top.title;
  const { version, versions, topic } = found;
  const here = { version, tab: isDiff ? "differences" : null };
  const picker = (label, chosen, next) => h("label", { class: "version-picker" }, label,
    h("select", { "aria-label": label, onchange: ({ target }) => { location.hash = subjectAddress(name, next(target.value)); } },
      chosen === null ? h("option", { selected: true, disabled: true }, NONE) : null,
      versions.toReversed().map((each) => h("option", { value: each, selected: each === chosen }, each === versions.at(-1) ? `${each} (latest)` : each))));
  const produce = () => produceRecord({ topic, maxBytes: facts.max_record_bytes, schemas: true, schema: { subject: name, version } });

  replace(page,
    head({ ...top, tools: [
      picker("Version", version, (each) => ({ ...here, version: each })),
      topic ? h("a", { class: "button", href: topicAddress(topic) }, "Topic") : null,
      topic && facts.write ? h("button", { type: "button", onclick: produce }, "Produce record") : null,
    ] }),
    stats([
      ["Schema id", String(found.id), null],
      ["Versions", count(versions.length), null],
      ["Type", TYPES[found.type] ?? found.type, null, "text"],
      ["Compatibility", found.compatibility ?? NONE, null, "text"],
    ]),
    tabs([["schema", "Schema", subjectAddress(name, { version })], ["differences", "Differences", subjectAddress(name, { version, tab: "differences" })]], here.tab ?? "schema"),
    isDiff ? h("section", { class: "section" }, picker("Compare with version", found.against, (each) => ({ ...here, against: each })), differences(found)) : schema(name, found));
}

function schema(name, { text, references, metadata, rule_set: ruleSet }) {
  const block = (label, content) => h("pre", { class: "content schema", tabindex: "0", "aria-label": label }, inBlocks(content));
  const section = (label, content) => h("section", { class: "section" }, h("h2", null, label), content);
  // A reference without a context is in that of the subject.
  const context = /^:\.[^:]*:/.exec(name)?.[0] ?? "";
  const link = ({ subject, version }) => h("a", { href: subjectAddress(subject.startsWith(":.") ? subject : context + subject, { version }) }, `${subject}, version ${version}`);
  return [
    references.length ? section("References", h("dl", { class: "facts references" }, references.map((each) => [h("dt", { class: "mono" }, each.name), h("dd", null, link(each))]))) : null,
    block("Schema", text),
    Object.entries({ Metadata: metadata, "Rule set": ruleSet }).map(([label, value]) => (value ? section(label, block(label, indented(stringify(value)))) : null)),
  ];
}

// The lines are those of a unified diff.
function differences({ differences: lines, against, version }) {
  if (lines === null) return empty("No earlier version", `Version ${version} is the first of this subject.`);
  if (!lines.length) return empty("No differences", `Versions ${against} and ${version} have the same schema.`);
  const line = (text) => h(LINE_KINDS[text[0]] ?? "span", { class: text[0] === "@" ? "faint" : null }, text);
  return [
    h("pre", { class: "content schema diff", tabindex: "0", "aria-label": `Differences from version ${against} to ${version}` }, lines.slice(0, MAX_LINES).map(line)),
    lines.length > MAX_LINES ? note("warn", `Only the first ${count(MAX_LINES)} of ${count(lines.length)} lines are shown. odradek schemas diff prints all.`) : null,
  ];
}
