// Who is writing and reading: the clients of all brokers, with their bytes of the last five minutes.

import { get } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { atLeast, bytes, count, NONE, plural } from "../lib/format.js";
import { pollOne, refresh } from "../lib/live.js";
import { current, textFilter } from "../lib/router.js";
import { Table } from "../lib/table.js";
import { choice, empty, filter, head, Notices, twoLines } from "../lib/widgets.js";

export const title = "Clients";
const ROWS = [["", "Each client"], ["users", "Each user"]];
const WHOSE = [["", "Without brokers"], ["1", "With brokers"]];

const name = (text) => h("span", { class: "name", title: text }, text || NONE);
const size = (key) => (row) => h("span", { title: `${count(row[key])} bytes` }, atLeast(bytes(row[key]), row.isPartial));

function columns(byUser) {
  const ofClients = [
    { key: "address", label: "Address", width: "minmax(0, 1fr)", merged: true, cell: (row) => h("span", { class: "mono muted", title: row.address }, row.address) },
    { key: "id", label: "Client id", width: "minmax(0, 1.6fr)", merged: true, cell: (row) => name(row.id) },
    { key: "software", label: "Software", width: "minmax(0, 1.4fr)", phone: false, cell: (row) => h("span", { title: row.software }, row.software || NONE) },
  ];
  return [
    { key: "principal", label: "Principal", width: "minmax(0, 1.6fr)", cell: (row) => name(row.principal), phoneCell: (row) => twoLines(name(row.principal), byUser ? null : `${row.id || NONE} from ${row.address}`) },
    ...(byUser ? [] : ofClients),
    { key: "brokers", label: "Brokers", width: "64px", phone: false },
    { key: "open", label: "Open", width: "48px", phone: false, num: true, cell: (row) => count(row.open) },
    { key: "closed", label: "Closed", width: "56px", phone: false, num: true, cell: (row) => count(row.closed) },
    { key: "in", label: "Bytes in", width: "84px", phoneWidth: "84px", num: true, cell: size("in") },
    { key: "out", label: "Bytes out", width: "84px", phoneWidth: "84px", num: true, cell: size("out") },
  ];
}

function rowsOf(answer) {
  const isPartial = Object.keys(answer.silent).length > 0;
  return answer.clients.map(([names, brokers, open, closed, sent, received]) => {
    const [principal, address, id, software, version] = names;
    return {
      key: JSON.stringify(names), text: names.join(" "), principal, address, id, brokers: brokers.join(", "),
      software: [...new Set([software, version])].join(" "), open, closed, in: sent, out: received, isPartial,
    };
  });
}

function chosen(rows) {
  const matches = textFilter();
  return rows.filter((row) => matches(row.text));
}

export async function show({ page, main, life }) {
  main.className = "fixed";
  const notices = new Notices();
  let found = [];
  const byUser = current().parameters.get("by") === "users";
  const noun = byUser ? "user" : "client";
  const table = new Table({
    label: "Clients", life, key: (row) => row.key, columns: columns(byUser), all: () => found.length,
    foot: (rows) => (rows.length === found.length ? plural(rows.length, noun) : `${count(rows.length)} of ${plural(found.length, noun)}`),
    empty: empty("No clients", "No broker has listed any."),
  });
  const draw = () => table.setRows(chosen(found));
  // Users have other columns, so the view is built again.
  const rebuild = () => dispatchEvent(new HashChangeEvent("hashchange"));
  const tools = [filter(life, "Filter clients", draw), choice(life, "Which rows", "by", ROWS, rebuild), choice(life, "Which connections", "brokers", WHOSE, refresh)];
  replace(page, head({ title, sub: "The last five minutes", tools }), notices.element, table.element);

  async function load() {
    const brokers = Number(current().parameters.get("brokers") === "1");
    const answer = await get("clients", { users: Number(byUser), brokers }, life.signal);
    found = rowsOf(answer);
    notices.show([notices.silent(answer.silent, "clients")]);
    draw();
  }

  await pollOne({ page, life }, 5000, load, (text) => [head({ title }), empty("You are not authorized to list clients", text)]);
}
