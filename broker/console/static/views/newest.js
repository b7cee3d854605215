// The newest records on a topic's page. A row leads to the record browser.

import { h, replace } from "../lib/dom.js";
import { stringify } from "../lib/exact.js";
import { plural } from "../lib/format.js";
import { idOf, Pager } from "../lib/pager.js";
import { address } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { empty, Notices } from "../lib/widgets.js";
import { COLUMNS, warnings } from "./record_rows.js";

export function newestRecords(life, topic) {
  const notices = new Notices();
  const table = new Table({
    label: "Newest records", life, fixed: true, key: idOf, columns: COLUMNS, empty: empty("Reading …"),
    open: (row) => address("/records", { topic, record: idOf(row) }),
    foot: (rows) => plural(rows.length, "record"),
  });
  table.element.classList.add("tall");
  // The offsets for which the list is complete, or has been refused.
  let shownFor = null;
  let isReading = false;

  // Reads only if the partitions' offsets have changed, so an idle topic costs no fetches.
  async function load(partitions) {
    const offsets = stringify(partitions.map(({ first, end }) => [first, end]));
    if (isReading || offsets === shownFor) return;
    isReading = true;
    const pager = new Pager({ topic, start: "end" }, () => {});
    try {
      await pager.turn(null, life.signal);
      const isComplete = !Object.keys(pager.last.problems).length;
      if (isComplete) shownFor = offsets;
      notices.show(warnings(pager));
      replace(table.blank, isComplete
        ? empty("This topic has no records", "Send one with any producer, or run:", h("code", null, `echo hello | odradek produce ${topic}`))
        : empty("Nothing to show", "Not all partitions could be read."));
      table.setRows([...pager.rows].reverse());
    } catch (error) {
      if (error.status === 403) shownFor = offsets;
      replace(table.blank, empty("Nothing to show"));
      // The page's own requests notice a login that has ended.
      if (error.status !== 401) notices.failed(error);
    }
    isReading = false;
  }

  return { element: h("div", { class: "sections" }, notices.element, table.element), load };
}
