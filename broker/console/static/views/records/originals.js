// Exports records and sends one again. The broker reads their bytes anew: the shown text may be cut or decoded.

import { post } from "../../lib/api.js";
import { ticketFor } from "../../lib/change.js";
import { ask, field } from "../../lib/dialog.js";
import { h } from "../../lib/dom.js";
import { count, plural } from "../../lib/format.js";
import { idOf } from "../../lib/pager.js";
import { note, say } from "../../lib/widgets.js";

const isUncommitted = (row) => row.transaction === "aborted" || row.transaction === "pending";

// Downloads all of the rows or none. Returns a warning about the file, if there is one.
export async function exportRecords(source, rows, signal) {
  const lines = new Map();
  for (let left = rows; left.length; left = left.filter((row) => !lines.has(idOf(row)))) {
    const response = await post("export-records", { ...source, records: left.map(({ partition, offset }) => ({ partition, offset })) }, signal);
    for (const [partition, offset, line] of response.lines) lines.set(idOf({ partition, offset }), new Blob([line, "\n"]));
  }
  const link = h("a", { download: `${source.topic}.jsonl` });
  link.href = URL.createObjectURL(new Blob(rows.map((row) => lines.get(idOf(row))), { type: "application/jsonl" }));
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
  say(`Exported ${plural(rows.length, "record")}.`);
  const uncommitted = rows.filter(isUncommitted).length;
  return uncommitted ? `The export includes ${plural(uncommitted, "aborted or pending record")}. Select Committed only to leave such records out.` : null;
}

export function sendAgain(source, row, done) {
  const partition = field("Partition (empty: by the key's hash, or any without a key)", { name: "partition", type: "number", min: 0, value: row.partition });
  const topic = field("Topic", { name: "topic", required: true, value: source.topic, oninput: () => { partition.lastChild.value = ""; } });
  ask({
    title: `Send offset ${count(row.offset)} again`, action: "Send",
    text: "The new record has the same key, value and headers, byte for byte, and the current time.",
    fields: [topic, partition, isUncommitted(row) ? note("warn", `This record is ${row.transaction}. Every consumer will see the new one.`) : null],
    send: async (data, change) => {
      const target = data.get("topic").trim();
      const stored = await change("resend-record", {
        ...source, partition: row.partition, offset: row.offset,
        to_topic: target, to_partition: data.get("partition") === "" ? -1 : Number(data.get("partition")),
      }, ticketFor(target, data.get("partition") === ""));
      say(`Produced to partition ${stored.partition} of ${target} at offset ${count(stored.offset)}.${stored.note ? ` ${stored.note}` : ""}`);
      done();
    },
  });
}
