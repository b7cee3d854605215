// The record browser. Everything that is asked for stands in the address; contents are text and never anything else.

import { get, isOutage } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { integer } from "../../lib/exact.js";
import { count, plural } from "../../lib/format.js";
import { poll, refresh } from "../../lib/live.js";
import { idOf, Pager, placeOf, placeText } from "../../lib/pager.js";
import { current, setParameters } from "../../lib/router.js";
import { Table } from "../../lib/table.js";
import { empty, head, Notices, say } from "../../lib/widgets.js";
import { exportRecords, sendAgain } from "./originals.js";
import { produceRecord } from "./produce.js";
import { detail } from "./record.js";
import { form, question } from "./record_form.js";
import { COLUMNS, warnings } from "./record_rows.js";

export const title = "Records";
const TAIL_MS = 1000;
const TOPICS_MS = 5000;
// Only a page that takes longer than this offers Stop.
const PATIENCE_MS = 300;

export async function show({ page, main, life, facts }) {
  main.className = "fixed";
  const notices = new Notices();
  const exportNotices = new Notices();
  const aside = h("aside", { class: "detail", hidden: true, tabindex: "-1", "aria-label": "Record" });
  let pager = null;
  // The reading in progress: { how, controller, isSlow }.
  let running = null;
  let openRow = null;
  let isExporting = false;
  // How far the page itself has scrolled the list. It is elsewhere only if the user has scrolled.
  let ownTop = 0;
  const table = new Table({
    label: "Records", life, fixed: true, key: idOf, open: (row) => (openRecord(row), null),
    onHere: (row) => !aside.hidden && row && openRecord(row),
    columns: COLUMNS,
    empty: h("div"),
  });
  const older = h("button", { type: "button", disabled: true, onclick: () => turn("older") }, "Older");
  const newer = h("button", { type: "button", disabled: true, onclick: () => turn("newer") }, "Newer");
  const live = h("button", { type: "button", class: "live", "aria-pressed": "false", onclick: () => setLive(!isLive()) }, h("i", { "aria-hidden": "true" }), "Live");
  const stop = h("button", { type: "button", hidden: true, onclick: () => (setLive(false), running?.controller.abort()) }, "Stop");
  const progress = h("progress", { hidden: true, "aria-label": "Progress" });
  const said = h("span", { class: "muted said-found", role: "status" });
  const resume = h("button", { type: "button", hidden: true, onclick: goOn }, "Go on");
  const controls = form(life, { names: topicNames, hasRegistry: facts.schema_registry, ask: () => (hideRecord(), ask("anew")) });
  life.on(controls.element, "input", drawTools);
  const save = h("button", { type: "button", class: "push", disabled: true, title: "Download the listed records as JSON Lines", onclick: exportRows }, "Export");
  const produce = facts.write ? h("button", { type: "button", disabled: true, onclick: openProduce }, "Produce record") : null;
  replace(page, head({ title: "Records" }), controls.element, notices.element, exportNotices.element,
    h("div", { class: "tools" }, live, older, newer, stop, progress, h("div", { class: "found" }, said, resume), save, produce),
    h("div", { class: "records" }, table.element, aside));

  async function topicNames() {
    return (await get("topics", null, life.signal)).topics.map(([name, , partitions]) => [name, partitions]);
  }

  function openProduce() {
    if (!controls.submitEdits()) return;
    const { parameters } = current();
    produceRecord({ topic: parameters.get("topic"), partition: Number(parameters.get("partition") ?? -1), maxBytes: facts.max_record_bytes, schemas: facts.schema_registry, done: showProduced });
  }

  function showProduced() {
    if (isLive()) return;
    setParameters({ page: "" });
    ask("anew");
  }

  async function exportRows() {
    save.disabled = isExporting = true;
    const [source, rows] = [pager.source, [...pager.rows]];
    try {
      const warning = await exportRecords(source, rows, life.signal);
      exportNotices.show([warning && ["warn", warning]]);
    } catch (error) {
      if (error.name !== "AbortError") exportNotices.show([["bad", `Nothing was exported. ${error.message}`]]);
    }
    isExporting = false;
    drawTools();
  }

  const isLive = () => current().parameters.get("live") === "1";

  function setLive(on) {
    if (on && !controls.submitEdits()) return;
    setParameters({ live: on ? "1" : "" });
    live.setAttribute("aria-pressed", String(on));
    if (on) refresh();
    else if (pager?.last && !running) draw("done");
  }

  async function follow() {
    if (!isLive() || running || !current().parameters.get("topic")) return;
    const failure = await ask(pager?.last ? "tail" : "anew", true);
    if (failure && isOutage(failure)) throw failure;
  }

  const isNewestFirst = () => pager.wanted.start === "end";

  function isReading() {
    const { scrollTop, scrollHeight, clientHeight } = table.body;
    const selection = getSelection();
    const isBusy = !aside.hidden || (!selection.isCollapsed && table.body.contains(selection.anchorNode)) || (table.here > 0 && table.body === document.activeElement);
    return isBusy || (isNewestFirst() ? scrollTop > 0 : scrollTop !== ownTop && scrollTop + clientHeight < scrollHeight - 1);
  }

  // Whether new records would move or push out rows that the user is reading.
  const isHeld = () => (isNewestFirst() || pager.isFull) && isReading();

  function goOn() {
    close();
    getSelection().removeAllRanges();
    table.move(isNewestFirst() ? 0 : Infinity);
    live.focus();
    refresh();
  }

  // `how` is "anew", "older", "newer" or "tail". Resolves to the failure, if any. A poll reports an outage itself.
  async function ask(how, isPolled) {
    if (life.signal.aborted) return;
    running?.controller.abort();
    const mine = { how, controller: new AbortController(), isSlow: false };
    running = mine;
    if (how !== "tail") exportNotices.show([]);
    const timer = setTimeout(() => ((mine.isSlow = how !== "tail"), drawTools()), PATIENCE_MS);
    const failure = await read(how, mine.controller.signal).catch((error) => error);
    clearTimeout(timer);
    if (running !== mine || life.signal.aborted) return;
    running = null;
    const isStopped = failure?.name === "AbortError";
    if (pager?.last) {
      draw(failure ? (isStopped ? "stopped" : "failed") : "done", how === "tail");
      document.body.dataset.records = `${pager.rows.length} ${how}`;
    } else {
      // The rows of the previous topic must not stay under the new one's name.
      said.textContent = "";
      notices.show([]);
      table.setRows([]);
      if (failure) blank("Nothing to show", isStopped ? "The search was stopped." : failure.message);
      else blank("Choose a topic", "Its records appear here: newest first, or starting at an offset or a time.");
      drawTools();
    }
    if (failure && !isStopped && !(isPolled && isOutage(failure))) notices.show([["bad", failure.message]]);
    return failure;
  }

  async function read(how, signal) {
    if (how === "anew") {
      pager = null;
      const wanted = question();
      if (wanted.topic) pager = new Pager(wanted, () => draw("running"), placeOf(current().parameters.get("page")));
    }
    drawTools();
    if (how !== "tail") {
      ownTop = 0;
      await pager?.turn(how === "anew" ? null : how, signal);
      return;
    }
    await pager.tail(signal, { isHeld, maySkip: isNewestFirst() && !controls.isFiltered() });
    for (const row of await pager.settle(signal)) if (!aside.hidden && aside.dataset.record === idOf(row)) openRecord(row);
  }

  function drawTools() {
    const isTurning = Boolean(running) && running.how !== "tail";
    older.disabled = isTurning || !pager?.hasOlder;
    newer.disabled = isTurning || !pager?.hasNewer;
    save.disabled = isTurning || isExporting || !pager?.rows.length;
    if (produce) produce.disabled = !controls.hasTopic();
    stop.hidden = progress.hidden = !running?.isSlow;
    if (pager?.last) progress.value = pager.progress;
    else progress.removeAttribute("value");
    controls.busy(isTurning && !running.isSlow);
  }

  // `state` is "running", "done", "stopped" or "failed".
  function draw(state, hasTailed) {
    if (state === "running" && running.how === "tail") return;
    const { rows } = pager;
    const isFiltered = controls.isFiltered();
    if (pager.wasRecreated && !rows.includes(openRow)) hideRecord();
    notices.show(warnings(pager));
    setParameters({ page: placeText(pager.place) });
    resume.hidden = !(isLive() && pager.hasNewer && isHeld());
    const summary = isFiltered
      ? `${rows.length && !pager.found ? "No more records" : plural(pager.found, "record")} found in ${count(pager.scanned)} scanned${extent(pager, state, isLive())}`
      : `${plural(rows.length, "record")} of ${plural(pager.offsets, "offset")}`;
    said.textContent = summary + (isLive() ? pace(pager, !resume.hidden) : "");
    if (!rows.length) blank(...absence(pager, state, isFiltered));
    // From the oldest record, the list stays at its top until those rows are pushed out. Then it follows its end.
    const follows = hasTailed && !isNewestFirst() && (pager.isFull || table.body.scrollTop > 0) && !isReading();
    table.setRows(isNewestFirst() ? [...rows].reverse() : rows);
    if (follows) {
      table.body.scrollTop = table.body.scrollHeight;
      ownTop = table.body.scrollTop;
    }
    drawTools();
  }

  const blank = (...lines) => replace(table.blank, empty(...lines));

  const turn = (how) => {
    // The pages of what was asked before are not those of what the form says.
    if (controls.isEdited()) return controls.submitEdits();
    if (how === "older") setLive(false);
    table.body.scrollTop = 0;
    return ask(how);
  };

  function openRecord(row) {
    if (!pager?.last) return;
    openRow = row;
    setParameters({ record: idOf(row) });
    const { source } = pager;
    const resend = () => sendAgain(source, row, showProduced);
    const load = () => pager.whole(row.partition, row.offset, life.signal);
    detail(aside, row, { load, close, resend: facts.write && !row.unreadable ? resend : null });
    aside.parentElement.classList.add("open");
    table.draw(false);
    if (getComputedStyle(aside).position === "fixed") aside.focus();
  }

  // The record of a link may be on another page.
  async function openLinked(id) {
    const [, partition, offset] = /^(\d+)-(\d+)$/.exec(id) ?? [];
    if (!offset || life.signal.aborted || !pager?.last || current().parameters.get("record") !== id) return;
    const row = pager.rows.find((each) => idOf(each) === id) ?? await pager.whole(Number(partition), integer(offset), life.signal);
    if (row) openRecord(row);
    else say("The linked record no longer exists.");
  }

  function hideRecord() {
    aside.hidden = true;
    aside.parentElement.classList.remove("open");
    table.draw(false);
  }

  function close() {
    hideRecord();
    setParameters({ record: "" });
    table.body.focus();
  }

  life.on(document, "keydown", (event) => event.key === "Escape" && !aside.hidden && !event.target.closest("input, select, textarea, dialog") && close());
  life.signal.addEventListener("abort", () => running?.controller.abort());
  live.setAttribute("aria-pressed", String(isLive()));
  await poll(life, TOPICS_MS, controls.load, { maxMs: 60_000 });
  const wanted = current().parameters.get("record");
  const first = ask("anew").then(() => openLinked(wanted)).catch((error) => error.name === "AbortError" || notices.show([["bad", error.message]]));
  // A search can take long, and the view is usable meanwhile.
  if (!controls.isFiltered()) await first;
  poll(life, TAIL_MS, follow);
}

// How far a search has come. It claims the end only if every partition was read.
function extent({ last, hasMore, isBackward, progress }, state, isLive) {
  if (state === "running") return `, searching (${Math.floor(100 * progress)} %)`;
  if (state !== "done") return `, stopped at ${Math.floor(100 * progress)} %`;
  if (last.left_out || Object.keys(last.problems).length) return ", not in all partitions";
  if (hasMore) return isLive && !isBackward ? "" : `. More to search: press ${isBackward ? "Older" : "Newer"}`;
  return isBackward ? ", back to the oldest" : ", to the end";
}

// Whether Live shows the newest records.
function pace({ behind, hasSkipped }, isHeld) {
  if (isHeld) return `. Live waits while you read: it is ${plural(behind, "offset")} behind`;
  if (behind > 0) return `. Live is ${plural(behind, "offset")} behind`;
  return hasSkipped ? ". Live skipped records to keep up; Older shows them" : "";
}

function absence({ last, hasMore, offsets, isBackward, scanned, unsearched }, state, isFiltered) {
  if (state === "running") return ["Searching …", "Matches appear here as they are found."];
  if (Object.keys(last.problems).length) return ["Nothing to show", "Not all partitions could be read."];
  if (unsearched) return [scanned ? "Not all records were searched" : "Nothing was searched", "The notes above give the reason."];
  if (hasMore) return ["Nothing found so far", `${isBackward ? "Older" : "Newer"} continues from here.`];
  if (offsets === 0) return ["This topic has no records", "Send one with odradek produce TOPIC or any producer. With Live on, it appears immediately."];
  return isFiltered ? ["No matches", "A record must match all of the filters, and case matters in text. Write bytes as 01 a3 18, and a header as name=text."] : ["No records here", "Choose another start, or turn on Live to wait for new records."];
}
