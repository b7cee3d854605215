// What may be changed, each in a dialog. What cannot be taken back wants the name written out.

import { ask, field } from "../../lib/dialog.js";
import { h } from "../../lib/dom.js";
import { integer } from "../../lib/exact.js";
import { count, plural } from "../../lib/format.js";
import { topicAddress } from "../../lib/router.js";
import { say } from "../../lib/widgets.js";

export function createTopic() {
  ask({
    title: "Create a topic", action: "Create",
    fields: [
      field("Name", { name: "name", required: true, maxlength: 249, pattern: "[a-zA-Z0-9._\\-]+", title: "Letters, digits, '.', '_' and '-'", autofocus: true }),
      field("Partitions (empty: the brokers' default)", { name: "partitions", type: "number", min: 1, max: 10000 }),
      field("Replicas (empty: the brokers' default)", { name: "replicas", type: "number", min: 1 }),
      h("label", null, "Configuration, one key=value per line", h("textarea", { name: "configs", rows: 3, spellcheck: "false", placeholder: "retention.ms=604800000" })),
    ],
    send: async (data, change) => {
      const name = data.get("name");
      const wanted = { name, configs: pairs(data.get("configs")) };
      for (const each of ["partitions", "replicas"]) if (data.get(each)) wanted[each] = Number(data.get(each));
      await change("create-topic", wanted);
      say(`Created topic ${name}.`);
      location.hash = topicAddress(name);
    },
  });
}

function pairs(text) {
  const found = { __proto__: null };
  for (const line of text.split("\n").map((each) => each.trim()).filter(Boolean)) {
    const [key, ...value] = line.split("=");
    if (!value.length) throw new Error(`${line} is not key=value.`);
    found[key.trim()] = value.join("=").trim();
  }
  return found;
}

export function addPartitions(topic, latest) {
  const present = latest.partitions.length;
  ask({
    title: `Add partitions to ${topic}`, action: "Add partitions",
    text: `The topic has ${plural(present, "partition")}. Partitions cannot be removed again.`,
    fields: [
      field("New number of partitions", { name: "partitions", type: "number", required: true, min: present + 1, max: 10000, value: present + 1, autofocus: true }),
      h("p", { class: "warn" }, "Most keys then go to another partition, and existing records stay where they are. So consumers can get a key's new records before its old ones, and compaction keeps the old value."),
    ],
    send: async (data, change) => {
      const partitions = Number(data.get("partitions"));
      await change("add-partitions", { topic, partitions });
      say(`The topic now has ${plural(partitions, "partition")}.`);
    },
  });
}

const lossOf = (latest) => latest.loss && h("p", { class: "bad" }, `This is an internal topic. ${latest.loss}`);

export function deleteTopic(name, latest) {
  ask({
    title: `Delete ${name}?`, action: "Delete topic", danger: true,
    text: "The topic, its records and its configuration will be permanently deleted.",
    fields: [lossOf(latest), field("Type the topic name to confirm", { name: "confirm", required: true, autofocus: true })],
    send: async (data, change) => {
      await change("delete-topic", { name, confirm: data.get("confirm") });
      say(`Deleted topic ${name}.`);
      location.hash = "#/topics";
    },
  });
}

export function alterConfig(topic, row) {
  const reset = h("input", { type: "checkbox", name: "reset" });
  ask({
    title: row.name, action: "Change", text: row.about,
    fields: [
      field("Value", { name: "value", value: row.value ?? "", autofocus: true }),
      row.source === "topic" ? h("label", { class: "check" }, reset, "Reset to the default") : null,
    ],
    send: async (data, change) => {
      await change("alter-config", { topic, key: row.name, value: data.get("value") ?? "", reset: data.get("reset") ? 1 : 0 });
      say(`Changed ${row.name}.`);
    },
  });
}

export function deleteRecords(topic, latest) {
  ask({
    title: `Delete records of ${topic}`, action: "Delete records", danger: true,
    text: "Records before the offset will be permanently deleted from all replicas.",
    fields: [
      lossOf(latest),
      h("label", null, "Partition", h("select", { name: "partition" }, latest.partitions.map((each) =>
        h("option", { value: each.partition }, `${each.partition}, offsets ${count(each.first)} to ${count(each.end)}`)))),
      field("Before offset (empty: all records)", { name: "before", type: "number", min: 0 }),
      field("Type the topic name to confirm", { name: "confirm", required: true }),
    ],
    send: async (data, change) => {
      const before = data.get("before") === "" ? -1 : integer(data.get("before"));
      const answer = await change("delete-records", { topic, partition: Number(data.get("partition")), before, confirm: data.get("confirm") });
      say(`The partition now starts at offset ${count(answer.first)}.`);
    },
  });
}

export function emptyTopic(topic, latest) {
  ask({
    title: `Empty ${topic}?`, action: "Empty topic", danger: true,
    text: "The records of all partitions will be permanently deleted. The topic and its configuration remain, and offsets continue where they are.",
    fields: [lossOf(latest), field("Type the topic name to confirm", { name: "confirm", required: true, autofocus: true })],
    send: async (data, change) => {
      await change("empty-topic", { topic, confirm: data.get("confirm") });
      say(`Emptied topic ${topic}.`);
    },
  });
}

export function deleteGroup(group) {
  ask({
    title: `Delete ${group}?`, action: "Delete group", danger: true,
    text: "The group and its offsets will be permanently deleted. It must have no members.",
    fields: [field("Type the group name to confirm", { name: "confirm", required: true, autofocus: true })],
    send: async (data, change) => {
      await change("delete-group", { group, confirm: data.get("confirm") });
      say(`Deleted group ${group}.`);
      location.hash = "#/groups";
    },
  });
}
