// One topic: its newest records, partitions, consumers and configuration.

import { get } from "../../lib/api.js";
import { h, replace, update } from "../../lib/dom.js";
import { largest, minus, total } from "../../lib/exact.js";
import { atLeast, bytes, count, duration, NONE, plural } from "../../lib/format.js";
import { poll, pollOne } from "../../lib/live.js";
import { address, current, topicAddress } from "../../lib/router.js";
import { Table } from "../../lib/table.js";
import { absent, aclLink, button, empty, head, leader, Notices, replicas, stats, tabs } from "../../lib/widgets.js";
import { addPartitions, alterConfig, deleteRecords, deleteTopic, emptyTopic } from "./actions.js";
import { configTable } from "../configs.js";
import { consumerTable } from "./consumers.js";
import { newestRecords } from "../records/newest.js";
import { partitionState, TROUBLES } from "./partitions.js";
import { produceRecord } from "../records/produce.js";
import { throughput } from "./throughput.js";

export const title = "Topic";
const TABS = [["records", "Newest records"], ["partitions", "Partitions"], ["consumers", "Consumers"], ["configs", "Configuration"]];
const TIER_COLUMNS = [
  { key: "remote_size", label: "Remote size", width: "100px", phone: false, num: true, cell: (row) => bytes(row.remote_size) },
  { key: "upload_lag", label: "Upload lag", width: "96px", phone: false, num: true, cell: (row) => bytes(row.upload_lag) },
  { key: "upload_lag_ms", label: "Upload age", width: "96px", phone: false, num: true, cell: (row) => (row.upload_lag_ms ? duration(row.upload_lag_ms) : NONE) },
];

export async function show({ page, life, args, facts }) {
  const { name } = args;
  const tab = current().parameters.get("tab") ?? "records";
  const notices = new Notices();
  const numbers = h("div");
  let latest = null;
  const table = new Table({
    label: "Partitions", life, short: true, fixed: false, key: (row) => row.partition,
    open: (row) => address("/records", { topic: name, partition: row.partition, start: "end" }),
    columns: [
      { key: "partition", label: "Partition", width: "76px", phoneWidth: "64px", num: true },
      { key: "state", label: "State", width: "minmax(110px, 1fr)", phone: false, cell: partitionState, sort: false },
      { key: "leader", label: "Leader", width: "70px", phone: false, num: true, cell: (row) => leader(row.leader) },
      { key: "replicas", label: "Replicas", width: "minmax(96px, 1fr)", phoneWidth: "minmax(76px, 1fr)", sort: false, cell: replicas },
      { key: "first", label: "First", width: "minmax(80px, 0.8fr)", phone: false, num: true, cell: (row) => count(row.first) },
      { key: "end", label: "End", width: "minmax(80px, 0.8fr)", num: true, cell: (row) => count(row.end) },
      { key: "size", label: "Size", width: "90px", phone: false, num: true, value: sizeOf, cell: (row) => bytes(sizeOf(row)) },
      { key: "lag", label: "Replica lag", width: "100px", num: true, phone: false, value: lagOf, cell: (row) => count(lagOf(row)) },
    ],
    empty: empty("This topic has no partitions"),
  });
  const { columns } = table.options;
  const tieredColumns = columns.flatMap((column) => (column.key === "size" ? [{ ...column, label: "Local size" }, ...TIER_COLUMNS] : column));
  const configs = configTable(life, () => latest?.configs, facts.write ? (row) => alterConfig(name, row) : null);
  const consumers = tab === "consumers" ? consumerTable(life, name, facts) : null;
  const newest = tab === "records" ? newestRecords(life, name) : null;
  const rates = throughput();
  // The dialogs need what the first response says of the topic.
  const action = (label, open, kind) => Object.assign(button(label, () => open(name, latest), kind), { disabled: true });
  const additions = [
    action("Produce record", () => produceRecord({ topic: name, maxBytes: facts.max_record_bytes, schemas: facts.schema_registry })),
    action("Add partitions", addPartitions),
  ];
  const actions = [...additions, action("Delete records", deleteRecords), action("Empty topic", emptyTopic), action("Delete topic", deleteTopic, "danger")];
  const tools = [h("a", { class: "button", href: address("/records", { topic: name, start: "end" }) }, "Records"), aclLink(facts, "Topic", name), facts.write && actions];
  const top = { crumb: ["Topics", "#/topics"], title: name };
  const sub = h("span", { class: "mono faint" });
  replace(page, head({ ...top, sub, tools }), notices.element, numbers, rates.element,
    tabs(TABS.map(([key, label]) => [key, label, topicAddress(name, { tab: key === "records" ? "" : key })]), tab),
    tab === "configs" ? configs.element : (newest ?? consumers ?? table).element);
  async function load() {
    const askedAt = performance.now();
    latest = await get("topic", { name }, life.signal);
    const { partitions } = latest;
    const known = partitions.filter((each) => each.first !== null && each.end !== null);
    const sum = (of) => atLeast(bytes(total(partitions.map((row) => of(row) ?? 0))), partitions.some((row) => (of(row) ?? null) === null));
    const isSized = partitions.some((row) => row.copies.length);
    const isTiered = partitions.some((row) => "upload_lag" in row);
    const sized = partitions.filter((row) => (row.remote_size ?? null) !== null);
    const behind = partitions.filter(TROUBLES.behind).length;
    const offline = partitions.filter(TROUBLES.offline).length;
    const troubles = [behind && `${count(behind)} under-replicated`, offline && `${count(offline)} without a leader`].filter(Boolean);
    sub.textContent = latest.internal ? "internal topic" : "";
    notices.show([...notices.waits(latest.waits), ...notices.blockers(latest.transactions), notices.silent(latest.silent, "sizes and lags")]);
    update(numbers, stats([
      ["Partitions", count(partitions.length), plural(Math.max(0, ...partitions.map((row) => row.replicas.length)), "replica") + " each"],
      ["Offsets held", known.length ? atLeast(count(total(known.map((row) => minus(row.end, row.first)))), known.length < partitions.length) : NONE, known.length < partitions.length ? `of ${plural(known.length, "partition")}` : "from first to end"],
      [isTiered ? "Local size" : "Size", isSized ? sum(sizeOf) : NONE, isSized ? "of one replica" : "needs Describe on the cluster"],
      isTiered && ["Remote size", sized.length ? sum((row) => row.remote_size) : NONE, sized.length < partitions.length ? `of ${plural(sized.length, "partition")}` : "in the store"],
      isTiered && ["Upload lag", sum((row) => row.upload_lag), "in closed segments"],
      ["In sync", count(partitions.filter((row) => !TROUBLES.behind(row) && !TROUBLES.offline(row)).length), troubles.join(", ") || "all partitions", offline ? "bad" : behind ? "warn" : null],
    ]));
    for (const each of actions) each.disabled = false;
    for (const each of additions) each.hidden = latest.internal;
    rates.add(latest, askedAt);
    const wanted = isTiered ? tieredColumns : columns;
    if (table.options.columns !== wanted) {
      table.options.columns = wanted;
      table.columnsChanged();
    }
    table.setRows(partitions);
    configs.draw();
    // A slow read must not hold up the page's figures.
    newest?.load(partitions);
  }

  await pollOne({ page, life }, 4000, load, absent(top));
  // The topic's own poll says if it does not exist.
  if (consumers) await poll(life, 10000, () => consumers.load().catch((error) => error.status === 404 || Promise.reject(error)));
}

const copyOf = (row, id) => row.copies.find(([broker]) => broker === id);

function sizeOf(row) {
  return (copyOf(row, row.leader) ?? row.copies[0])?.[2] ?? null;
}

// Records that the follower that is furthest behind has still to copy, as its broker says.
function lagOf(row) {
  const lags = row.copies.filter(([broker]) => broker !== row.leader).map(([, , , lag]) => lag);
  return lags.length ? largest(lags) : null;
}
