// The faults of a development cluster: adding one, and removing all.

import { post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { ask, field, say } from "../lib/widgets.js";

const APIS = ["Produce", "Fetch", "OffsetCommit", "Heartbeat", "ConsumerGroupHeartbeat", "EndTxn", "Metadata", "SchemaRegistry"];
const check = (name, label) => h("label", { class: "check" }, h("input", { type: "checkbox", name }), label);

export function addFault(done) {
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
    send: async (data) => {
      const given = [...data].map(([name, value]) => [name, ["disconnect", "applied"].includes(name) ? 1 : value.trim()]);
      const added = await post("add-fault", Object.fromEntries(given.filter(([, value]) => value)));
      say(`Added fault ${added.id}.`);
      await done();
    },
  });
}

export async function clearFaults(done) {
  try {
    say(`Removed ${plural((await post("clear-faults")).removed, "fault")}.`);
  } catch (error) {
    say(error.message);
  }
  await done();
}
