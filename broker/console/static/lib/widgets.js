// The small parts that views share.

import { h, replace, s, update } from "./dom.js";
import { plural, time } from "./format.js";
import { aclAddress, current, setParameters, transactionAddress } from "./router.js";

const MAX_BLOCKERS = 3;
const MARKS = { __proto__: null, good: "●", warn: "▲", bad: "■", idle: "○" };

// A state has a shape beside its colour.
export function state(kind, label) {
  return h("span", { class: `state ${kind === "idle" ? "faint" : kind}` }, h("i", { "aria-hidden": "true" }, MARKS[kind]), label);
}

export const button = (label, onclick, kind) => h("button", { type: "button", class: kind, onclick }, label);

export const tag = (text) => h("span", { class: "tag" }, text);

// A compact table has few columns, so a cell there carries a second line.
export const twoLines = (first, second) => h("span", { class: "two-lines" }, first, h("span", { class: "second" }, second));

// Figures at the head of a view. One with an address is a link to what it counts.
export function stats(items) {
  return h("dl", { class: "stats" }, items.filter(Boolean).map(([label, value, note, kind, href]) =>
    h("div", { class: /^[\d,]{12,}$/.test(value) ? "stat long" : "stat" }, h("dt", null, label),
      h("dd", { class: kind ?? null, title: String(value) }, href ? h("a", { href }, value) : value), note ? h("small", null, note) : null)));
}

// The last values of a series as a line with room for `length` of them, the newest at the right.
export function spark(values, length) {
  const most = Math.max(...values, 1);
  const points = values.map((value, index) => `${((index + length - values.length) / (length - 1)) * 100},${20 - (value / most) * 18}`).join(" ");
  return s("svg", { class: "spark", viewBox: "0 0 100 20", preserveAspectRatio: "none", "aria-hidden": "true" },
    values.length > 1 ? s("polygon", { points: `${((length - values.length) / (length - 1)) * 100},20 ${points} 100,20` }) : null, s("polyline", { points }));
}

export function facts(items) {
  return h("dl", { class: "facts" }, items.map(([label, value]) => [h("dt", null, label), h("dd", null, value)]));
}

export function empty(title, ...lines) {
  return h("div", { class: "empty" }, h("strong", null, title), lines.map((line) => h("p", null, line)));
}

// An empty list of `things`. With a login, the cluster may have some that it hides from this user.
export function noneYet({ user }, things, ...lines) {
  return user ? empty(`No ${things} that you may see`, "The list has only those that you may describe.", ...lines) : empty(`No ${things} yet`, ...lines);
}

// A link to the ACLs that apply to a resource, if the cluster has an authorizer.
export const aclLink = ({ authorizer }, kind, name) => (authorizer ? h("a", { class: "button", href: aclAddress(kind, name) }, "ACLs") : null);

export function head({ crumb, title, sub, tools }) {
  return h("header", { class: "head" },
    h("div", { class: "title" },
      crumb ? h("div", { class: "crumb" }, h("a", { href: crumb[1] }, crumb[0])) : null,
      h("h1", null, title),
      sub ? h("div", { class: "sub" }, sub) : null),
    tools ? h("div", { class: "tools" }, tools) : null);
}

// The page of something that does not exist, or is denied.
export const absent = (top, way = `All ${top.crumb[0].toLowerCase()}`) => (text) => [head(top), empty(text, h("a", { href: top.crumb[1] }, way))];

export function note(kind, ...content) {
  return h("div", { class: `note ${kind}-note`, role: "status" }, h("span", { class: "state" }, h("i", null, MARKS[kind])), h("span", null, content));
}

// What stands above a view while something is missing from it.
export class Notices {
  constructor() {
    this.element = h("div", { class: "section", hidden: true });
  }

  show(lines) {
    const found = lines.filter(Boolean);
    this.element.hidden = found.length === 0;
    update(this.element, found.map(([kind, ...parts]) => note(kind, ...parts.map((part, index) => (index % 2 ? h("code", null, part) : part)))));
  }

  // Partitions that wait for a replica. Every second part of a line is a command.
  waits(texts) {
    return texts.map((text) => ["bad", ...text.split("`")]);
  }

  // Transactions that have been open for a while, each with a link.
  blockers(transactions = []) {
    const lines = transactions.slice(0, MAX_BLOCKERS).map(([id, startedMs]) => ["warn", [
      "The transaction ", h("a", { href: transactionAddress(id) }, id),
      ` has been open since ${time(startedMs).slice(0, 19)}. Consumers with isolation.level=read_committed wait for its end.`]]);
    const others = transactions.length - lines.length;
    return others ? [...lines, ["warn", [h("a", { href: "#/transactions?kind=Ongoing" }, plural(others, "more open transaction")), "."]]] : lines;
  }

  silent(silent, what) {
    const names = Object.keys(silent ?? {});
    if (!names.length) return null;
    const reasons = [...new Set(Object.values(silent))];
    if (reasons.every((reason) => reason === "CLUSTER_AUTHORIZATION_FAILED")) return null;
    const who = names.length === 1 ? `Broker ${names[0]} does` : `Brokers ${names.join(", ")} do`;
    return ["warn", `${who} not respond, so some ${what} are missing: ${reasons[0]}`];
  }
}

// A filter whose text stands in the address.
export function filter(life, label, changed, name = "q") {
  const input = h("input", { type: name === "q" ? "search" : "text", autocapitalize: "none", placeholder: label, "aria-label": label, value: current().parameters.get(name) ?? "", autocomplete: "off", spellcheck: "false", "data-filter": "" });
  let timer = 0;
  function apply() {
    clearTimeout(timer);
    timer = 0;
    setParameters({ [name]: input.value });
    changed(input.value);
  }
  life.on(input, "input", () => {
    clearTimeout(timer);
    timer = setTimeout(apply, 60);
  });
  // Another control may build the view again from the address, which must have the last keystroke by then.
  life.on(document, "change", () => timer && apply(), { capture: true });
  life.signal.addEventListener("abort", () => clearTimeout(timer));
  return input;
}

export function choice(life, label, name, options, changed) {
  if (!options.some(([key]) => key === current().parameters.get(name))) setParameters({ [name]: "" });
  const value = current().parameters.get(name) ?? options[0][0];
  const select = h("select", { "aria-label": label }, options.map(([key, text]) => h("option", { value: key, selected: key === value }, text)));
  life.on(select, "change", () => {
    setParameters({ [name]: select.value === options[0][0] ? "" : select.value });
    changed(select.value);
  });
  return select;
}

export function tabs(items, here) {
  return h("nav", { class: "tabs" }, items.map(([key, label, address]) =>
    h("a", { href: address, "aria-current": key === here ? "page" : null }, label)));
}

let saidTimer = 0;
export function say(text) {
  let place = document.getElementById("said");
  if (!place) {
    place = h("div", { id: "said", class: "said", role: "status" });
    document.body.append(place);
  }
  replace(place, text).classList.add("there");
  clearTimeout(saidTimer);
  saidTimer = setTimeout(() => place.classList.remove("there"), 4000);
}

export function replicas(partition) {
  return h("span", { class: "replicas" }, partition.replicas.map((id) => {
    const away = !partition.isr.includes(id);
    const leads = id === partition.leader;
    return h("span", { class: `replica${leads ? " leader" : ""}${away ? " away" : ""}`, title: `broker ${id}: ${leads ? "leader" : away ? "not in sync" : "in sync"}` }, id);
  }));
}

export function leader(id) {
  return id < 0 ? state("bad", "none") : String(id);
}
