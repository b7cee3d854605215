// One transactional id.

import { get } from "../lib/api.js";
import { h, replace, update } from "../lib/dom.js";
import { brokerName, count, duration, time } from "../lib/format.js";
import { pollOne } from "../lib/live.js";
import { topicAddress } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { absent, aclLink, empty, head, stats } from "../lib/widgets.js";
import { transactionState } from "./transactions.js";

export const title = "Transaction";

export async function show({ page, life, args, facts }) {
  const { id } = args;
  const numbers = h("div");
  const sub = h("span");
  const table = new Table({
    label: "Partitions in the transaction", life, short: true, fixed: true, key: (row) => row.join("-"),
    columns: [
      { key: 0, label: "Topic", width: "minmax(0, 3fr)", cell: ([topic]) => h("a", { class: "name", href: topicAddress(topic) }, topic) },
      { key: 1, label: "Partition", width: "90px", num: true, cell: ([, partition]) => partition },
    ],
    empty: empty("No transaction is open", "The partitions that an open transaction has written to are listed here."),
  });
  const top = { crumb: ["Transactions", "#/transactions"], title: id };
  replace(page, head({ ...top, sub, tools: aclLink(facts, "TransactionalId", id) }), numbers,
    h("section", { class: "section" }, h("h2", null, "Partitions in the transaction"), table.element));
  await pollOne({ page, life }, 3000, async () => {
    const found = await get("transaction", { id }, life.signal);
    replace(sub, transactionState(found.state));
    const isOpen = found.started_ms !== null;
    update(numbers, stats([
      ["Producer", found.producer_id, `epoch ${found.producer_epoch}`],
      ["Open for", duration(found.open_ms), isOpen ? `since ${time(found.started_ms)}` : null],
      ["Timeout", duration(found.timeout_ms), null],
      ["Partitions", count(found.partitions.length), null],
      ["Coordinator", brokerName(found.coordinator), null, "text"],
    ]));
    table.setRows(found.partitions);
  }, absent(top));
}
