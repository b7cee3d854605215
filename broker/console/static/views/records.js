// The record browser. Everything that is asked for stands in the address; contents are text and never anything else.

import { get, post } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { count, NONE, plural, time } from "../lib/format.js";
import { current, setParameters } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { empty, head, Notices } from "../lib/widgets.js";
import { detail, outcomeTag } from "./record.js";
import { form, question } from "./record_form.js";

export const title = "Records";
const LIMIT = 100;
const KEPT = 2000;
const TAIL_MS = 1000;

export async function show({ page, main, life, facts }) {
  main.className = "fixed";
  const notices = new Notices();
  const found = { rows: [], answer: null, scanned: 0 };
  const aside = h("aside", { class: "detail", hidden: true, tabindex: "-1", "aria-label": "Record" });
  let asked = null;
  const table = new Table({
    label: "Records", life, fixed: true, key: idOf, open: (row) => (openRecord(row), null),
    onHere: (row) => !aside.hidden && row && openRecord(row),
    columns: [
      { key: "time", label: "Time", width: "184px", phone: false, cell: (row) => h("span", { class: "mono muted" }, time(row.time)) },
      { key: "partition", label: "Part.", width: "44px", phoneWidth: "36px", num: true },
      { key: "offset", label: "Offset", width: "84px", phoneWidth: "64px", num: true, cell: (row) => count(row.offset) },
      { key: "key", label: "Key", width: "minmax(0, 1fr)", cell: (row) => preview(row.key) },
      { key: "value", label: "Value", width: "minmax(0, 3fr)", phoneWidth: "minmax(0, 1.6fr)", cell: valueCell },
    ],
    empty: h("div"),
  });
  const older = h("button", { type: "button", onclick: () => turn("older") }, "Older");
  const newer = h("button", { type: "button", onclick: () => turn("newer") }, "Newer");
  const live = h("button", { type: "button", class: "live", "aria-pressed": "false", onclick: () => setLive(!isLive()) }, h("i", { "aria-hidden": "true" }), "Live");
  const said = h("span", { class: "muted said-found", role: "status" });
  const controls = form(life, { names: topicNames, hasRegistry: facts.schema_registry, ask: () => (hideRecord(), ask("anew")) });
  const produce = facts.write ? h("button", { type: "button", class: "push", disabled: true, onclick: openProduce }, "Produce record") : null;
  replace(page, head({ title: "Records" }), controls.element, notices.element,
    h("div", { class: "tools" }, live, older, newer, said, produce),
    h("div", { class: "records" }, table.element, aside));

  async function topicNames() {
    return (await get("topics", null, life.signal)).topics.map(([name, , partitions]) => [name, partitions]);
  }

  async function openProduce() {
    const { topic, partition } = question(LIMIT);
    (await import("./produce.js")).produceRecord({ topic, partition, maxBytes: facts.max_record_bytes, done: () => ask(isLive() ? "tail" : "anew") });
  }

  // Live keeps its rows, so those of open transactions are read again until their outcome is known.
  async function settlePending() {
    const pending = found.rows.filter((row) => row.transaction === "pending");
    if (!pending.length) return;
    const cursors = {};
    for (const row of pending) cursors[row.partition] = Math.min(row.offset, cursors[row.partition] ?? Infinity);
    try {
      const answer = await post("records", { ...question(LIMIT), start: "cursors", cursors }, life.signal);
      const outcomes = new Map(answer.records.map((row) => [idOf(row), row.transaction]));
      const settled = pending.filter((row) => (outcomes.get(idOf(row)) ?? "pending") !== "pending");
      for (const row of settled) {
        row.transaction = outcomes.get(idOf(row));
        if (!aside.hidden && aside.dataset.record === idOf(row) && found.rows.includes(row)) openRecord(row);
      }
      if (settled.length) table.refresh();
    } catch (error) {
      if (error.name !== "AbortError") notices.show([["bad", error.message]]);
    }
  }

  const isLive = () => current().parameters.get("live") === "1";

  function setLive(on) {
    setParameters({ live: on ? "1" : "" });
    live.setAttribute("aria-pressed", String(on));
    if (on) ask("tail");
  }

  function isBackwards() {
    return (current().parameters.get("start") ?? "end") === "end";
  }

  async function ask(how) {
    if (life.signal.aborted) return;
    const wanted = question(LIMIT);
    if (produce) produce.disabled = !wanted.topic;
    if (!wanted.topic) {
      blank("Choose a topic", "Its records appear here: newest first, or starting at an offset or a time.");
      return;
    }
    asked?.abort();
    const mine = new AbortController();
    asked = mine;
    life.signal.addEventListener("abort", () => mine.abort(), { once: true });
    if (how !== "anew" && found.answer) {
      wanted.start = "cursors";
      wanted.cursors = how === "older" ? before(found.answer) : found.answer.cursors;
    }
    controls.busy(how !== "tail");
    try {
      const answer = await post("records", wanted, mine.signal);
      if (mine.signal.aborted) return;
      take(answer, how);
    } catch (error) {
      if (error.name === "AbortError") return;
      if (error.status === 401) location.reload();
      notices.show([["bad", error.message]]);
      if (how === "anew") {
        // The rows of the previous topic must not stay under the new one's name.
        Object.assign(found, { rows: [], answer: null, scanned: 0 });
        older.disabled = newer.disabled = true;
        said.textContent = "";
        blank("Nothing to show", error.message);
      }
    } finally {
      if (asked === mine) controls.busy(false);
    }
  }

  function take(answer, how) {
    const adds = how === "tail" || (how === "newer" && controls.isFiltered());
    found.answer = adds && found.answer ? { ...answer, begins: found.answer.begins } : answer;
    found.scanned = adds ? found.scanned + answer.scanned : answer.scanned;
    const fresh = isBackwards() ? [...answer.records].reverse() : answer.records;
    if (!adds) found.rows = fresh;
    else if (fresh.length) found.rows = isBackwards() ? [...fresh, ...found.rows].slice(0, KEPT) : [...found.rows, ...fresh].slice(-KEPT);
    const problems = Object.entries(answer.problems).map(([partition, text]) => ["warn", `Partition ${partition}: ${text}`]);
    found.schemaProblem = answer.schema_problem ?? (adds ? found.schemaProblem : null);
    if (found.schemaProblem) problems.push(["warn", `Some keys or values could not be decoded with the schema registry and are shown as bytes: ${found.schemaProblem}`]);
    notices.show([...problems, answer.left_out ? ["warn", `Not shown: the last ${plural(answer.left_out, "partition")}. Select a partition to see its records.`] : null]);
    const hasOlder = Object.entries(found.answer.begins).some(([partition, offset]) => offset > (answer.firsts[partition] ?? 0));
    older.disabled = !hasOlder;
    newer.disabled = !answer.more;
    newer.textContent = controls.isFiltered() ? "Search further" : "Newer";
    const total = Object.values(answer.ends).reduce((sum, offset) => sum + offset, 0) - Object.values(answer.firsts).reduce((sum, offset) => sum + offset, 0);
    said.textContent = controls.isFiltered()
      ? `${plural(found.rows.length, "record")} found in ${count(found.scanned)} scanned${answer.more ? "" : ", to the end"}`
      : `${plural(found.rows.length, "record")} of ${plural(total, "offset")}`;
    if (!found.rows.length) {
      const nothing = total === 0 ? ["This topic has no records", "Send one with odradek produce TOPIC or any producer. With Live on, it appears immediately."]
        : answer.more ? ["Nothing found so far", "Search further, or use fewer filters."] : ["No matches", "Start earlier, or use fewer filters: the key, value and header filters must all match."];
      blank(...nothing);
    }
    table.setRows(found.rows);
    document.body.dataset.records = `${found.rows.length} ${how}`;
  }

  function blank(...lines) {
    replace(table.blank, empty(...lines));
    if (!found.rows.length || !question(LIMIT).topic) table.setRows([]);
  }

  const turn = (how) => {
    if (how === "older") setLive(false);
    table.body.scrollTop = 0;
    return ask(how);
  };

  function openRecord(row) {
    setParameters({ record: idOf(row) });
    const wanted = { ...question(1), partition: row.partition, start: "offset", value: row.offset };
    for (const name of ["key", "text", "header"]) delete wanted[name];
    detail(aside, row, () => post("records", wanted, life.signal), close);
    aside.parentElement.classList.add("open");
    table.setNarrow(true);
    if (matchMedia("(max-width: 720px)").matches) aside.focus();
  }

  function hideRecord() {
    aside.hidden = true;
    aside.parentElement.classList.remove("open");
    table.setNarrow(false);
  }

  function close() {
    hideRecord();
    setParameters({ record: "" });
    table.body.focus();
  }

  life.on(document, "keydown", (event) => event.key === "Escape" && !aside.hidden && !event.target.closest("input, select, textarea, dialog") && close());
  older.disabled = newer.disabled = true;
  live.setAttribute("aria-pressed", String(isLive()));
  await controls.load();
  await ask("anew");
  if (life.signal.aborted) return;
  const wanted = current().parameters.get("record");
  const row = found.rows.find((each) => idOf(each) === wanted);
  if (row) openRecord(row);
  life.every(TAIL_MS, async () => {
    if (!isLive() || !found.answer || !question(LIMIT).topic) return;
    await ask("tail");
    await settlePending();
  });
}

const idOf = (row) => `${row.partition}-${row.offset}`;

// A page back: as far as a page goes, spread over the partitions.
function before(answer) {
  const partitions = Object.keys(answer.begins);
  const step = Math.ceil(LIMIT / Math.max(1, partitions.length));
  return Object.fromEntries(partitions.map((each) => [each, Math.max(answer.firsts[each] ?? 0, answer.begins[each] - step)]));
}

function valueCell(row) {
  const mark = outcomeTag(row);
  return mark ? h("span", { class: `outcome-${row.transaction}` }, mark, preview(row.value)) : preview(row.value);
}

function preview(part) {
  if (part === null) return h("span", { class: "faint" }, "null");
  if (part.size === 0) return h("span", { class: "faint" }, "empty");
  const text = part.form === "hex" ? part.text.split("\n", 1)[0].replace(/^\w+ {2}/, "") : part.text;
  return h("span", { class: "mono" }, text.slice(0, 240).replace(/\s+/g, " "));
}
