// The cluster at a glance: numbers, and a row for each broker.

import { get, session } from "../lib/api.js";
import { withAbsent } from "../lib/brokers.js";
import { h, replace, update } from "../lib/dom.js";
import { atLeast, brokerName, bytes, count, NONE, plural } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { address } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { button, head, Notices, state, stats, tag } from "../lib/widgets.js";
import { addFault, clearFaults } from "./faults.js";

export const title = "Overview";

export async function show({ page, life, facts }) {
  const numbers = h("div");
  const sub = h("span");
  const notices = new Notices();
  let sizes = null;
  const table = new Table({
    label: "Brokers", life, short: true, key: (row) => row.id, open: (row) => address(`/brokers/${row.id}`),
    columns: [
      { key: "id", label: "Broker", width: "minmax(110px, 0.9fr)", phoneWidth: "minmax(76px, 1fr)", cell: (row) => h("a", { href: address(`/brokers/${row.id}`), class: "name" }, `Broker ${row.id}`) },
      { key: "host", label: "Address", width: "minmax(130px, 1.2fr)", phone: false, cell: (row) => (row.host ? h("span", { class: "mono muted" }, `${row.host}:${row.port}`) : NONE) },
      { key: "rack", label: "Rack", width: "80px", phone: false, cell: (row) => row.rack ?? NONE },
      { key: "state", label: "State", width: "minmax(176px, 1fr)", phoneWidth: "minmax(152px, 2fr)", value: (row) => (row.alive ? (row.lagging ? 1 : 0) : 2), cell: brokerState },
      { key: "leaders", label: "Leaders", width: "80px", phoneWidth: "52px", num: true, cell: (row) => count(row.leaders) },
      { key: "replicas", label: "Replicas", width: "80px", num: true, phone: false, cell: (row) => count(row.replicas) },
      { key: "size", label: "Size", width: "90px", phone: false, num: true, value: (row) => sizes?.brokers[row.id] ?? null, cell: (row) => atLeast(bytes(sizes?.brokers[row.id]), sizes?.partial_brokers?.includes(row.id)) },
    ],
  });
  const tools = facts.faults && facts.write ? [button("Add fault", addFault), button("Clear faults", clearFaults)] : null;
  replace(page, head({ title: "Overview", sub, tools }), notices.element, numbers, h("section", { class: "section" }, h("h2", null, "Brokers"), table.element),
    peers(facts));

  async function load() {
    const seen = await get("overview", null, life.signal);
    const faults = facts.faults ? (await session()).faults ?? [] : [];
    const brokers = withAbsent(seen.brokers, facts);
    const away = brokers.filter((broker) => !broker.alive).map((broker) => broker.id);
    notices.show([
      away.length ? ["bad", `${away.length === 1 ? "Broker" : "Brokers"} ${away.join(", ")} ${away.length === 1 ? "is" : "are"} offline. Leadership has moved to other brokers where an in-sync replica was available.`] : null,
      seen.controller < 0 ? ["bad", "The cluster has no controller at the moment."] : null,
      notices.silent(Object.fromEntries(Object.entries(sizes?.silent ?? {}).filter(([id]) => !away.includes(Number(id)))), "sizes"),
      ...notices.waits(seen.waits),
      ...(sizes?.damage ?? []).map(([isServed, text]) => [isServed ? "bad" : "warn", ...text.split("`")]),
      ...faults.map((text) => ["warn", "An injected fault is active: ", text, ". To remove it, run ", "odradek dev faults clear"]),
    ]);
    sub.textContent = `Cluster ${seen.cluster_id}`;
    update(numbers, stats([
      ["Brokers", count(brokers.length - away.length), away.length ? `${away.length} offline` : "all online", away.length ? "bad" : null],
      ["Controller", brokerName(seen.controller), seen.controller < 0 ? "none elected" : null, "text"],
      ["Topics", count(seen.topics), facts.user ? "that you may see" : "including internal"],
      ["Partitions", count(seen.partitions), plural(seen.brokers.reduce((sum, broker) => sum + broker.replicas, 0), "replica")],
      ["Under-replicated", count(seen.under_replicated), seen.under_replicated ? "not all in sync" : !seen.offline && "all in sync", seen.under_replicated ? "warn" : null, seen.under_replicated && address("/partitions", { kind: "behind" })],
      ["Without a leader", count(seen.offline), seen.offline ? "unavailable" : "all have a leader", seen.offline ? "bad" : null, seen.offline && address("/partitions", { kind: "offline" })],
    ]));
    table.setRows(brokers);
  }

  await poll(life, 4000, load);
  poll(life, 20000, async () => {
    sizes = await get("sizes", null, life.signal).catch(() => null);
    table.refresh();
  });
}

function brokerState(row) {
  const kind = !row.alive ? state("bad", "offline") : row.lagging ? state("warn", `${count(row.lagging)} lagging`) : state("good", "in sync");
  return row.controller ? h("span", { class: "tagged" }, kind, tag("controller")) : kind;
}

function peers(facts) {
  const others = Object.entries(facts.peers ?? {}).filter(([id]) => Number(id) !== facts.broker);
  if (!others.length) return null;
  return h("p", { class: "muted" }, "Each broker shows its own internals in its own console: ",
    others.map(([id, url], index) => [index ? ", " : "", h("a", { href: url }, `broker ${id}`)]), ".");
}
