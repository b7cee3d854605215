// The newest records on a topic's page. A row leads to the record browser.

import { h, replace } from "../../lib/dom.js";
import { stringify } from "../../lib/exact.js";
import { plural } from "../../lib/format.js";
import { idOf, Pager } from "../../lib/pager.js";
import { address } from "../../lib/router.js";
import { Table } from "../../lib/table.js";
import { empty, Notices } from "../../lib/widgets.js";
import { COLUMNS, warnings } from "./record_rows.js";

export function newestRecords(life, topic) {
  const notices = new Notices();
  const table = new Table({
    label: "Newest records", life, fixed: true, key: idOf, columns: COLUMNS, empty: empty("Reading …"),
    open: (row) => address("/records", { topic, record: idOf(row) }),
    foot: (rows) => plural(rows.length, "record"),
  });
  table.element.classList.add("tall");
  // The offsets for which the list is complete.
  let shownFor = null;
  let isReading = false;
  // A refused read is not repeated, because the brokers log each denial.
  let isRefused = false;

  // Reads only if the partitions' offsets have changed, so an idle topic costs no fetches.
  async function load(partitions) {
    const offsets = stringify(partitions.map(({ first, end }) => [first, end]));
    if (isReading || isRefused || offsets === shownFor) return;
    isReading = true;
    const pager = new Pager({ topic, start: "end" }, () => {});
    try {
      await pager.turn(null, life.signal);
      const problems = Object.values(pager.last.problems);
      if (!problems.length) shownFor = offsets;
      isRefused = problems.some((text) => text.includes("TOPIC_AUTHORIZATION_FAILED"));
      notices.show(isRefused ? [] : warnings(pager));
      replace(table.blank, problems.length
        ? empty("Nothing to show", isRefused ? "You are not authorized to read this topic." : "Not all partitions could be read.")
        : empty("This topic has no records", "Send one with any producer, or run:", h("code", null, `echo hello | odradek produce ${topic}`)));
      table.setRows([...pager.rows].reverse());
    } catch (error) {
      isRefused = error.status === 403;
      replace(table.blank, empty("Nothing to show"));
      notices.show([error.name !== "AbortError" && ["bad", error.message]]);
    }
    isReading = false;
  }

  return { element: h("div", { class: "sections" }, notices.element, table.element), load };
}
