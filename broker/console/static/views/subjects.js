// The subjects of the schema registry.

import { get } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { count, NONE, plural } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { subjectAddress, textFilter, topicAddress } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { empty, filter, head } from "../lib/widgets.js";

export const title = "Schemas";

export async function show({ page, main, life, facts }) {
  if (!facts.schema_registry) {
    replace(page, head({ title }), empty("No schema registry is configured", "Set odradek.console.schema.registry.url on this broker."));
    return;
  }
  main.className = "fixed";
  const loading = h("p", { class: "loading" }, "Loading …");
  let all = [];
  const table = new Table({
    label: "Subjects", life, key: (row) => row.name, open: (row) => subjectAddress(row.name), all: () => all.length,
    foot: (rows) => (rows.length === all.length ? plural(rows.length, "subject") : `${count(rows.length)} of ${plural(all.length, "subject")}`),
    columns: [
      { key: "name", label: "Subject", width: "minmax(0, 3fr)", cell: ({ name }) => h("a", { class: "name", href: subjectAddress(name), title: name }, name) },
      { key: "topic", label: "Topic", width: "minmax(0, 2fr)", phone: false, wraps: true, cell: ({ topic }) => (topic ? h("a", { href: topicAddress(topic), title: topic }, topic) : NONE) },
    ],
    empty: empty("No subjects", facts.authorizer ? "The registry has none that you may describe." : "A serializer or odradek schemas register adds one."),
  });
  const draw = () => {
    const matches = textFilter();
    table.setRows(all.filter((row) => matches(row.name)));
  };
  table.element.hidden = true;
  replace(page, head({ title, tools: [filter(life, "Filter subjects", draw)] }), loading, table.element);
  await poll(life, 15000, async () => {
    try {
      all = (await get("subjects", null, life.signal)).subjects.map(([name, topic]) => ({ name, topic }));
      table.element.hidden = false;
      draw();
    } finally {
      loading.remove();
    }
  });
}
