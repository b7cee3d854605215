// The dialog that resets a group's offsets: it previews them, and then sets exactly those.

import { post } from "../lib/api.js";
import { ask } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { count, plural } from "../lib/format.js";
import { instant, number } from "../lib/inputs.js";
import { facts, say } from "../lib/widgets.js";

const TARGETS = {
  __proto__: null,
  to_earliest: { label: "Earliest" },
  to_latest: { label: "Latest" },
  to_offset: { label: "An offset", field: "Offset", type: "number", read: (text) => number(text, "an offset") },
  to_datetime: { label: "A time", field: "Time", type: "datetime-local", read: instant },
  shift_by: { label: "Shift by a number of records", field: "Records", type: "number", read: (text) => number(text, "a number of records") },
};
const REDELIVERY = "All records from the new start offset on are delivered again, also those that were accepted. ";
const MAX_SHOWN = 100;

export function resetOffsets(group, latest) {
  const topics = [...new Set((latest?.offsets ?? []).map(([topic]) => topic))];
  const target = h("select", { name: "target" }, Object.entries(TARGETS).map(([key, { label }]) => h("option", { value: key }, label)));
  const value = h("input", { name: "value", autocomplete: "off", step: 1 });
  const place = h("label", { hidden: true }, h("span"), value);
  target.addEventListener("change", () => {
    const { field, type } = TARGETS[target.value];
    Object.assign(value, { type: type ?? "text", value: "" });
    place.hidden = !field;
    place.firstChild.textContent = field ?? "";
  });
  ask({
    title: `Reset offsets of ${group}`, action: "Preview",
    text: `The group must have no members. ${latest?.type === "share" ? REDELIVERY : ""}You see the new offsets before you set them.`,
    fields: [
      h("label", null, "Topic (empty: all of the group's topics)",
        h("input", { name: "topic", list: "reset-topics", autocomplete: "off", placeholder: topics.join(", "), value: topics.length === 1 ? topics[0] : "" }),
        h("datalist", { id: "reset-topics" }, topics.map((each) => h("option", { value: each })))),
      h("label", null, "Reset to", target), place,
    ],
    send: async (data) => {
      const wanted = { group, topic: data.get("topic").trim(), target: target.value, value: TARGETS[target.value].read?.(value.value) };
      const { offsets } = await post("reset-offsets", wanted);
      return {
        preview: [
          facts(offsets.slice(0, MAX_SHOWN).map(([partition, from, to, topic]) => [`${topic}-${partition}`, `${count(from)} → ${count(to)}`])),
          offsets.length > MAX_SHOWN ? h("p", { class: "muted" }, `Not shown: ${plural(offsets.length - MAX_SHOWN, "more partition")}.`) : null,
        ],
        action: `Set ${plural(offsets.length, "offset")}`,
        send: async (_, change) => {
          const done = await change("reset-offsets", { ...wanted, execute: 1, previewed: byTopic(offsets) });
          say(`The offsets were reset in ${plural(done.offsets.length, "partition")}.`);
        },
      };
    },
  });
}

function byTopic(rows) {
  const column = (own, place) => Object.fromEntries(own.map((row) => [row[0], row[place]]));
  return [...Map.groupBy(rows, (row) => row[3])].map(([topic, own]) => ({ topic, before: column(own, 1), offsets: column(own, 2) }));
}
