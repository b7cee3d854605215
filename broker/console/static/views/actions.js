// What may be changed, each in a dialog. What cannot be taken back wants the name written out.

import { post } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { integer, stringify } from "../lib/exact.js";
import { count, NONE } from "../lib/format.js";
import { topicAddress } from "../lib/router.js";
import { ask, field, note, say } from "../lib/widgets.js";

export function createTopic(done) {
  ask({
    title: "Create a topic", action: "Create",
    fields: [
      field("Name", { name: "name", required: true, maxlength: 249, pattern: "[a-zA-Z0-9._\\-]+", title: "Letters, digits, '.', '_' and '-'", autofocus: true }),
      field("Partitions (empty: the brokers' default)", { name: "partitions", type: "number", min: 1, max: 10000 }),
      field("Replicas (empty: the brokers' default)", { name: "replicas", type: "number", min: 1 }),
      h("label", null, "Configuration, one key=value per line", h("textarea", { name: "configs", rows: 3, spellcheck: "false", placeholder: "retention.ms=604800000" })),
    ],
    send: async (data) => {
      const name = data.get("name");
      const wanted = { name, configs: pairs(data.get("configs")) };
      for (const each of ["partitions", "replicas"]) if (data.get(each)) wanted[each] = Number(data.get(each));
      await post("create-topic", wanted);
      say(`Created topic ${name}.`);
      await done();
      location.hash = topicAddress(name);
    },
  });
}

function pairs(text) {
  const found = {};
  for (const line of text.split("\n").map((each) => each.trim()).filter(Boolean)) {
    const [key, ...value] = line.split("=");
    if (!value.length) throw new Error(`${line} is not key=value.`);
    found[key.trim()] = value.join("=").trim();
  }
  return found;
}

export function deleteTopic(name) {
  ask({
    title: `Delete ${name}?`, action: "Delete topic", danger: true,
    text: "The topic, its records and its configuration will be permanently deleted.",
    fields: [field("Type the topic name to confirm", { name: "confirm", required: true, autofocus: true })],
    send: async (data) => {
      await post("delete-topic", { name, confirm: data.get("confirm") });
      say(`Deleted topic ${name}.`);
      location.hash = "#/topics";
    },
  });
}

export function alterConfig(topic, row, done) {
  const reset = h("input", { type: "checkbox", name: "reset" });
  ask({
    title: row.name, action: "Change", text: row.about,
    fields: [
      field("Value", { name: "value", value: row.value ?? "", autofocus: true }),
      row.source === "topic" ? h("label", { class: "check" }, reset, "Reset to the default") : null,
    ],
    send: async (data) => {
      await post("alter-config", { topic, key: row.name, value: data.get("value") ?? "", reset: data.get("reset") ? 1 : 0 });
      say(`Changed ${row.name}.`);
      await done();
    },
  });
}

export function deleteRecords(topic, latest, done) {
  const partitions = latest?.partitions ?? [];
  ask({
    title: `Delete records of ${topic}`, action: "Delete records", danger: true,
    text: "Records before the offset will be permanently deleted from all replicas.",
    fields: [
      h("label", null, "Partition", h("select", { name: "partition" }, partitions.map((each) =>
        h("option", { value: each.partition }, `${each.partition}, offsets ${count(each.first)} to ${count(each.end)}`)))),
      field("Before offset (empty: all records)", { name: "before", type: "number", min: 0 }),
      field("Type the topic name to confirm", { name: "confirm", required: true }),
    ],
    send: async (data) => {
      const before = data.get("before") === "" ? -1 : integer(data.get("before"));
      const answer = await post("delete-records", { topic, partition: Number(data.get("partition")), before, confirm: data.get("confirm") });
      say(`The partition now starts at offset ${count(answer.first)}.`);
      await done();
    },
  });
}

export function emptyTopic(topic, done) {
  ask({
    title: `Empty ${topic}?`, action: "Empty topic", danger: true,
    text: "The records of all partitions will be permanently deleted. The topic and its configuration remain, and offsets continue where they are.",
    fields: [field("Type the topic name to confirm", { name: "confirm", required: true, autofocus: true })],
    send: async (data) => {
      await post("empty-topic", { topic, confirm: data.get("confirm") });
      say(`Emptied topic ${topic}.`);
      await done();
    },
  });
}

export function deleteGroup(group) {
  ask({
    title: `Delete ${group}?`, action: "Delete group", danger: true,
    text: "The group and its offsets will be permanently deleted. It must have no members.",
    fields: [field("Type the group name to confirm", { name: "confirm", required: true, autofocus: true })],
    send: async (data) => {
      await post("delete-group", { group, confirm: data.get("confirm") });
      say(`Deleted group ${group}.`);
      location.hash = "#/groups";
    },
  });
}

const TARGETS = [["to_earliest", "Earliest"], ["to_latest", "Latest"], ["to_offset", "An offset"], ["to_datetime", "A time"], ["shift_by", "Shift by a number of records"]];
const REDELIVERY = "All records from the new start offset on are delivered again, also those that were accepted. ";

export function resetOffsets(group, latest, done) {
  const topics = [...new Set((latest?.offsets ?? []).map(([topic]) => topic))];
  const target = h("select", { name: "target" }, TARGETS.map(([key, label]) => h("option", { value: key }, label)));
  const value = h("input", { name: "value", type: "number", autocomplete: "off" });
  const place = h("label", { hidden: true }, h("span"), value);
  const shown = h("div", { class: "preview" });
  target.addEventListener("change", () => {
    place.hidden = !["to_offset", "to_datetime", "shift_by"].includes(target.value);
    value.type = target.value === "to_datetime" ? "datetime-local" : "number";
    place.firstChild.textContent = { to_offset: "Offset", to_datetime: "Time", shift_by: "Records" }[target.value] ?? "";
    wasShown = "";
    replace(shown);
  });
  let wasShown = "";
  ask({
    title: `Reset offsets of ${group}`, action: "Continue", danger: true,
    text: `The group must have no members. ${latest?.type === "share" ? REDELIVERY : ""}Continue previews the new offsets; press it again to set them.`,
    fields: [
      h("label", null, "Topic", h("input", { name: "topic", required: true, list: "reset-topics", value: topics[0] ?? "" }), h("datalist", { id: "reset-topics" }, topics.map((each) => h("option", { value: each })))),
      h("label", null, "Reset to", target), place, shown,
    ],
    send: async (data) => {
      const text = data.get("value");
      const wanted = { group, topic: data.get("topic"), target: data.get("target"),
        value: data.get("target") === "to_datetime" ? Date.parse(text) || 0 : integer(text) };
      const key = stringify(wanted);
      const execute = key === wasShown ? 1 : 0;
      const answer = await post("reset-offsets", { ...wanted, execute });
      if (execute) {
        say("The offsets were reset.");
        await done();
        return;
      }
      wasShown = key;
      replace(shown, h("dl", { class: "facts" }, answer.offsets.slice(0, 100).map(([partition, from, to]) => [
        h("dt", null, `Partition ${partition}`), h("dd", null, `${from === null ? NONE : count(from)} → ${count(to)}`)])),
      note("warn", "Nothing has changed yet. Press Continue again to set these offsets."));
      throw new Preview();
    },
  });
}

// Keeps the dialog open, without a fault to show.
class Preview extends Error {
  constructor() {
    super("");
    this.isPreview = true;
  }
}
