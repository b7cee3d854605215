// The records and bytes per second that are written to a topic, measured while its page is open.

import { h, replace } from "../../lib/dom.js";
import { bytes, count, NONE, plural, rate } from "../../lib/format.js";
import { bytesAdded, rateOf, reading, recordsAdded, WINDOW_MS } from "../../lib/rates.js";
import { spark } from "../../lib/widgets.js";

const HISTORY = 30;
// Outlives the view, so that the figures stay when the user changes between the topic's tabs.
let kept = null;

export function throughput() {
  const element = h("dl", { class: "stats throughput", "aria-label": "Throughput", hidden: true });

  function add(topic, at) {
    const id = `${topic.name} ${topic.id}`;
    if (kept?.id !== id) kept = { id, readings: [], records: [], bytes: [] };
    const previous = kept.readings.at(-1);
    // A reload right after a change would give a rate over a few milliseconds.
    if (!previous || at - previous.at >= 1000) {
      kept.readings = [...kept.readings.filter((each) => each === previous || at - each.at <= WINDOW_MS), reading(topic, at)];
      for (const [name, added] of [["records", recordsAdded], ["bytes", bytesAdded]]) {
        const { value } = rateOf(kept.readings, added);
        if (value !== null) kept[name] = [...kept[name], value].slice(-HISTORY);
      }
    }
    const isDenied = Object.values(topic.silent).includes("CLUSTER_AUTHORIZATION_FAILED");
    replace(element,
      figure("Records in", rateOf(kept.readings, recordsAdded), kept.records, (value) => `${rate(value)}/s`),
      figure("Bytes in", rateOf(kept.readings, bytesAdded), kept.bytes, (value) => `${bytes(value)}/s`, isDenied ? "needs Describe on the cluster" : null));
    element.hidden = false;
  }

  return { element, add };
}

function figure(label, found, history, format, reason) {
  const isPartial = found.value !== null && found.covered < found.total;
  return h("div", { class: "stat" }, h("dt", null, label), h("dd", null, found.value === null ? NONE : format(found.value)),
    spark(history, Math.max(2, history.length)), h("small", { class: isPartial ? "warn" : null }, reason ?? coverage(found)));
}

function coverage({ value, covered, total, ms }) {
  if (value === null) return ms ? "no partition could be measured" : "measuring …";
  const which = covered < total ? `only ${count(covered)} of ${plural(total, "partition")}` : "whole topic";
  return `${which}, last ${Math.round(ms / 1000)} s`;
}
