// The records that the record browser shows: all matches between two sets of cursors, with one cursor for each partition.

import { post } from "./api.js";
import { integer, largest, minus, plus, smallest, total } from "./exact.js";

export const LIMIT = 100;
const TAIL_LIMIT = 200;
const KEPT = 2000;
const UNFILTERED = { key: "", text: "", header: "", field: "" };

export const idOf = (row) => `${row.partition}-${row.offset}`;

// The offsets between two sets of cursors.
const distance = (from, to) => total(Object.keys(to).filter((each) => each in from).map((each) => largest([0, minus(to[each], from[each])])));

const lowest = (cursors, others) => Object.fromEntries(Object.entries(cursors).map(([each, offset]) => [each, smallest([offset, others?.[each] ?? offset])]));

// A later page in an address: its direction, the topic's id and the cursors that it starts at.
export const placeText = (place) => place && [place.direction, place.topic_id, ...Object.entries(place.cursors).map((pair) => pair.join("-"))].join("_");

export function placeOf(text) {
  if (!text) return null;
  if (!/^(older|newer)_[0-9a-f]{32}(_\d+-\d+)+$/.test(text)) throw new Error("The link's page cannot be read. Press Show to start again.");
  const [direction, topic_id, ...pairs] = text.split("_");
  return { direction, topic_id, cursors: Object.fromEntries(pairs.map((pair) => pair.split("-").map(integer))) };
}

export class Pager {
  // `wanted` is the request for the first page, and `place` a later page to show instead. `changed` is called after
  // each response.
  constructor(wanted, changed, place = null) {
    this.wanted = wanted;
    this.changed = changed;
    this.place = place;
    // Oldest first.
    this.rows = [];
    this.last = null;
    this.begins = this.cursors = null;
    this.isBackward = place ? place.direction === "older" : wanted.start === "end";
    this.found = this.scanned = this.unsearched = 0;
    this.wasRecreated = this.hasSkipped = false;
    this.schemaProblem = null;
  }

  get hasOlder() {
    return Boolean(this.last) && distance(this.last.firsts, this.begins) > 0;
  }

  get hasNewer() {
    return this.behind > 0;
  }

  // The offsets after this page.
  get behind() {
    return this.last ? distance(this.cursors, this.last.ends) : 0;
  }

  // Whether more records would push out the oldest rows.
  get isFull() {
    return this.rows.length + TAIL_LIMIT > KEPT;
  }

  get hasMore() {
    return this.isBackward ? this.hasOlder : this.hasNewer;
  }

  get offsets() {
    return distance(this.last.firsts, this.last.ends);
  }

  // The part of the way to the topic's end, or back to its start, that this page has covered.
  get progress() {
    const { firsts, ends } = this.last;
    const [done, left] = [distance(this.begins, this.cursors), this.isBackward ? distance(firsts, this.begins) : distance(this.cursors, ends)];
    return left ? Number(done) / Number(plus(done, left)) : 1;
  }

  // Reads the first page, or the next "older" or "newer" one, until it is full or the records end.
  // The present rows stay until another is found.
  async turn(direction, signal) {
    if (direction) this.isBackward = direction === "older";
    Object.assign(this, { found: 0, scanned: 0, unsearched: 0, wasRecreated: false, hasSkipped: false, schemaProblem: null });
    const place = direction ? this.placeOfNext(this.isBackward) : this.place;
    do {
      const response = await this.request(this.isBackward, LIMIT - this.found, signal);
      if (!this.found && response.records.length) {
        if (this.rows.length) Object.assign(this, { rows: [], begins: place.cursors, cursors: place.cursors });
        this.place = place;
      }
      this.add(this.isBackward, response);
    } while (this.last.more && !this.last.full && this.found < LIMIT);
  }

  // Adds newer records to the page, or while `isHeld()` only learns how many there are.
  // With `maySkip`, a page starts again at the newest records if its backlog is more than it keeps. A smaller one
  // says nothing of whether the page can keep up, because records arrive in bursts.
  async tail(signal, { isHeld, maySkip }) {
    const wasHeld = isHeld();
    const response = await this.request(false, wasHeld ? 2 : TAIL_LIMIT, signal, wasHeld && UNFILTERED);
    const skips = maySkip && !wasHeld && !response.recreated && distance(response.cursors, response.ends) > KEPT;
    const newest = skips && await this.request(true, TAIL_LIMIT, signal, { start: "end" });
    if (wasHeld || isHeld()) {
      Object.assign(this.last, { firsts: response.firsts, ends: response.ends });
      this.dropDeleted();
      return;
    }
    if (newest) Object.assign(this, { rows: [], begins: null, cursors: null, hasSkipped: true });
    if (response.records.length) this.place = null;
    this.add(skips, newest || response);
  }

  placeOfNext(isBackward) {
    return { direction: isBackward ? "older" : "newer", topic_id: this.last.topic_id, cursors: isBackward ? this.begins : this.cursors };
  }

  async request(isBackward, limit, signal, overrides) {
    const place = this.last ? this.placeOfNext(isBackward) : this.place;
    const response = await post("records", { ...this.wanted, ...(place && { start: "cursors", ...place }), ...overrides, limit }, signal);
    signal.throwIfAborted();
    return response;
  }

  add(isBackward, response) {
    if (response.recreated) Object.assign(this, { rows: [], begins: null, cursors: null, place: null, found: 0, scanned: 0, unsearched: 0, wasRecreated: true });
    this.last = response;
    this.found += response.records.length;
    this.scanned += response.scanned;
    this.unsearched += response.unsearched;
    this.schemaProblem ??= response.schema_problem;
    this.rows = isBackward ? [...response.records, ...this.rows] : [...this.rows, ...response.records];
    this.begins = lowest(response.begins, this.begins);
    // The cursor of a partition whose leader has not responded before lies beyond its end.
    this.cursors = isBackward ? lowest({ ...response.cursors, ...this.cursors }, response.ends) : response.cursors;
    for (const row of this.rows.splice(0, this.rows.length - KEPT)) this.begins[row.partition] = plus(row.offset, 1);
    this.dropDeleted();
    this.changed();
  }

  // Removes the rows below their partitions' first offsets.
  dropDeleted() {
    this.rows = this.rows.filter((row) => row.offset >= (this.last.firsts[row.partition] ?? 0));
  }

  // One record, with up to 1 MiB of its key and value; null if it no longer exists.
  async whole(partition, offset, signal) {
    const { topic_id, records: [record] } = await post("records", { ...this.wanted, ...UNFILTERED, partition, start: "offset", value: offset, limit: 1 }, signal);
    return topic_id === this.last.topic_id && record?.offset === offset ? record : null;
  }

  // Reads the rows of open transactions again, and returns those whose outcome is now known.
  async settle(signal) {
    const pending = this.rows.filter((row) => row.transaction === "pending");
    if (!pending.length) return [];
    const cursors = {};
    for (const { partition, offset } of pending) cursors[partition] = smallest([offset, cursors[partition] ?? offset]);
    const response = await post("records", { ...this.wanted, start: "cursors", cursors, limit: LIMIT }, signal);
    const outcomes = new Map(response.records.map((row) => [idOf(row), row.transaction]));
    const settled = pending.filter((row) => (outcomes.get(idOf(row)) ?? "pending") !== "pending");
    for (const row of settled) row.transaction = outcomes.get(idOf(row));
    return settled;
  }

  // The topic as requests for original records name it.
  get source() {
    return { topic: this.wanted.topic, topic_id: this.last.topic_id };
  }
}
