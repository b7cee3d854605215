// All partitions of all topics.

import { get } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { count, plural } from "../../lib/format.js";
import { poll } from "../../lib/live.js";
import { current, textFilter, topicAddress } from "../../lib/router.js";
import { Table } from "../../lib/table.js";
import { choice, filter, head, leader, noneYet, replicas, state, tabs } from "../../lib/widgets.js";
import { TABS } from "./topics.js";

export const title = "Partitions";
const KINDS = [["", "All partitions"], ["behind", "Under-replicated"], ["offline", "Without a leader"], ["moved", "Not led by the preferred replica"]];

export async function show({ page, main, life, facts }) {
  main.className = "fixed";
  let partitions = [];
  const table = new Table({
    label: "Partitions", life, key: (row) => `${row.topic}-${row.partition}`, open: (row) => topicAddress(row.topic, { tab: "partitions" }),
    foot: (rows) => (rows.length === partitions.length ? plural(rows.length, "partition") : `${count(rows.length)} of ${plural(partitions.length, "partition")}`),
    columns: [
      { key: "topic", label: "Topic", width: "minmax(0, 3fr)", cell: (row) => h("a", { class: "name", href: topicAddress(row.topic, { tab: "partitions" }), title: row.topic }, row.topic) },
      { key: "partition", label: "Partition", width: "84px", phoneWidth: "56px", num: true },
      { key: "state", label: "State", width: "minmax(110px, 1fr)", phone: false, value: trouble, cell: partitionState },
      { key: "leader", label: "Leader", width: "80px", phone: false, num: true, cell: (row) => leader(row.leader) },
      { key: "epoch", label: "Epoch", width: "80px", phone: false, num: true, cell: (row) => count(row.epoch) },
      { key: "replicas", label: "Replicas", width: "minmax(110px, 1fr)", phoneWidth: "100px", sort: false, cell: replicas },
    ],
    all: () => partitions.length,
    empty: noneYet(facts, "partitions", "They appear here when a topic is created."),
  });
  const draw = () => table.setRows(chosen(partitions));
  replace(page, head({ title: "Topics", tools: [filter(life, "Filter by topic", draw), choice(life, "Which partitions", "kind", KINDS, draw)] }),
    tabs(TABS, "partitions"), table.element);
  await poll(life, 8000, async () => {
    const found = await get("partitions", null, life.signal);
    partitions = found.partitions.map(([name, partition, leads, epoch, replicas, isr]) => ({ topic: found.names[name], partition, leader: leads, epoch, replicas, isr }));
    draw();
  });
}

// The overview and `odradek cluster health` count in the same way: a partition whose only replica is offline has no
// leader, but is not under-replicated.
export const TROUBLES = {
  __proto__: null,
  offline: (row) => row.leader < 0,
  behind: (row) => row.isr.length < row.replicas.length,
  moved: (row) => row.leader >= 0 && row.leader !== row.replicas[0],
};
const trouble = (row) => (TROUBLES.offline(row) ? 3 : TROUBLES.behind(row) ? 2 : Number(TROUBLES.moved(row)));

function chosen(partitions) {
  const { parameters } = current();
  const matches = textFilter();
  const wanted = TROUBLES[parameters.get("kind")];
  return partitions.filter((row) => matches(row.topic) && (!wanted || wanted(row)));
}

export function partitionState(row) {
  const kind = trouble(row);
  if (kind === 3) return state("bad", "no leader");
  if (kind === 2) return state("warn", `${row.isr.length} of ${row.replicas.length} in sync`);
  return state("good", "in sync");
}
