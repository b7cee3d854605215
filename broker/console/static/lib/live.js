// A page is live, or says that it is not. Every view loads through `poll`, which is the one place of that rule.
//
// A poll is in trouble from the moment that it fails or is overdue until it succeeds. Meanwhile a notice stands above
// the view, and the figures are greyed.

import { h, update } from "./dom.js";
import { time } from "./format.js";
import { note } from "./widgets.js";

const PATIENCE_MS = 5000;
const RETRY_MS = 2000;
const PAUSE_FACTOR = 20;
const CLUSTER_SLOW = "The cluster is slow to respond.";

export const outage = h("div", { class: "outage", hidden: true });
// In the order of their start, so the broker's own heartbeat comes first.
const polls = new Set();

function draw() {
  const troubled = [...polls].filter((each) => each.trouble);
  const loaded = troubled.map((each) => each.loadedAt).filter(Boolean);
  outage.hidden = !troubled.length;
  document.body.toggleAttribute("data-stale", loaded.length > 0);
  const age = loaded.length ? ` The figures are old: they are from ${time(Math.min(...loaded)).slice(11, 19)}.` : "";
  update(outage, troubled.length ? note("bad", troubled[0].trouble, age, troubled[0].isRefused ? "" : " The page keeps trying.") : null);
}

// Loads everything again at once: after a change, or when the broker is back.
export function refresh() {
  for (const each of polls) each.soon();
}

// Calls `load` now, and `ms` after each call, while the page is visible. Resolves after the first call.
// A denied request is not repeated, because the brokers log each denial.
// With `maxMs`, a costly call is repeated less often: the pause is a multiple of its time, up to that limit.
export function poll(life, ms, load, { slow = CLUSTER_SLOW, maxMs = ms, patienceMs = Math.max(maxMs, PATIENCE_MS) } = {}) {
  const state = { trouble: null, loadedAt: 0, isRefused: false, soon };
  let timer = 0;
  let isRunning = false;
  let isWanted = false;

  function soon() {
    isWanted = isRunning;
    run();
  }

  async function run() {
    if (life.signal.aborted || document.hidden || isRunning || state.isRefused) return;
    clearTimeout(timer);
    isRunning = true;
    const startedAt = performance.now();
    let delayMs;
    timer = setTimeout(() => ((state.trouble ??= slow), draw()), patienceMs);
    try {
      await load();
      delayMs = Math.min(maxMs, Math.max(ms, PAUSE_FACTOR * (performance.now() - startedAt)));
      Object.assign(state, { trouble: null, loadedAt: Date.now() });
    } catch (error) {
      if (error.name === "AbortError") return;
      if (error.status === undefined) reportError(error);
      delayMs = RETRY_MS;
      // The login form takes the place of a view whose session has ended.
      Object.assign(state, { trouble: error.status === 401 ? null : sentence(error.message), isRefused: error.status === 403 });
    } finally {
      clearTimeout(timer);
      isRunning = false;
    }
    timer = setTimeout(run, isWanted ? 0 : delayMs);
    isWanted = false;
    draw();
  }

  if (life.signal.aborted) return Promise.resolve();
  polls.add(state);
  life.on(document, "visibilitychange", run);
  life.signal.addEventListener("abort", () => {
    clearTimeout(timer);
    polls.delete(state);
    draw();
  });
  return run();
}

const sentence = (text) => (/[.)]$/.test(text) ? text : `${text}.`);

// For the page of one broker, topic, group or transaction. While that does not exist or is denied, `absent(text)` stands in
// the place of the page's content.
export function pollOne({ page, life }, ms, load, absent) {
  const content = [...page.children];
  return poll(life, ms, async () => {
    try {
      await load();
      if (!content[0].isConnected) page.replaceChildren(...content);
    } catch (error) {
      if (![403, 404].includes(error.status)) throw error;
      update(page, absent(error.message));
      if (error.status === 403) life.end();
    }
  });
}
