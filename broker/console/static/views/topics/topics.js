// All topics.

import { get } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { atLeast, bytes, count, plural } from "../../lib/format.js";
import { poll } from "../../lib/live.js";
import { current, textFilter, topicAddress } from "../../lib/router.js";
import { Table } from "../../lib/table.js";
import { choice, filter, head, noneYet, state, tabs } from "../../lib/widgets.js";
import { createTopic } from "./actions.js";

export const title = "Topics";
export const TABS = [["topics", "Topics", "#/topics"], ["partitions", "Partitions", "#/partitions"]];
const KINDS = [["", "All topics"], ["user", "Exclude internal"], ["trouble", "With problems"]];
const RECORDS = "End offsets minus first offsets. Compacted records and transaction markers count too.";

export async function show({ page, main, life, facts }) {
  main.className = "fixed";
  let topics = [];
  let sizes = null;
  let records = null;
  const table = new Table({
    label: "Topics", life, key: (row) => row.name, open: (row) => topicAddress(row.name),
    foot: (rows) => (rows.length === topics.length ? plural(topics.length, "topic") : `${count(rows.length)} of ${plural(topics.length, "topic")}`),
    columns: [
      { key: "name", label: "Topic", width: "minmax(0, 3fr)", cell: (row) => h("a", { class: "name", href: topicAddress(row.name), title: row.name }, row.name) },
      { key: "state", label: "State", width: "minmax(112px, 1fr)", phoneWidth: "minmax(76px, 1.2fr)", value: trouble, cell: topicState },
      { key: "partitions", label: "Partitions", width: "96px", phoneWidth: "68px", num: true, cell: (row) => count(row.partitions) },
      { key: "factor", label: "Replicas", width: "90px", phone: false, num: true, cell: (row) => count(row.factor) },
      { key: "records", label: "Records", width: "110px", phone: false, num: true, value: (row) => totalOf(records, row), cell: (row) => h("span", { title: RECORDS }, shown(records, row, count)) },
      { key: "size", label: "Size", width: "100px", phone: false, num: true, value: (row) => totalOf(sizes, row), cell: (row) => shown(sizes, row, bytes) },
    ],
    all: () => topics.length,
    empty: h("div", null, noneYet(facts, "topics", "Produce to a topic to create it, if auto-creation is enabled, or run:", h("code", null, "odradek topics create orders --partitions 3"))),
  });
  const draw = () => table.setRows(chosen(topics));
  const tools = [
    filter(life, "Filter by name", draw),
    choice(life, "Which topics", "kind", KINDS, draw),
    facts.write ? h("button", { type: "button", onclick: createTopic }, "Create topic") : null,
  ];
  replace(page, head({ title: "Topics", tools }), tabs(TABS, "topics"), table.element);

  async function load() {
    const found = await get("topics", null, life.signal);
    topics = found.topics.map(([name, internal, partitions, factor, under, offline]) => ({ name, internal, partitions, factor, under, offline }));
    draw();
  }

  await poll(life, 5000, load);
  const totals = async (question) => {
    const found = await get(question, null, life.signal).catch(() => null);
    return found && { topics: new Map(Object.entries(found.topics)), partial: new Set(found.partial) };
  };
  poll(life, 10000, async () => ((records = await totals("record-counts")), life.signal.aborted || table.refresh()));
  poll(life, 20000, async () => ((sizes = await totals("sizes")), life.signal.aborted || table.refresh()));
}

const totalOf = (totals, row) => totals?.topics.get(row.name) ?? null;
const shown = (totals, row, format) => atLeast(format(totalOf(totals, row)), totals?.partial.has(row.name));

function chosen(topics) {
  const { parameters } = current();
  const matches = textFilter();
  const kind = parameters.get("kind") ?? "";
  return topics.filter((topic) => matches(topic.name)
    && (kind !== "user" || !topic.internal) && (kind !== "trouble" || trouble(topic) > 0));
}

const trouble = (topic) => (topic.offline ? 2 : topic.under ? 1 : 0);

function topicState(topic) {
  if (topic.offline) return state("bad", `${count(topic.offline)} without a leader`);
  if (topic.under) return state("warn", `${count(topic.under)} lagging`);
  return state("good", topic.internal ? "internal" : "in sync");
}
