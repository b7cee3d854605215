// A table of any length: the rows in sight are elements, all others are numbers in an array.
//
// columns: { key, label, width, num, phone, merged, wraps, value(row), cell(row), phoneCell(row) }; `sort: false` makes a column no button.
// A table that lacks room for all columns is compact: its cells have second lines, which replace the `merged` columns, and it
// leaves out those with `phone: false`, from the right until the rest fits. A phone has none of them.
// A `short` table has all its rows in the page's flow, each as high as it needs.
// In the others, all rows grow to the highest that was seen. A cell is a text or a node; one with a name in it always wraps.
// The order stands in the address, and the history keeps the place.

import { h, replace, update } from "./dom.js";
import { current, places, setParameters } from "./router.js";
import { empty } from "./widgets.js";

const SPARE = 6;
// A column of numbers widens for a text that is longer than this, so that no digit is cut off.
const SHORT_NUMBER = 9;
const DIGIT_PX = 8.5;
const GAP_PX = 16;
// The room that a column of flexible width needs for each `fr`, up to two.
const FRACTION_PX = 80;
const phone = matchMedia("(max-width: 720px)");
const natural = new Intl.Collator("en", { numeric: true });

const isNumber = (value) => typeof value === "number" || typeof value === "bigint";

// Unknown values come last in both directions.
function compare(left, right, direction) {
  if (left === null || right === null) return (left === null) - (right === null);
  return direction * (isNumber(left) && isNumber(right) ? (left > right) - (left < right) : natural.compare(left, right));
}

const pixelsOf = (width) => Number(/(\d+)px/.exec(width)?.[1] ?? 0);
const leastWidth = ({ width = "1fr" }) => pixelsOf(width) || FRACTION_PX * Math.min(2, /([\d.]+)fr/.exec(width)[1]);
const isOptional = (column) => column.phone === false;

// The columns for a table of this width, which is 0 outside the document.
function fitting(all, room) {
  const fits = (columns) => !phone.matches && (!room || columns.reduce((sum, column) => sum + leastWidth(column) + GAP_PX, GAP_PX) <= room);
  if (fits(all)) return all;
  const columns = all.filter((column) => !column.merged);
  while (!fits(columns) && columns.some(isOptional)) columns.splice(columns.findLastIndex(isOptional), 1);
  return columns;
}

export class Table {
  // options: { label, columns, life, open(row) -> address, key(row), empty, all(), foot(rows), order, short }; `all` is how
  // many rows there are before a filter, so that one that nothing fits is not taken for a cluster with nothing in it.
  constructor(options) {
    this.options = options;
    this.rows = [];
    this.unsorted = null;
    this.shown = new Map();
    this.spare = [];
    this.here = -1;
    this.lengths = new Map();
    this.order = options.fixed ? null : (current().parameters.get("sort") ?? options.order ?? null);
    this.head = h("div", { class: "thead row", role: "row" });
    this.space = h("div", { class: "tspace", role: "presentation" });
    this.body = h("div", { class: "tbody", tabindex: "0", role: "presentation", "aria-label": options.label }, this.space);
    this.foot = h("div", { class: "tfoot", hidden: true });
    this.blank = h("div", { class: "tblank", hidden: true }, options.empty ?? "");
    this.element = h(
      "div",
      { class: `table${options.short ? " short" : ""}`, role: "table", "aria-label": options.label },
      this.head, this.body, this.blank, this.foot,
    );
    const { life } = options;
    life.on(this.body, "scroll", () => this.later(), { passive: true });
    life.on(this.body, "keydown", (event) => this.key(event));
    life.on(this.body, "focus", () => this.body.matches(":focus-visible") && this.here < 0 && this.move(Math.ceil(this.body.scrollTop / this.height)));
    life.on(this.space, "click", (event) => this.click(event));
    life.on(phone, "change", () => this.columnsChanged());
    const watcher = new ResizeObserver(() => this.later());
    watcher.observe(this.body);
    const kept = places();
    // Until the table has rows in the page.
    this.formerPlace = kept.get(options.label);
    life.signal.addEventListener("abort", () => {
      watcher.disconnect();
      kept.set(options.label, this.formerPlace ?? this.place());
    });
    this.columnsChanged();
  }

  place() {
    const row = this.rows[this.here];
    return { top: this.body.scrollTop / this.height, here: row && this.options.key?.(row), hasFocus: document.activeElement === this.body };
  }

  returnTo({ top, here, hasFocus }) {
    this.formerPlace = null;
    this.body.scrollTop = top * this.height;
    if (here === undefined) return;
    this.here = this.rows.findIndex((row) => this.options.key(row) === here);
    if (hasFocus) this.body.focus({ preventScroll: true });
  }

  columnsChanged() {
    this.element.style.removeProperty("--row");
    this.columns = fitting(this.options.columns, this.element.clientWidth);
    this.isCompact = this.columns !== this.options.columns;
    this.element.classList.toggle("compact", this.isCompact);
    const small = this.isCompact && !this.columns.some(isOptional);
    this.widths = this.columns.map((column) => (small && column.phoneWidth) || column.width || "minmax(0, 1fr)");
    this.setWidths();
    this.shown.clear();
    this.spare = [];
    this.space.replaceChildren();
    this.drawHead();
    this.later();
  }

  setWidths() {
    const needed = this.columns.map((column, place) => {
      const pixels = Math.ceil((this.lengths.get(column) ?? 0) * DIGIT_PX);
      return pixels > pixelsOf(this.widths[place]) ? `${pixels}px` : null;
    });
    // The other columns of fixed width give up the space.
    const widths = this.widths.map((width, place) => needed[place] ?? (needed.some(Boolean) ? width.replace(/^\d+px$/, "minmax(0, $&)") : width));
    this.element.style.setProperty("--columns", widths.join(" "));
  }

  drawHead() {
    const [key, down] = this.order?.startsWith("-") ? [this.order.slice(1), true] : [this.order, false];
    const sorted = (column) => (column.key !== key ? "none" : down ? "descending" : "ascending");
    replace(
      this.head,
      this.columns.map((column) => {
        const label = column.sort === false || this.options.fixed
          ? h("span", { class: "plain" }, column.label)
          : h("button", { type: "button", onclick: () => this.sortBy(column) }, column.label,
            h("span", { class: "mark", "aria-hidden": "true" }, sorted(column) === "ascending" ? "▲" : "▼"));
        return h("div", { class: `th clip${column.num ? " num" : ""}`, role: "columnheader", "aria-sort": sorted(column) }, label);
      }),
    );
  }

  sortBy(column) {
    const first = column.num ? `-${column.key}` : column.key;
    const second = column.num ? column.key : `-${column.key}`;
    this.order = this.order === first ? second : this.order === second ? null : first;
    setParameters({ sort: this.order });
    this.drawHead();
    this.head.children[this.columns.indexOf(column)].firstChild.focus();
    this.setRows(this.unsorted);
  }

  setRows(rows) {
    const { key } = this.options;
    const before = this.here >= 0 && key ? key(this.rows[this.here] ?? {}) : null;
    const refocus = this.focusKeeper();
    this.unsorted = rows;
    this.rows = rows;
    if (this.order) {
      const down = this.order.startsWith("-");
      const column = this.options.columns.find((each) => each.key === this.order.replace(/^-/, ""));
      if (column) {
        const value = column.value ?? ((row) => row[column.key]);
        this.rows = [...rows].sort((a, b) => compare(value(a) ?? null, value(b) ?? null, down ? -1 : 1));
      }
    }
    if (before !== null) this.here = this.rows.findIndex((row) => key(row) === before);
    this.space.setAttribute("aria-rowcount", rows.length);
    const isEmpty = rows.length === 0;
    this.blank.hidden = !isEmpty;
    if (isEmpty && this.options.all) update(this.blank, this.options.all() ? empty("No matches", "Change or clear the filter.") : this.options.empty.cloneNode(true));
    this.body.hidden = isEmpty;
    this.head.hidden = isEmpty;
    const text = this.options.foot?.(this.rows) ?? "";
    this.foot.hidden = !text;
    update(this.foot, text);
    this.draw(true);
    refocus();
  }

  // A function that gives the focus back to the link or button that has it now, wherever its row has moved.
  focusKeeper() {
    const { key } = this.options;
    const cell = document.activeElement?.closest(".td");
    if (!key || !this.space.contains(cell)) return () => {};
    const wanted = key(this.rows[cell.parentElement.dataset.index]);
    const place = [...cell.parentElement.children].indexOf(cell);
    return () => {
      const row = this.shown.get(this.rows.findIndex((each) => key(each) === wanted));
      (row?.children[place].querySelector("a, button") ?? this.body).focus({ preventScroll: true });
    };
  }

  // New values for the rows that are there, in the order that they have.
  refresh() {
    if (this.order && this.unsorted) this.setRows(this.unsorted);
    else this.draw(true);
  }

  later() {
    if (this.waiting) return;
    this.waiting = requestAnimationFrame(() => {
      this.waiting = 0;
      this.draw(false);
    });
  }

  draw(anew) {
    if (fitting(this.options.columns, this.element.clientWidth).length !== this.columns.length) this.columnsChanged();
    const height = parseFloat(getComputedStyle(this.element).getPropertyValue("--row")) || 38;
    const all = this.options.short;
    const top = this.body.scrollTop / this.height;
    if (!all) this.space.style.height = `${this.rows.length * height}px`;
    if (top && height !== this.height) this.body.scrollTop = top * height;
    this.height = height;
    if (this.formerPlace && this.rows.length && this.body.clientHeight) this.returnTo(this.formerPlace);
    const from = all ? 0 : Math.max(0, Math.floor(this.body.scrollTop / height) - SPARE);
    const seen = all ? this.rows.length : Math.ceil((this.body.clientHeight || 600) / height) + 2 * SPARE;
    const to = Math.min(this.rows.length, from + seen);
    this.element.classList.toggle("scrolls", !all && this.rows.length * height > this.body.clientHeight);
    for (const [index, element] of this.shown) {
      if (index < from || index >= to) {
        this.shown.delete(index);
        this.spare.push(element);
      }
    }
    for (let index = from; index < to; index += 1) {
      const isNew = !this.shown.has(index);
      if (isNew) this.shown.set(index, this.spare.pop() ?? this.makeRow());
      // A table that was filled outside the document did not know the height of its rows.
      if (!all) this.shown.get(index).style.transform = `translateY(${index * height}px)`;
      if (isNew || anew) this.fillRow(this.shown.get(index), index);
      this.shown.get(index).classList.toggle("here", index === this.here);
    }
    for (const element of this.spare) element.remove();
    this.spare.length = Math.min(this.spare.length, 2 * SPARE);
    const needed = all ? 0 : Math.max(0, ...[...this.space.querySelectorAll(".td")].map((cell) => cell.offsetHeight));
    if (needed > height) {
      this.element.style.setProperty("--row", `${needed}px`);
      this.draw(false);
    } else {
      this.options.onShow?.(this.rows.slice(from, to));
    }
  }

  makeRow() {
    const cells = this.columns.map((column) => h("div", { class: `td${column.num ? " num" : ""}${column.wraps ? " wraps" : ""}`, role: "cell" }));
    return h("div", { class: "row", role: "row" }, cells);
  }

  fillRow(element, index) {
    const row = this.rows[index];
    this.columns.forEach((column, place) => {
      const cell = element.children[place];
      const make = (this.isCompact && column.phoneCell) || column.cell;
      const content = make ? make(row) : row[column.key];
      update(cell, content instanceof Node ? content : String(content ?? ""));
      if (column.num && cell.textContent.length > (this.lengths.get(column) ?? SHORT_NUMBER) && /^[\d,]{10}/.test(cell.textContent)) {
        this.lengths.set(column, cell.textContent.length);
        this.setWidths();
      }
    });
    element.classList.toggle("link", Boolean(this.options.open));
    element.setAttribute("aria-rowindex", index + 1);
    element.dataset.index = index;
    if (!element.isConnected) this.space.append(element);
  }

  click(event) {
    if (event.target.closest("a, button, input") || !this.options.open || String(getSelection())) return;
    const row = event.target.closest(".row");
    if (row) this.follow(Number(row.dataset.index));
  }

  follow(index) {
    const row = this.rows[index];
    if (!row || !this.options.open) return;
    const target = this.options.open(row);
    if (typeof target === "string") location.hash = target;
  }

  move(index) {
    if (!this.rows.length) return;
    const next = Math.max(0, Math.min(this.rows.length - 1, index));
    this.here = next;
    const top = next * this.height;
    this.body.scrollTop = Math.min(top, Math.max(this.body.scrollTop, top + this.height - this.body.clientHeight));
    this.draw(false);
    // The page may have to scroll too.
    this.shown.get(next)?.scrollIntoView({ block: "nearest" });
    this.options.onHere?.(this.rows[next]);
  }

  key(event) {
    if (event.ctrlKey || event.metaKey || event.altKey || event.target !== this.body) return;
    const page = Math.max(1, Math.floor(Math.min(this.body.clientHeight, innerHeight) / this.height) - 1);
    const steps = { __proto__: null, ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity };
    if (event.key in steps) this.move(Math.min(this.rows.length, Math.max(0, this.here + steps[event.key])));
    else if (event.key === "Enter" && this.here >= 0) this.follow(this.here);
    else return;
    event.preventDefault();
    event.stopPropagation();
  }
}
