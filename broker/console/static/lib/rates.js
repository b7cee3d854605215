// A topic's write rates, from successive readings of its partitions' end offsets and log sizes.
// Those come from each partition's leader, so the sums cover the whole topic, whichever broker serves the page.

import { minus } from "./exact.js";

export const WINDOW_MS = 20_000;

export function reading(topic, at) {
  const partitions = topic.partitions.map((row) => [row.partition, {
    leader: row.leader, first: row.first, end: row.end, size: row.copies.find(([broker]) => broker === row.leader)?.[2] ?? null,
  }]);
  return { at, partitions: new Map(partitions) };
}

const growth = (before, after) => (before === null || after === null || after < before ? null : Number(minus(after, before)));

export const recordsAdded = (before, after) => growth(before.end, after.end);

// Sizes are comparable only for the same replica, and only if retention has deleted nothing in between.
export const bytesAdded = (before, after) => (before.leader === after.leader && before.first === after.first ? growth(before.size, after.size) : null);

// Per second over the last WINDOW_MS, or over the last two readings if those are further apart.
// `covered` counts the partitions that could be measured; `value` is null if there is none.
export function rateOf(readings, added) {
  const last = readings.at(-1);
  const recent = readings.filter((each, index) => last.at - each.at <= WINDOW_MS || index === readings.length - 2);
  let value = 0;
  let covered = 0;
  for (const partition of last.partitions.keys()) {
    let sum = 0;
    let ms = 0;
    for (let index = 1; index < recent.length; index += 1) {
      const [before, after] = [recent[index - 1], recent[index]].map((each) => each.partitions.get(partition));
      const amount = before && after ? added(before, after) : null;
      if (amount === null) continue;
      sum += amount;
      ms += recent[index].at - recent[index - 1].at;
    }
    if (ms > 0) {
      value += (sum * 1000) / ms;
      covered += 1;
    }
  }
  return { value: covered ? value : null, covered, total: last.partitions.size, ms: last.at - recent[0].at };
}
