// The records that the record browser shows: all matches between two sets of cursors, with one cursor for each partition.

import { post } from "./api.js";
import { largest, minus, plus, smallest, total } from "./exact.js";

export const LIMIT = 100;
const TAIL_LIMIT = 200;
const KEPT = 2000;

export const idOf = (row) => `${row.partition}-${row.offset}`;

// The offsets between two sets of cursors.
const distance = (from, to) => total(Object.keys(to).filter((each) => each in from).map((each) => largest([0, minus(to[each], from[each])])));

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
    this.scanned = this.unsearched = 0;
    this.wasRecreated = false;
    this.schemaProblem = null;
  }

  get hasOlder() {
    return Boolean(this.last) && distance(this.last.firsts, this.begins) > 0;
  }

  get hasNewer() {
    return Boolean(this.last) && distance(this.cursors, this.last.ends) > 0;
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
    this.scanned = this.unsearched = 0;
    this.wasRecreated = false;
    this.schemaProblem = null;
    this.found = 0;
    do {
      const from = this.isBackward ? this.begins : this.cursors;
      const response = await this.request(LIMIT - this.found, signal);
      if (!this.found && response.records.length) {
        this.rows = [];
        this.begins = this.cursors = response.recreated ? null : from;
      }
      this.add(response);
    } while (this.last.more && !this.last.full && this.found < LIMIT);
  }

  // Adds newer records to the page.
  async tail(signal) {
    this.isBackward = false;
    this.add(await this.request(TAIL_LIMIT, signal));
  }

  async request(limit, signal) {
    const position = this.last && {
      start: "cursors", topic_id: this.last.topic_id,
      direction: this.isBackward ? "older" : "newer", cursors: this.isBackward ? this.begins : this.cursors,
    };
    const response = await post("records", { ...this.wanted, ...position, limit }, signal);
    signal.throwIfAborted();
    return response;
  }

  add(response) {
    if (response.recreated) Object.assign(this, { rows: [], begins: null, cursors: null, found: 0, scanned: 0, unsearched: 0, wasRecreated: true });
    this.last = response;
    this.found += response.records.length;
    this.scanned += response.scanned;
    this.unsearched += response.unsearched;
    this.schemaProblem ??= response.schema_problem;
    this.rows = this.isBackward ? [...response.records, ...this.rows] : [...this.rows, ...response.records];
    this.begins = { ...response.begins, ...(this.isBackward ? null : this.begins) };
    this.cursors = { ...response.cursors, ...(this.isBackward ? this.cursors : null) };
    for (const row of this.rows.splice(0, this.rows.length - KEPT)) this.begins[row.partition] = plus(row.offset, 1);
    this.changed();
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
