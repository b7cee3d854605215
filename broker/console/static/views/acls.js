// All ACLs of the cluster.

import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { aclAddress, current, filterText, textFilter } from "../lib/router.js";
import { empty, filter, state, tag, twoLines } from "../lib/widgets.js";
import { showList } from "./access.js";

export const title = "ACLs";
const KINDS = [["", "All resource types"], ["Topic", "Topics"], ["Group", "Groups"], ["Cluster", "Cluster"],
  ["TransactionalId", "Transactional ids"], ["DelegationToken", "Delegation tokens"], ["User", "Users"]];

const permission = (row) => state(row.permission === "Deny" ? "bad" : "good", row.permission);

const COLUMNS = [
  { key: "principal", label: "Principal", width: "minmax(0, 2fr)", phoneWidth: "minmax(0, 1.2fr)",
    cell: (row) => twoLines(h("span", { class: "name", title: row.principal }, row.principal), [permission(row), ` ${row.operation}`, row.host === "*" ? null : ` from ${row.host}`]) },
  { key: "permission", label: "Permission", width: "92px", merged: true, cell: permission },
  { key: "operation", label: "Operation", width: "minmax(0, 1.1fr)", merged: true },
  { key: "kind", label: "Resource type", width: "minmax(116px, 1.1fr)", merged: true },
  { key: "name", label: "Resource", width: "minmax(0, 2fr)", phoneWidth: "minmax(0, 1fr)", wraps: true, cell: (row) => twoLines(h("span", { title: row.name }, row.name), `${row.kind}, ${row.pattern}`) },
  { key: "pattern", label: "Pattern", width: "76px", merged: true, cell: (row) => (row.pattern === "literal" ? h("span", { class: "faint" }, row.pattern) : tag(row.pattern)) },
  { key: "host", label: "Host", width: "minmax(0, 1fr)", merged: true, cell: (row) => h("span", { class: "mono muted", title: row.host }, row.host) },
];

function withoutAcls(facts) {
  if (facts.authorizer) return empty("This cluster's authorizer keeps no ACLs", "The custom class in authorizer.class.name decides what each client may do. Its rules cannot be listed here.");
  return empty("This cluster has no authorizer", "No ACLs are enforced: every client that can connect may do everything. To use ACLs, set authorizer.class.name on every broker.");
}

// Kafka's pattern type MATCH.
const appliesTo = (resource) => (row) => (row.pattern === "prefixed" ? resource.startsWith(row.name) : row.name === resource || row.name === "*");

function byResource() {
  const resource = filterText("resource");
  return resource ? appliesTo(resource) : () => true;
}

// Somebody who types a resource's name into the text filter must not take the result for all of its ACLs.
function hint(rows) {
  const [name, kind, matches] = [filterText("q"), current().parameters.get("kind"), textFilter()];
  if (!name || /\s/.test(name) || filterText("resource")) return null;
  const missed = rows.filter(appliesTo(name)).filter((row) => (!kind || row.kind === kind) && !matches(row.text)).length;
  return missed && ["idle", [`This filter searches text. If ${name} is a resource, it leaves out ${plural(missed, "ACL")} with a wildcard or a prefix. `,
    h("a", { href: aclAddress(kind, name) }, "Show all that apply to it")]];
}

export const show = (view) => showList(view, {
  name: "acls", label: "ACLs", noun: "ACL", columns: COLUMNS, kinds: KINDS,
  more: { field: (changed) => filter(view.life, "Applies to resource", changed, "resource"), test: byResource, hint },
  none: empty("There are no ACLs", "Only super users have access, unless allow.everyone.if.no.acl.found is true. Add an ACL with:", h("code", null, "odradek acls add --principal User:alice --operation read --topic orders")),
  instead: (response) => (response.supported ? null : withoutAcls(view.facts)),
  rowsOf: (response) => response.acls.map((values) => {
    const [principal, permission, operation, kind, name, pattern, host] = values;
    return { principal, permission, operation, kind, name, pattern, host, text: values.join(" ") };
  }),
});
