// A group's lag as a time: the age of each partition's oldest unread record.

import { h } from "../lib/dom.js";
import { count, duration, NONE, plural } from "../lib/format.js";
import { state, twoLines } from "../lib/widgets.js";

const WORDS = {
  __proto__: null,
  "markers-only": ["only markers", "No committed record is left to read. The lag counts only transaction markers and aborted records."],
  unknown: ["unknown", "The record has no timestamp, needs Read on its topic, or has not been read yet."],
};
const BOUND = "The group has advanced since this age was read. The page reads slowly, to spare your quota.";

// The rows of a group's offsets, each with its `age` in milliseconds or an `ageNote`, and its `deleted` offsets.
export const withAges = (rows, ages) => rows.map((row, index) => {
  const [age, isBound, deleted] = ages?.[index] ?? [null, false, null];
  return { ...row, deleted, ...(typeof age === "string" ? { age: null, ageNote: age } : { age, isBound }) };
});

function ageCell({ age, ageNote, isBound, deleted }) {
  const [text, title] = WORDS[ageNote] ?? (isBound ? [`≤ ${duration(Number(age))}`, BOUND] : [age === null ? NONE : duration(Number(age)), null]);
  if (!deleted) return h("span", { class: ageNote ? "faint" : null, title }, text);
  return h("span", { title: `${count(deleted)} unread offsets were deleted. ${title ?? ""}`.trim() }, state("bad", text));
}

export const AGE_COLUMN = { key: "age", label: "Oldest unread", width: "124px", merged: true, cell: ageCell };
export const lagAndAge = (row) => twoLines(count(row.lag), row.age === null && !row.ageNote && !row.deleted ? null : ageCell(row));

export function deletedNotice(rows) {
  const marked = rows.filter((row) => row.deleted).length;
  return marked ? ["bad", `Records were deleted before this group had read them, in ${plural(marked, "partition")} marked ■.`] : null;
}
