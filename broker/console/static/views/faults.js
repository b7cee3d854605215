// The faults of a development cluster: adding one, and removing all.

import { sender } from "../lib/change.js";
import { ask, field } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { say } from "../lib/widgets.js";

const APIS = ["Produce", "Fetch", "OffsetCommit", "Heartbeat", "ConsumerGroupHeartbeat", "EndTxn", "Metadata", "SchemaRegistry"];
const check = (name, label) => h("label", { class: "check" }, h("input", { type: "checkbox", name }), label);

export function addFault() {
  ask({
    title: "Add a fault", action: "Add",
    text: "Requests of the API get an error, a delay or a closed connection. The command odradek dev faults add has more selectors.",
    fields: [
      field("API", { name: "api", required: true, list: "fault-apis", autofocus: true }),
      h("datalist", { id: "fault-apis" }, APIS.map((value) => h("option", { value }))),
      field("Error", { name: "error", placeholder: "NOT_ENOUGH_REPLICAS" }),
      field("Delay in milliseconds", { name: "delay_ms", type: "number", min: 1 }),
      field("Requests to hit (empty: until it is cleared)", { name: "times", type: "number", min: 1, value: 1 }),
      field("Only this topic", { name: "topic" }),
      field("Only this group", { name: "group" }),
      check("disconnect", "Close the connection"),
      check("applied", "Carry out the request first"),
    ],
    send: async (data, change) => {
      const given = [...data].map(([name, value]) => [name, ["disconnect", "applied"].includes(name) ? 1 : value.trim()]);
      const added = await change("add-fault", Object.fromEntries(given.filter(([, value]) => value)));
      say(`Added fault ${added.id}.`);
    },
  });
}

export async function clearFaults() {
  try {
    say(`Removed ${plural((await sender()("clear-faults", {})).removed, "fault")}.`);
  } catch (error) {
    say(error.message);
  }
}
