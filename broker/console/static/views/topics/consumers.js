// The groups that consume one topic, with their lag in it.

import { get } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { atLeast, count, plural } from "../../lib/format.js";
import { groupAddress } from "../../lib/router.js";
import { Table } from "../../lib/table.js";
import { empty, Notices, tag } from "../../lib/widgets.js";
import { groupState } from "../groups.js";

function groupName(row) {
  const link = h("a", { class: "name", href: groupAddress(row.id), title: row.id }, row.id);
  return row.share ? h("span", { class: "tagged" }, tag("share"), link) : link;
}

export function consumerTable(life, topic, { user }) {
  const notices = new Notices();
  let partitions = 0;
  const table = new Table({
    label: "Consumers", life, key: (row) => row.id, open: (row) => groupAddress(row.id), order: "-lag",
    foot: (rows) => (rows.length ? plural(rows.length, "group") : ""),
    columns: [
      { key: "id", label: "Group", width: "minmax(0, 3fr)", phoneWidth: "minmax(0, 1.6fr)", cell: groupName },
      { key: "state", label: "State", width: "minmax(120px, 1fr)", phoneWidth: "minmax(0, 1fr)", cell: (row) => groupState(row.state) },
      { key: "members", label: "Members", width: "90px", phone: false, num: true, cell: (row) => count(row.members) },
      { key: "partitions", label: "Committed partitions", width: "160px", phone: false, num: true, cell: (row) => `${count(row.partitions)} of ${count(partitions)}` },
      { key: "lag", label: "Lag", width: "110px", phoneWidth: "72px", num: true, cell: (row) => atLeast(count(row.lag), row.partial) },
    ],
    empty: empty(`No group ${user ? "that you may see " : ""}consumes this topic`, "A group that you may describe appears here when it commits an offset or has a member assigned to the topic."),
  });
  table.element.classList.add("tall");
  table.element.hidden = true;

  async function load() {
    const found = await get("consumers", { topic }, life.signal);
    partitions = found.partitions;
    notices.show([
      notices.silent(found.silent, "groups"),
      found.without_end ? ["warn", `The lag leaves out ${plural(found.without_end, "partition")} whose leader did not respond.`] : null,
      found.left_out ? ["warn", `The cluster has too many groups to check them all: ${count(found.left_out)} are left out.`] : null,
    ]);
    table.element.hidden = false;
    table.setRows(found.consumers);
  }

  return { element: h("div", { class: "section" }, notices.element, table.element), load };
}
