// All ACLs of the cluster.

import { h } from "../lib/dom.js";
import { empty, state, tag, twoLines } from "../lib/widgets.js";
import { showList } from "./access.js";

export const title = "ACLs";
const KINDS = [["", "All resource types"], ["Topic", "Topics"], ["Group", "Groups"], ["Cluster", "Cluster"],
  ["TransactionalId", "Transactional ids"], ["DelegationToken", "Delegation tokens"], ["User", "Users"]];

const permission = (row) => state(row.permission === "Deny" ? "bad" : "good", row.permission);

const COLUMNS = [
  { key: "principal", label: "Principal", width: "minmax(0, 2fr)", phoneWidth: "minmax(0, 1.2fr)",
    cell: (row) => twoLines(h("span", { class: "name", title: row.principal }, row.principal), [permission(row), ` ${row.operation}`, row.host === "*" ? null : ` from ${row.host}`]) },
  { key: "permission", label: "Permission", width: "92px", phone: false, cell: permission },
  { key: "operation", label: "Operation", width: "minmax(0, 1.1fr)", phone: false },
  { key: "kind", label: "Resource type", width: "minmax(116px, 1.1fr)", phone: false },
  { key: "name", label: "Resource", width: "minmax(0, 2fr)", phoneWidth: "minmax(0, 1fr)", cell: (row) => twoLines(h("span", { title: row.name }, row.name), `${row.kind}, ${row.pattern}`) },
  { key: "pattern", label: "Pattern", width: "76px", phone: false, cell: (row) => (row.pattern === "literal" ? h("span", { class: "faint" }, row.pattern) : tag(row.pattern)) },
  { key: "host", label: "Host", width: "minmax(0, 1fr)", phone: false, cell: (row) => h("span", { class: "mono muted", title: row.host }, row.host) },
];

function withoutAcls(facts) {
  if (facts.authorizer) return empty("This cluster's authorizer keeps no ACLs", "The custom class in authorizer.class.name decides what each client may do. Its rules cannot be listed here.");
  return empty("This cluster has no authorizer", "No ACLs are enforced: every client that can connect may do everything. To use ACLs, set authorizer.class.name on every broker.");
}

export const show = (view) => showList(view, {
  name: "acls", label: "ACLs", noun: "ACL", columns: COLUMNS, kinds: KINDS, refreshMs: 60_000,
  none: empty("There are no ACLs", "Only super users have access, unless allow.everyone.if.no.acl.found is true. Add an ACL with:", h("code", null, "odradek acls add --principal User:alice --operation read --topic orders")),
  instead: (response) => (response.supported ? null : withoutAcls(view.facts)),
  rowsOf: (response) => response.acls.map((values) => {
    const [principal, permission, operation, kind, name, pattern, host] = values;
    return { principal, permission, operation, kind, name, pattern, host, text: values.join(" ").toLowerCase() };
  }),
});
