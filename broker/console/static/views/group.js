// One group: who is in it, and how far each partition is read.

import { get } from "../lib/api.js";
import { h, replace, update } from "../lib/dom.js";
import { largest, total } from "../lib/exact.js";
import { atLeast, brokerName, count, NONE, plural } from "../lib/format.js";
import { pollOne } from "../lib/live.js";
import { topicAddress } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { absent, aclLink, button, empty, head, Notices, stats, twoLines } from "../lib/widgets.js";
import { deleteGroup } from "./topics/actions.js";
import { AGE_COLUMN, deletedNotice, lagAndAge, withAges } from "./ages.js";
import { groupState } from "./groups.js";
import { resetOffsets } from "./reset.js";

export const title = "Group";
const TYPES = { __proto__: null, classic: "classic protocol", consumer: "consumer protocol", share: "share group" };

// What differs between the pages of consumer groups and of share groups.
const CONSUMER = {
  offset: "Committed",
  lag: "records still to read",
  noMembers: "Its offsets are kept; a consumer with this group.id resumes from them.",
  noOffsets: ["This group has committed no offsets", "They appear here as soon as one of its members commits."],
  memberColumns: [],
  readers: { key: "owner", label: "Member", width: "minmax(0, 2fr)", merged: true, cell: (row) => (row.owner ? memberCell(row.owner) : h("span", { class: "faint" }, "unassigned")) },
  rows(group) {
    const names = new Map(group.members.map((each) => [each.id, memberName(each)]));
    return group.offsets.map(([topic, partition, offset, end, owner, lag]) => ({ topic, partition, offset, end, owner: names.get(owner) ?? owner, lag }));
  },
};
const SHARE = {
  offset: "Start offset",
  lag: "records not yet finished",
  noMembers: "Its delivery state is kept; a share consumer with this group.id gets the unfinished records.",
  noOffsets: ["This group has no start offsets", "They appear here when a member subscribes to a topic."],
  memberColumns: [{ key: "assignment", label: "Assignment", width: "minmax(0, 1.6fr)", cell: assignment }],
  readers: { key: "members", label: "Members", width: "90px", phone: false, num: true, cell: (row) => count(row.members) },
  rows: (group) => group.offsets.map(([topic, partition, offset, end, members, lag, error]) => ({ topic, partition, offset, end, members, lag, error })),
};

// Members often share a client id, such as rdkafka. Only their own ids differ.
const memberName = ({ id, instance }) => (instance ? `${instance} (static)` : id);
const memberCell = (name, title = name) => h("span", { class: "member", title }, name);
const topicLink = (row) => h("a", { class: "name", href: topicAddress(row.topic), title: row.topic }, row.topic);

function assignment(member) {
  const topics = new Map();
  for (const [topic, partition] of member.assignment) topics.set(topic, [...(topics.get(topic) ?? []), partition]);
  const parts = [...topics].map(([topic, partitions]) => `${topic} (${partitions.join(", ")})`);
  if (member.assignment.length < member.partitions) parts.push("…");
  const text = parts.join(", ");
  return h("span", { title: text }, text || NONE);
}

function memberTable(life, kind) {
  return new Table({
    label: "Members", life, short: true, fixed: true, key: (row) => row.id,
    columns: [
      { key: "client", label: "Client", width: "minmax(0, 1fr)", phone: false, cell: (row) => h("span", { class: "name", title: row.client }, row.client) },
      { key: "id", label: "Member", width: "minmax(0, 2fr)", cell: (row) => memberCell(memberName(row), row.id) },
      { key: "host", label: "Host", width: "minmax(0, 0.8fr)", phoneWidth: "minmax(0, 1fr)", wraps: true, cell: (row) => h("span", { class: "mono muted" }, row.host) },
      ...kind.memberColumns,
      { key: "partitions", label: "Partitions", width: "84px", phoneWidth: "68px", num: true, cell: (row) => count(row.partitions) },
    ],
    empty: empty("This group has no members", kind.noMembers),
  });
}

function offsetTable(life, kind) {
  const table = new Table({
    label: "Offsets", life, short: false, key: (row) => `${row.topic}-${row.partition}`, order: "-lag",
    foot: (rows) => plural(rows.length, "partition"),
    columns: [
      { key: "topic", label: "Topic", width: "minmax(0, 2fr)", cell: topicLink, phoneCell: (row) => twoLines(topicLink(row), row.owner) },
      { key: "partition", label: "Partition", width: "80px", phoneWidth: "58px", num: true },
      { key: "offset", label: kind.offset, width: "minmax(84px, 0.7fr)", phone: false, num: true, cell: (row) => count(row.offset) },
      { key: "end", label: "End", width: "minmax(84px, 0.7fr)", phone: false, num: true, cell: (row) => count(row.end) },
      { key: "lag", label: "Lag", width: "minmax(70px, 0.6fr)", phoneWidth: "92px", num: true, cell: (row) => count(row.lag), phoneCell: lagAndAge },
      AGE_COLUMN,
      kind.readers,
    ],
    empty: empty(...kind.noOffsets),
  });
  table.element.classList.add("tall");
  return table;
}

export async function show({ page, life, args, facts }) {
  const { id } = args;
  const notices = new Notices();
  const numbers = h("div");
  let latest = null;
  let tables = null;
  const sections = h("div", { class: "sections" });
  const tools = facts.write ? [button("Reset offsets", () => resetOffsets(id, latest)), button("Delete group", () => deleteGroup(id), "danger")] : null;
  const top = { crumb: ["Groups", "#/groups"], title: id };
  const sub = h("span");
  replace(page, head({ ...top, sub, tools: [aclLink(facts, "Group", id), tools] }), notices.element, numbers, sections);

  async function load() {
    latest = await get("group", { id }, life.signal);
    const kind = latest.type === "share" ? SHARE : CONSUMER;
    if (tables?.kind !== kind) {
      tables = { kind, members: memberTable(life, kind), offsets: offsetTable(life, kind) };
      replace(sections,
        h("section", { class: "section" }, h("h2", null, "Members"), tables.members.element),
        h("section", { class: "section" }, h("h2", null, "Offsets"), tables.offsets.element));
    }
    const rows = withAges(kind.rows(latest), latest.ages);
    const failed = rows.filter((row) => row.error);
    const known = rows.filter((row) => row.lag !== null);
    const uncommitted = known.filter((row) => row.offset === null && row.lag > 0).length;
    const isPartial = Boolean(latest.left_out) || known.length < rows.length || failed.length > 0;
    const worst = largest([0, ...known.map((row) => row.lag)]);
    const strategy = latest.strategy === "-" ? null : latest.strategy || null;
    replace(sub, groupState(latest.state));
    notices.show([
      ...notices.blockers(latest.transactions),
      deletedNotice(rows),
      latest.left_out ? ["warn", `Not shown: ${plural(latest.left_out, "more partition")}.`] : null,
      uncommitted ? ["warn", `Without a commit: ${plural(uncommitted, "partition")}. All their records count as lag.`] : null,
      failed.length ? ["warn", `The lag leaves out ${plural(failed.length, "partition")}: ${failed[0].error}`] : null,
    ]);
    update(numbers, stats([
      ["Lag", known.length ? atLeast(count(total(known.map((row) => row.lag))), isPartial) : NONE, kind.lag],
      ["Largest lag", known.length ? atLeast(count(worst), isPartial) : NONE, "one partition"],
      ["Members", count(latest.members.length), TYPES[latest.type]],
      ["Coordinator", brokerName(latest.coordinator), null, "text"],
      ["Assignor", strategy ?? NONE, strategy ? null : "no members", "text"],
    ]));
    tables.members.setRows(latest.members);
    tables.offsets.setRows(rows);
  }

  await pollOne({ page, life }, 3000, load, absent(top));
}
