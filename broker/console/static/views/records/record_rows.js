// What every list of records shows: its columns, and the warnings above it.

import { h } from "../../lib/dom.js";
import { count, plural, time } from "../../lib/format.js";
import { unescaped } from "../../lib/json.js";
import { outcomeTag } from "./record.js";

const MAX_PROBLEMS = 3;

export const COLUMNS = [
  { key: "time", label: "Time", width: "184px", phone: false, cell: (row) => h("span", { class: "mono muted" }, time(row.time)) },
  { key: "partition", label: "Part.", width: "44px", phoneWidth: "36px", num: true },
  { key: "offset", label: "Offset", width: "84px", phoneWidth: "64px", num: true, cell: (row) => count(row.offset) },
  { key: "key", label: "Key", width: "minmax(0, 1fr)", cell: (row) => (row.unreadable ? "" : preview(row.key)) },
  { key: "value", label: "Value", width: "minmax(0, 3fr)", phoneWidth: "minmax(0, 1.6fr)", cell: valueCell },
];

export function warnings({ last, unsearched, schemaProblem, wasRecreated }) {
  return [
    wasRecreated && "The topic was deleted and created again. These are the new topic's records.",
    ...Object.entries(last.problems).slice(0, MAX_PROBLEMS).map(([partition, text]) => `Partition ${partition}: ${text}`),
    Object.keys(last.problems).length > MAX_PROBLEMS && `In all, ${plural(Object.keys(last.problems).length, "partition")} cannot be read.`,
    schemaProblem && `Some keys or values could not be decoded with the schema registry and are shown as bytes: ${schemaProblem}`,
    unsearched && `${schemaProblem ? "Not decoded or too large" : "Too large"} for this filter, and not searched: ${plural(unsearched, "record")}.`,
    last.left_out && `Not shown: the last ${plural(last.left_out, "partition")}. Select a partition to see its records.`,
  ].filter(Boolean).map((text) => ["warn", text]);
}

function valueCell(row) {
  if (row.unreadable) return h("span", { class: "warn" }, `Not read: ${row.unreadable}`);
  const mark = outcomeTag(row);
  return mark ? h("span", { class: `outcome-${row.transaction}` }, mark, preview(row.value)) : preview(row.value);
}

function preview(part) {
  if (part === null) return h("span", { class: "faint" }, "null");
  if (part.size === 0) return h("span", { class: "faint" }, "empty");
  const text = part.form === "hex" ? part.text.split("\n", 1)[0].replace(/^\w+ {2}/, "") : part.text;
  // A long value arrives cut, and so as text.
  const isJson = part.form === "json" || (part.cut && /^[{[]/.test(text));
  return h("span", { class: "mono" }, (isJson ? unescaped(text) : text).slice(0, 240).replace(/\s+/g, " "));
}
