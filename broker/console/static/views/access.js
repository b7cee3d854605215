// What the lists of ACLs and quotas share: tabs, a filter over every column, and loading.

import { get } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { count, plural } from "../lib/format.js";
import { poll } from "../lib/live.js";
import { current } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { choice, empty, filter, head, tabs } from "../lib/widgets.js";

const TABS = [["acls", "ACLs", "#/acls"], ["quotas", "Quotas", "#/quotas"]];

// `rowsOf(response)` gives rows with a `kind` and a `text` to search; `instead(response)` may replace the table.
export async function showList({ page, main, life }, { name, label, noun, columns, kinds, none, rowsOf, instead, refreshMs }) {
  main.className = "fixed";
  const message = h("div", null, h("p", { class: "loading" }, "Loading …"));
  let all = [];
  const table = new Table({
    label, life, columns, all: () => all.length, empty: none,
    foot: (rows) => (rows.length === all.length ? plural(rows.length, noun) : `${count(rows.length)} of ${plural(all.length, noun)}`),
  });
  const draw = () => table.setRows(chosen(all));
  const tools = h("div", { class: "tools" }, filter(life, `Filter ${noun}s`, draw), choice(life, "Which kind", "kind", kinds, draw));
  table.element.hidden = tools.hidden = true;
  replace(page, head({ title: "Access" }), tabs(TABS, name), tools, message, table.element);

  function explain(reason) {
    replace(message, reason);
    message.hidden = !reason;
    table.element.hidden = tools.hidden = Boolean(reason);
  }

  await poll(life, refreshMs, async () => {
    try {
      const response = await get(name, null, life.signal);
      all = rowsOf(response);
      explain(instead?.(response));
      draw();
    } catch (error) {
      if (error.status !== 403) throw error;
      explain(empty(`You are not authorized to list ${noun}s`, error.message));
    }
  });
}

function chosen(rows) {
  const { parameters } = current();
  const words = (parameters.get("q") ?? "").toLowerCase().split(/\s+/);
  const kind = parameters.get("kind");
  return rows.filter((row) => (!kind || row.kind === kind) && words.every((word) => row.text.includes(word)));
}
