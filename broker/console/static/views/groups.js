// All groups. How far each is behind is asked for those in sight, and for all while the list is sorted by lag.

import { get } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { atLeast, count, plural } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { current, groupAddress, textFilter } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { choice, filter, head, noneYet, Notices, state } from "../lib/widgets.js";

export const title = "Groups";
const KINDS = [["", "All states"], ["Stable", "Stable"], ["Empty", "Empty"], ["moving", "Rebalancing"]];
const AT_ONCE = 40;
const FRESH_MS = 5000;
const UNSEEN_FRESH_MS = 30_000;

export async function show({ page, main, life, facts }) {
  main.className = "fixed";
  const notices = new Notices();
  let groups = [];
  const lags = new Map();
  let asking = false;
  const table = new Table({
    label: "Groups", life, key: (row) => row.id, open: (row) => groupAddress(row.id),
    foot: (rows) => (rows.length === groups.length ? plural(rows.length, "group") : `${count(rows.length)} of ${plural(groups.length, "group")}`) + unsorted(rows),
    columns: [
      { key: "id", label: "Group", width: "minmax(0, 3fr)", cell: (row) => h("a", { class: "name", href: groupAddress(row.id), title: row.id }, row.id) },
      { key: "state", label: "State", width: "minmax(120px, 1fr)", phoneWidth: "minmax(0, 1.3fr)", cell: (row) => groupState(row.state) },
      { key: "type", label: "Type", width: "100px", phone: false },
      { key: "coordinator", label: "Coordinator", width: "104px", phone: false, num: true },
      { key: "partitions", label: "Partitions", width: "96px", phone: false, num: true, sort: false, cell: (row) => count(lags.get(row.id)?.value?.[1]) },
      { key: "lag", label: "Lag", width: "100px", phoneWidth: "72px", num: true, value: (row) => lags.get(row.id)?.value?.[0], cell: (row) => atLeast(count(lags.get(row.id)?.value?.[0]), lags.get(row.id)?.isPartial) },
    ],
    onShow: (rows) => askLags(rows),
    all: () => groups.length,
    empty: noneYet(facts, "groups", "A group appears here once a consumer with its group.id has joined or committed. Try one with:", h("code", null, "kcat -b HOST:PORT -G my-group my-topic")),
  });
  const draw = () => table.setRows(chosen(groups));
  replace(page, head({ title: "Groups", tools: [filter(life, "Filter by id", draw), choice(life, "Which states", "kind", KINDS, draw)] }), notices.element, table.element);

  const isByLag = () => /^-?lag$/.test(table.order);

  function unsorted(rows) {
    const waiting = isByLag() ? rows.filter((row) => !lags.has(row.id)).length : 0;
    return waiting ? `; the lag of ${count(waiting)} is still being read` : "";
  }

  async function askLags(seen) {
    if (asking || life.signal.aborted || document.hidden) return;
    const readAt = (row) => lags.get(row.id)?.at ?? -UNSEEN_FRESH_MS;
    const olderThan = (ms) => (row) => performance.now() - readAt(row) >= ms;
    // The oldest come first: with many groups, a round takes longer than a lag stays fresh.
    const all = isByLag() ? table.rows.filter(olderThan(UNSEEN_FRESH_MS)).sort((a, b) => readAt(a) - readAt(b)) : [];
    const rows = [...new Set([...seen.filter(olderThan(FRESH_MS)), ...all])].slice(0, AT_ONCE);
    const wanted = rows.map((row) => row.id);
    if (!wanted.length) return;
    asking = true;
    try {
      const share = rows.filter((row) => row.type === "share").map((row) => row.id);
      const found = await get("lags", { groups: wanted.join("\n"), share: share.join("\n") }, life.signal);
      for (const id of wanted) lags.set(id, { at: performance.now(), value: found.lags[id], isPartial: found.partial.includes(id) });
    } catch {
      for (const id of wanted) lags.set(id, { at: performance.now(), value: null });
    } finally {
      asking = false;
    }
    if (!life.signal.aborted) table.setRows(table.unsorted);
  }

  await poll(life, 5000, async () => {
    const found = await get("groups", null, life.signal);
    groups = found.groups.map(([id, type, groupState, coordinator]) => ({ id, type, state: groupState, coordinator }));
    notices.show([notices.silent(found.silent, "groups")]);
    draw();
  });
}

function chosen(groups) {
  const { parameters } = current();
  const matches = textFilter();
  const kind = parameters.get("kind") ?? "";
  return groups.filter((row) => matches(row.id) && (!kind || (kind === "moving" ? isMoving(row.state) : row.state === kind)));
}

const isMoving = (name) => !["Stable", "Empty", "Dead"].includes(name);

export function groupState(name) {
  if (name === "Stable") return state("good", "Stable");
  if (name === "Empty" || name === "Dead") return state("idle", name);
  return state("warn", name);
}
