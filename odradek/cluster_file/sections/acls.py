"""ACLs. Each belongs to its principal, and only the principals whose rights are written are compared."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Self

from odradek.client.admin.acls import (
    ALLOW,
    CLUSTER_NAME,
    DENY,
    EVERYBODY,
    LITERAL,
    PREFIXED,
    AclRule,
    acl_filter,
    create_acls,
    delete_acls,
    list_acls,
    subnet_refusals,
)
from odradek.cluster_file.edits import Drift, Edit, Findings, Objection, Phase, Site, objections
from odradek.cluster_file.model import Declaration
from odradek.cluster_file.sections.users import login_name
from odradek.network.server.connections.connection_info import java_host
from odradek.network.subnets import is_subnet
from odradek.reporting.plurals import counted

_FIRST = "with allow.everyone.if.no.acl.found, the resource's first ACL locks out all others"
_LOOKS = ("describe", "describe-configs")
_CHANGES_ACLS = ("alter", "all")
_LAST = "; with allow.everyone.if.no.acl.found, the resource is then open to all"


@dataclass(frozen=True)
class AclAddition(Edit):
    rule: AclRule

    @classmethod
    def check(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        refusals = subnet_refusals(site.client, [each.rule for each in edits])
        found = zip(refusals, super().check(site, edits), strict=True)
        return [denial if refusal is None else Objection(str(refusal.message)) for refusal, denial in found]

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        return objections(edits, create_acls(site.client, [each.rule for each in edits]))


@dataclass(frozen=True)
class AclRemoval(Edit):
    rule: AclRule

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        results = delete_acls(site.client.call_any, [acl_filter(*each.rule) for each in edits])
        return objections(edits, [(each.code, each.message) for each in results])


def compare_acls(
    site: Site, declaration: Declaration, findings: Findings, new_topics: Collection[str]
) -> Iterator[Edit]:
    """Nobody uses the `new_topics` yet, so their first ACLs lock nobody out."""
    present = list_acls(site.ask)
    wanted = {rule for rules in declaration.acls.values() for rule in rules}
    guarded = _resources(present)
    for rule in sorted(wanted - present, key=lambda rule: (rule.permission != DENY, rule)):
        is_new = (rule.resource, rule.pattern) == ("topic", LITERAL) and rule.name in new_topics
        if not rule.host:
            risk = "its host is empty, so it matches no client; for any host, leave the key out"
        elif not all(rule.principal.split(":", 1)):
            risk = "its principal lacks a type or a name"
        elif rule.permission == DENY:
            risk = "" if is_new else "a deny locks the principal out"
        elif rule.principal == EVERYBODY:
            risk = "it lets in every user"
        elif (rule.resource, rule.pattern, rule.name) == ("topic", LITERAL, "*") and rule.operation not in _LOOKS:
            risk = "it applies to every topic"
        elif rule.resource == "cluster" and rule.operation in _CHANGES_ACLS:
            risk = "the principal can grant itself any right"
        else:
            risk = "" if is_new or _is_closed(site, rule, guarded) else _FIRST
        if rule.host not in ("", "*") and not is_subnet(rule.host):
            findings.notes += _notes_on_address(rule.host)
        yield AclAddition(Phase.NEW_ACLS, (acl_drift(rule, None, "", risk),), rule)
    if not site.adds_only:
        surplus = {rule for rule in present - wanted if rule.principal in declaration.acls}
        yield from _removals(site, present | wanted, surplus, findings)


def _removals(site: Site, all_rules: set[AclRule], surplus: set[AclRule], findings: Findings) -> Iterator[Edit]:
    logins = _possible_logins(site, all_rules)
    for principal in sorted({EVERYBODY, *logins}.difference(site.revocable)):
        if kept := {rule for rule in surplus if rule.principal == principal}:
            surplus = surplus - kept
            who = "" if principal == EVERYBODY else f", which {'is' if login_name(site) else 'may be'} this login,"
            findings.notes.append(
                f"{principal}{who} keeps {counted(len(kept), 'ACL')} that the files lack; to remove what they lack, "
                f"pass --revoke-from '{principal}'"
            )
    guarded = _resources(all_rules - surplus)
    for rule in sorted(surplus, key=lambda rule: (rule.permission != ALLOW, rule)):
        is_allow = rule.permission == ALLOW
        risk = "the principal loses this right" if is_allow else "the principal is no longer denied this"
        phase = Phase.OWN_ACLS if rule.principal in logins else Phase.OLD_ALLOWS if is_allow else Phase.OLD_DENIES
        yield AclRemoval(
            phase, (acl_drift(rule, "", None, risk if _is_closed(site, rule, guarded) else risk + _LAST),), rule
        )


def _possible_logins(site: Site, rules: set[AclRule]) -> set[str]:
    """The running login. A client cannot know what brokers make of a certificate, ticket or token, so it may then be
    any principal that may change ACLs."""
    if name := login_name(site):
        return {f"User:{name}"}
    return {
        rule.principal
        for rule in rules
        if (rule.resource, rule.permission) == ("cluster", ALLOW)
        and rule.operation in _CHANGES_ACLS
        and rule.covers(CLUSTER_NAME)
    } - {EVERYBODY}


def _notes_on_address(host: str) -> list[str]:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return [f"the host {host} of an ACL is no IP address, so no client will match it"]
    in_full = java_host(host)
    return [] if in_full == host else [f"no client will match the host {host} of an ACL; write {in_full}"]


def _resources(rules: set[AclRule]) -> set[tuple[str, str, str]]:
    return {(rule.resource, rule.pattern, rule.name) for rule in rules}


def _is_closed(site: Site, rule: AclRule, guarded: set[tuple[str, str, str]]) -> bool:
    """Whether every resource that the rule covers has an ACL among the `guarded` patterns, or is closed without one."""
    kind, name = rule.resource, rule.name
    if (kind, rule.pattern, name) in guarded or (kind, LITERAL, "*") in guarded:
        return True
    has_prefix = any((kind, PREFIXED, name[:end]) in guarded for end in range(1, len(name) + 1))
    return has_prefix or not site.may_allow_everyone


def acl_drift(rule: AclRule, before: str | None, after: str | None, risk: str) -> Drift:
    """Describe a change of an ACL. `before` and `after` are None where it is absent, and empty otherwise."""
    resource = "the cluster" if rule.resource == "cluster" else f"{rule.resource} {rule.name}"
    prefixed = "* (prefixed)" if rule.pattern == PREFIXED else ""
    host = "" if rule.host == "*" else f" from {rule.host}"
    attribute = f"{rule.permission} {rule.operation} on {resource}{prefixed}{host}"
    return Drift("acl", rule.principal, attribute, before, after, risk)
