// All client quotas: of users, client ids and IP addresses.

import { h } from "../lib/dom.js";
import { digits } from "../lib/exact.js";
import { bytes } from "../lib/format.js";
import { empty, twoLines } from "../lib/widgets.js";
import { showList } from "./access.js";

export const title = "Quotas";
const TYPES = [["user", "user"], ["client-id", "client id"], ["ip", "IP"]];
const UNITS = {
  __proto__: null,
  producer_byte_rate: (value) => `${bytes(value)}/s`,
  consumer_byte_rate: (value) => `${bytes(value)}/s`,
  request_percentage: (value) => `${digits(value)} %`,
  controller_mutation_rate: (value) => `${digits(value)} partitions/s`,
  connection_creation_rate: (value) => `${digits(value)} connections/s`,
};
const KINDS = [["", "All quotas"], ...Object.keys(UNITS).map((key) => [key, key])];

const limit = (row) => (row.value === null ? "unlimited" : UNITS[row.kind]?.(row.value) ?? digits(row.value));

// The default entity must not look like one whose name is "default".
function entityCell({ entity, name }) {
  const parts = TYPES.filter(([type]) => type in entity).map(([type, label], index) => [index ? ", " : null,
    entity[type] === null ? h("span", { class: "muted" }, `default ${label}`) : [h("span", { class: "muted" }, `${label} `), h("span", { class: "name" }, entity[type])]]);
  return h("span", { title: name }, parts);
}

const nameOf = (entity) => TYPES.filter(([type]) => type in entity).map(([type, label]) => (entity[type] === null ? `default ${label}` : `${label} ${entity[type]}`)).join(", ");

const COLUMNS = [
  { key: "name", label: "Applies to", width: "minmax(0, 2fr)", cell: (row) => twoLines(entityCell(row), row.kind) },
  { key: "kind", label: "Quota", width: "minmax(0, 1fr)", merged: true, cell: (row) => h("span", { class: "mono" }, row.kind) },
  { key: "value", label: "Limit per broker", width: "160px", phoneWidth: "124px", num: true, cell: (row) => h("span", { title: digits(row.value ?? "") }, limit(row)) },
];

export const show = (view) => showList(view, {
  name: "quotas", label: "Quotas", noun: "quota", columns: COLUMNS, kinds: KINDS,
  none: empty("There are no client quotas", "No user, client id or IP address is throttled. Quotas are set with odradek configs."),
  rowsOf: (response) => response.quotas.map(([entity, kind, value]) => {
    const name = nameOf(entity);
    return { entity, kind, value, name, text: `${name} ${kind}` };
  }).sort((a, b) => (a.name < b.name ? -1 : Number(a.name > b.name))),
});
