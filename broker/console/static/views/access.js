// What the lists of ACLs and quotas share: tabs, a filter over every column, and loading.

import { get } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { count, plural } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { current, textFilter } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { choice, empty, filter, head, Notices, tabs } from "../lib/widgets.js";

const TABS = [["acls", "ACLs", "#/acls"], ["quotas", "Quotas", "#/quotas"]];
const REFRESH_MS = 3000;
const MAX_REFRESH_MS = 60_000;

// `rowsOf(response)` gives rows with a `kind` and a `text` to search; `instead(response)` may replace the table.
// `more` is a further filter: its `field(changed)`, a `test()` for rows, and a `hint(rows)` about all rows.
export async function showList({ page, main, life }, { name, label, noun, columns, kinds, none, rowsOf, instead, more }) {
  main.className = "fixed";
  const message = h("div", null, h("p", { class: "loading" }, "Loading …"));
  let all = [];
  const table = new Table({
    label, life, columns, all: () => all.length, empty: none,
    foot: (rows) => (rows.length === all.length ? plural(rows.length, noun) : `${count(rows.length)} of ${plural(all.length, noun)}`),
  });
  const hints = new Notices();
  const draw = () => {
    hints.show([more?.hint(all)]);
    table.setRows(chosen(more ? all.filter(more.test()) : all));
  };
  const tools = h("div", { class: "tools" }, filter(life, `Filter ${noun}s`, draw), more?.field(draw), choice(life, "Which kind", "kind", kinds, draw));
  table.element.hidden = tools.hidden = true;
  replace(page, head({ title: "Access" }), tabs(TABS, name), tools, message, hints.element, table.element);

  function explain(reason) {
    replace(message, reason);
    message.hidden = !reason;
    table.element.hidden = tools.hidden = Boolean(reason);
  }

  // The brokers log each denial.
  let isDenied = false;
  await poll(life, REFRESH_MS, async () => {
    if (isDenied) return;
    try {
      const response = await get(name, null, life.signal);
      all = rowsOf(response);
      explain(instead?.(response));
      draw();
    } catch (error) {
      if (error.status !== 403) throw error;
      isDenied = true;
      explain(empty(`You are not authorized to list ${noun}s`, error.message));
    }
  }, { maxMs: MAX_REFRESH_MS });
}

function chosen(rows) {
  const { parameters } = current();
  const matches = textFilter();
  const kind = parameters.get("kind");
  return rows.filter((row) => (!kind || row.kind === kind) && matches(row.text));
}
