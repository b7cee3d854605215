// A configuration: what somebody has set comes first.

import { h, replace } from "../lib/dom.js";
import { Table } from "../lib/table.js";
import { textFilter } from "../lib/router.js";
import { empty, filter, note, tag } from "../lib/widgets.js";

export function configTable(life, read, alter) {
  const table = new Table({
    label: "Configuration", life, short: true, fixed: true, key: (row) => row.name,
    columns: [
      { key: "name", label: "Key", width: "minmax(0, 1.3fr)", wraps: true, cell: (row) => h("span", { class: isSet(row) ? "name" : "muted", title: row.about ?? row.name }, breakable(row.name)) },
      { key: "value", label: "Value", width: "minmax(0, 1fr)", phoneWidth: "minmax(0, 0.7fr)", wraps: true, cell: (row) => h("span", { class: "mono" }, row.sensitive ? "hidden" : (row.value ?? "")) },
      { key: "source", label: "Source", width: "minmax(0, 0.6fr)", phone: false, cell: (row) => (isSet(row) ? tag(row.source) : h("span", { class: "faint" }, row.source)) },
      ...(alter ? [{ key: "alter", label: "", width: "84px", num: true, cell: (row) => (row.read_only ? "" : h("button", { type: "button", class: "quiet", onclick: () => alter(row) }, "Change")) }] : []),
    ],
    empty: empty("No key matches the filter"),
  });
  const problem = h("div", { hidden: true });
  const draw = () => {
    const found = read();
    if (!found) return;
    problem.hidden = Array.isArray(found);
    table.element.hidden = !Array.isArray(found);
    if (!Array.isArray(found)) {
      replace(problem, note("warn", found));
      return;
    }
    const matches = textFilter();
    const rows = found.filter((row) => matches(row.name));
    rows.sort((a, b) => isSet(b) - isSet(a));
    table.setRows(rows);
  };
  const element = h("div", { class: "section" }, h("div", { class: "tools" }, filter(life, "Filter by key", draw)), problem, table.element);
  return { element, draw };
}

// A long key wraps after a dot.
const breakable = (name) => name.split(/(?<=\.)/).map((part) => [part, h("wbr")]);
const isSet = (row) => row.source !== "default";
