// The workings of the broker that serves this page, once a second for as long as the page is in sight.

import { h, replace } from "../../lib/dom.js";
import { parse } from "../../lib/exact.js";
import { ApiError, get } from "../../lib/api.js";
import { poll } from "../../lib/live.js";
import { head, tabs } from "../../lib/widgets.js";
import * as controller from "./controller.js";
import * as replication from "./replication.js";
import * as requests from "./requests.js";
import * as waiting from "./waiting.js";

export const title = "Internals";
const SILENCE_MS = 10_000;
const PARTS = { __proto__: null, requests, waiting, controller, replication };
const TABS = [["requests", "Requests", "#/internals/requests"], ["waiting", "Waiting", "#/internals/waiting"],
  ["controller", "Controller", "#/internals/controller"], ["replication", "Replication", "#/internals/replication"]];

export async function show({ page, life, args, facts }) {
  const tab = args.tab in PARTS ? args.tab : "requests";
  const room = h("div", { class: "section inside" }, h("p", { class: "loading" }, "Waiting for the first sample …"));
  const others = Object.entries(facts.peers ?? {}).filter(([id]) => Number(id) !== facts.broker);
  const sub = h("span", null, `Broker ${facts.broker}, sampled every second`,
    others.length ? [" · also ", others.map(([id, url], index) => [index ? ", " : "", h("a", { href: `${url}#/internals/${tab}` }, `broker ${id}`)])] : null);
  replace(page, head({ title: "Internals", sub }), tabs(TABS, tab), room);
  const view = PARTS[tab].make(facts);
  let isDrawn = false;

  listen(life, (sample) => {
    if (!isDrawn) replace(room, view.element);
    isDrawn = true;
    view.draw(sample);
    document.body.dataset.sample = sample.at;
  });
}

// A stream while somebody looks; a hidden page has none. Each poll waits for one sample.
function listen(life, take) {
  let source = null;
  // Ends the wait, and says whether the stream has failed.
  let settle = () => {};
  const stop = (hasFailed) => {
    source?.close();
    source = null;
    settle(hasFailed);
  };
  const start = () => {
    source = new EventSource("api/internals");
    source.onmessage = (event) => {
      take(parse(event.data));
      settle(false);
    };
    // The broker ends each stream after a minute, and the browser then opens the next.
    source.onerror = () => source.readyState === EventSource.CLOSED && stop(true);
  };
  life.on(document, "visibilitychange", () => document.hidden && stop(false));
  life.signal.addEventListener("abort", () => stop(false));
  poll(life, 0, async () => {
    if (!source) start();
    const timer = setTimeout(() => stop(true), SILENCE_MS);
    const hasFailed = await new Promise((resolve) => { settle = resolve; });
    clearTimeout(timer);
    if (!hasFailed) return;
    // The browser does not say why it has no stream.
    await get("internals-allowed", null, life.signal);
    throw new ApiError(503, "stream", "The broker sends no samples. Too many pages may be showing its internals.");
  }, { slow: "The broker sends no samples." });
}
