// The records that the record browser shows: all matches between two sets of cursors, with one cursor for each partition.

import { post } from "./api.js";
import { largest, minus, plus, smallest, total } from "./exact.js";

export const LIMIT = 100;
const TAIL_LIMIT = 200;
const KEPT = 2000;

export const idOf = (row) => `${row.partition}-${row.offset}`;

// The offsets between two sets of cursors.
const distance = (from, to) => total(Object.keys(to).filter((each) => each in from).map((each) => largest([0, minus(to[each], from[each])])));

const lowest = (cursors, others) => Object.fromEntries(Object.entries(cursors).map(([each, offset]) => [each, smallest([offset, others?.[each] ?? offset])]));

export class Pager {
  // `wanted` is the request for the first page. `changed` is called after each response.
  constructor(wanted, changed) {
    this.wanted = wanted;
    this.changed = changed;
    // Oldest first.
    this.rows = [];
    this.last = null;
    this.begins = this.cursors = null;
    this.isBackward = wanted.start === "end";
    this.found = this.scanned = this.unsearched = 0;
    this.wasRecreated = false;
    this.schemaProblem = null;
  }

  get hasOlder() {
    return Boolean(this.last) && distance(this.last.firsts, this.begins) > 0;
  }

  get hasNewer() {
    return Boolean(this.last) && distance(this.cursors, this.last.ends) > 0;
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
    Object.assign(this, { found: 0, scanned: 0, unsearched: 0, wasRecreated: false, schemaProblem: null });
    const from = this.isBackward ? this.begins : this.cursors;
    do {
      const response = await this.request(this.isBackward, LIMIT - this.found, signal);
      if (!this.found && response.records.length && this.rows.length) Object.assign(this, { rows: [], begins: from, cursors: from });
      this.add(this.isBackward, response);
    } while (this.last.more && !this.last.full && this.found < LIMIT);
  }

  // Adds newer records to the page.
  async tail(signal) {
    this.add(false, await this.request(false, TAIL_LIMIT, signal));
  }

  async request(isBackward, limit, signal) {
    const position = this.last && {
      start: "cursors", topic_id: this.last.topic_id,
      direction: isBackward ? "older" : "newer", cursors: isBackward ? this.begins : this.cursors,
    };
    const response = await post("records", { ...this.wanted, ...position, limit }, signal);
    signal.throwIfAborted();
    return response;
  }

  add(isBackward, response) {
    if (response.recreated) Object.assign(this, { rows: [], begins: null, cursors: null, found: 0, scanned: 0, unsearched: 0, wasRecreated: true });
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
    this.changed();
  }

  // One record, with up to 1 MiB of its key and value; null if it no longer exists.
  async whole(partition, offset, signal) {
    const unfiltered = { ...this.wanted, key: "", text: "", header: "", field: "" };
    const { topic_id, records: [record] } = await post("records", { ...unfiltered, partition, start: "offset", value: offset, limit: 1 }, signal);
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
