"""Compares the ACLs of two inventories, so that nobody gains a right on the target unasked."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from odradek.client.admin.acls import ALLOW, DENY, EVERYBODY, LITERAL, AclRule
from odradek.cluster_file.edits import Phase
from odradek.cluster_file.export import ACLS
from odradek.cluster_file.sections.acls import AclAddition, AclRemoval, acl_drift
from odradek.copying.inventory.plan import Plan, Standing
from odradek.copying.topics import is_internal
from odradek.reporting.plurals import counted, first_few

_IMPLY_DESCRIBE = ("read", "write", "delete", "alter")
_REGRANTED = "the right may have been revoked on the target on purpose"


class _Rules:
    """The ACLs on topics, by all their parts but the resource."""

    def __init__(self, rules: Iterable[AclRule]) -> None:
        self._literal: set[AclRule] = set()
        self._wide: dict[AclRule, list[AclRule]] = {}
        for rule in rules:
            if _is_wide(rule):
                self._wide.setdefault(_on(rule, ""), []).append(rule)
            else:
                self._literal.add(rule)

    def have(self, rule: AclRule, topic: str) -> bool:
        """Whether one of them does for a topic what the rule would."""
        return _on(rule, topic) in self._literal or any(it.covers(topic) for it in self._wide.get(_on(rule, ""), ()))

    def imply(self, grant: AclRule, topic: str) -> bool:
        """Whether one of them allows at least as much on a topic as the grant."""
        operations = (grant.operation, "all", *(_IMPLY_DESCRIBE if grant.operation == "describe" else ()))
        return any(
            self.have(grant._replace(principal=principal, operation=operation, host=host), topic)
            for principal in (grant.principal, EVERYBODY)
            for operation in operations
            for host in (grant.host, "*")
        )


def compare_rights(plan: Plan) -> None:
    """Add the ACLs that the target lacks, the revocations that a following move has seen, and the risks."""
    wanted, present = plan.wanted, plan.present
    missing = sorted(set(_missing(plan)), key=lambda rule: (rule.permission != DENY, rule))
    if ACLS in wanted.unread_sections:
        plan.lacks["acls"] = f"the ACLs, which cannot be read: {wanted.unread_sections[ACLS]}"
        if plan.request.is_move:
            risk = "users whom the source denies may have access on the target"
            plan.accept("acl", "", "those of the source are unknown", risk)
    if ACLS in present.unread_sections and (plan.request.is_move or plan.request.names):
        unknown = f"those of the target are unknown: {present.unread_sections[ACLS]}"
        plan.accept("acl", "", unknown, "users who may not read the original may be able to read the copy")
    if missing and not present.has_authorizer:
        plan.lacks["authorizer"] = "the ACLs, because the target has no authorizer"
        plan.accept("acl", "", f"{counted(len(missing), 'ACL')} left out", "without an authorizer, everyone has access")
        return
    missing = [rule for rule in missing if _is_storable(plan, rule)]
    risky = _risky_grants(plan, missing)
    for rule in missing:
        if rule.permission == DENY or not plan.request.without_grants:
            drift = acl_drift(rule, None, "", _REGRANTED if rule in risky else "")
            plan.add(AclAddition(Phase.NEW_ACLS, (drift,), rule))
    if plan.request.without_grants and (grants := [rule for rule in missing if rule.permission == ALLOW]):
        plan.notes.append(f"{counted(len(grants), 'grant')} left out: {first_few(grants, separator='; ')}")
    if plan.request.is_move and wanted.has_authorizer and ACLS not in wanted.unread_sections:
        _compare_surplus(plan)


def _is_storable(plan: Plan, rule: AclRule) -> bool:
    """Whether the target can store an ACL. Otherwise the plan names it, and asks about a deny."""
    if not (fault := rule.storage_fault):
        return True
    plan.notes.append(f"this ACL is left out, because {fault}: {rule}")
    if rule.permission == DENY:
        plan.lacks.setdefault("acls", f"a deny, because {fault}: {rule}")
        plan.accept(*acl_drift(rule, "", "", "")[:3], "it is left out, so the principal may have access on the target")
    return False


def _missing(plan: Plan) -> Iterator[AclRule]:
    """Yield the ACLs to add. One that would reach a topic which is to get nothing is narrowed to the others."""
    request, present = plan.request, plan.present.acls
    held = _Rules(present)
    receiving = plan.admitted if request.is_move else set(plan.standings)
    renamed = receiving & request.names.keys()
    staying = {*plan.wanted.names, *plan.refused} - receiving
    guarded = {name for name in staying.intersection(plan.present.names) if not is_internal(name)}
    withheld = []
    for rule in plan.wanted.acls | present:  # the target's own denies also follow a topic's records
        if rule.resource == "topic" and rule.permission == DENY:
            names = map(request.name_of, _covered(rule, renamed))
            yield from (_on(rule, name) for name in names if not held.have(rule, name))
    for rule in plan.wanted.acls - present:
        if rule.resource != "topic":
            yield from () if plan.is_partial else (rule,)
            continue
        is_kept_out = rule.permission == ALLOW or not _is_wide(rule)
        reached = [name for name in _covered(rule, guarded) if is_kept_out and not held.have(rule, name)]
        if plan.is_partial or reached:
            yield from (_on(rule, name) for name in _covered(rule, receiving - renamed) if not held.have(rule, name))
            withheld += [rule] if any(name in plan.standings for name in reached) else []
        elif _is_wide(rule) or rule.name not in plan.refused:
            yield rule
    if withheld:
        listed = first_few(sorted(withheld), separator="; ")
        plan.notes.append(f"these ACLs of the source are not added to the topics that have moved already: {listed}")


def _risky_grants(plan: Plan, missing: Collection[AclRule]) -> set[AclRule]:
    """Return the grants that somebody may have revoked on the target. A source's are current until the cutover."""
    grants = {rule for rule in missing if rule.permission == ALLOW}
    if plan.request.is_move:
        return grants if plan.is_after_cutover else set()
    if plan.is_partial or _has_other_records(plan):
        return grants
    held, done = _Rules(plan.present.acls), set(plan.topics_that_are(Standing.DONE))
    on_topics = (rule for rule in grants if rule.resource == "topic")
    return {rule for rule in on_topics if any(not held.have(rule, name) for name in _covered(rule, done))}


def _has_other_records(plan: Plan) -> bool:
    """Whether one of the run's topics may be in use on the target, also one that is not selected."""
    for name in set(plan.wanted.names).intersection(plan.present.names):
        ours, standing = plan.present.topics.get(name), plan.standings.get(name)
        if ours is None or (standing is None and any(ours.written) and not ours.origin.is_filling):
            return True
        if standing is Standing.DONE and ours.origin.opened and ours.written != ours.origin.opened.first_new:
            return True
    return False


def _compare_surplus(plan: Plan) -> None:
    """Revoke the grants that the source has lost while it was followed, and name what else only the target has."""
    source = plan.wanted.acls
    gone = {
        rule for rules in (plan.findings.seen.acls.values() if plan.findings.seen else ()) for rule in rules
    } - source
    granted, lost, admitted = _Rules(source), _Rules(gone), plan.admitted
    filling = {name for name, each in plan.present.topics.items() if each.origin.is_filling}
    named = []
    for rule in sorted(plan.present.acls - source):
        is_on_copy = rule.resource == "topic" and not _is_wide(rule) and rule.name in filling
        if is_on_copy and granted.have(rule, rule.name):  # it has been narrowed
            continue
        is_lost = lost.have(rule, rule.name) if is_on_copy else rule in gone and not plan.is_partial
        if rule.permission == ALLOW and is_lost:
            plan.add(AclRemoval(Phase.OLD_ALLOWS, (acl_drift(rule, "", None, ""),), rule))
            continue
        topics = _covered(rule, admitted) if rule.resource == "topic" else []
        if rule.permission == ALLOW and any(not granted.imply(rule, name) for name in topics):
            drift = acl_drift(rule, "", "", "")
            plan.accept(*drift[:3], "only the target has this grant; to drop it, use `odradek acls remove` there")
        if topics or not (plan.is_partial or (rule.resource == "topic" and granted.have(rule, rule.name))):
            named.append(rule)
    if named and admitted:
        plan.notes.append(f"only the target has these ACLs: {first_few(named, separator='; ')}")


def _is_wide(rule: AclRule) -> bool:
    return rule.pattern != LITERAL or rule.name == "*"


def _on(rule: AclRule, name: str) -> AclRule:
    return rule._replace(name=name, pattern=LITERAL)


def _covered(rule: AclRule, topics: Collection[str]) -> list[str]:
    """Return those of the topics to which an ACL on topics applies."""
    return list(filter(rule.covers, topics)) if _is_wide(rule) else [rule.name] if rule.name in topics else []
