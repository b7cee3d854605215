// One broker: its directories and its configuration.

import { ApiError, get } from "../lib/api.js";
import { withAbsent } from "../lib/brokers.js";
import { h, replace, update } from "../lib/dom.js";
import { bytes, count, NONE, plural } from "../lib/format.js";
import { pollOne } from "../lib/live.js";
import { absent, head, Notices, state, stats } from "../lib/widgets.js";
import { configTable } from "./configs.js";

export const title = "Broker";

export async function show({ page, life, args, facts }) {
  const id = Number(args.id);
  const notices = new Notices();
  const numbers = h("div");
  const dirs = h("div", { class: "cards" });
  let latest = null;
  const configs = configTable(life, () => latest?.configs, null);
  const own = id === facts.broker;
  const elsewhere = facts.peers?.[id];
  const tools = own ? h("a", { class: "button", href: "#/internals" }, "Internals")
    : elsewhere ? h("a", { class: "button", href: elsewhere }, "Open its console") : null;
  const top = { crumb: ["Overview", "#/"], title: `Broker ${args.id}` };
  // Only a broker itself can give these.
  const details = [
    h("section", { class: "section" }, h("h2", null, "Log directories"), dirs),
    h("section", { class: "section" }, h("h2", null, "Configuration"), configs.element),
  ];
  replace(page, head({ ...top, sub: own ? "serves this page" : "", tools }), notices.element, numbers, details);
  await pollOne({ page, life }, 5000, async () => {
    const broker = withAbsent((await get("overview", null, life.signal)).brokers, facts).find((each) => each.id === id);
    if (!broker) throw new ApiError(404, "broker", "There is no such broker.");
    latest = broker.alive ? await get("broker", { id }, life.signal) : null;
    notices.show([latest ? notices.silent(latest.silent, "log directories") : ["bad", `Broker ${id} is offline.`]]);
    update(numbers, stats([
      ["Address", broker.host ? `${broker.host}:${broker.port}` : NONE, broker.controller ? "is controller" : null, "text"],
      ["Leaders", count(broker.leaders), "partitions"],
      ["Replicas", count(broker.replicas), null],
      ["Out of sync", count(broker.lagging ?? 0), broker.lagging ? "replicas not in sync" : broker.alive && "all in sync", broker.lagging ? "warn" : null],
    ]));
    for (const each of details) each.hidden = !latest;
    if (!latest) return;
    update(dirs, latest.dirs.length ? latest.dirs.map(directory) : h("p", { class: "muted" }, "Not available: the broker does not respond, or you lack Describe on the cluster."));
    configs.draw();
  }, absent(top, "Go to the overview"));
}

function directory(dir) {
  const used = dir.total > 0 ? (dir.total - dir.usable) / dir.total : null;
  return h("div", { class: "card" },
    h("div", { class: "card-head" }, h("span", { class: "mono clip", title: dir.path }, dir.path), dir.failed ? state("bad", "failed") : null),
    used === null ? null : h("span", { class: "bar", title: `${Math.round(used * 100)}% of the disk is used` }, h("b", { vars: { width: `${(used * 100).toFixed(1)}%` } })),
    h("div", { class: "muted" }, `${plural(dir.replicas, "replica")}, ${bytes(dir.bytes)}`, used === null ? "" : ` · ${bytes(dir.usable)} free of ${bytes(dir.total)}`));
}
