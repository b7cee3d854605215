"""Compares the quotas, the configs of groups, the schemas, the users and the features of two inventories."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TypeVar

from odradek.client.admin.quotas import quota_text
from odradek.cluster_file.edits import Drift, Phase
from odradek.cluster_file.export import QUOTAS
from odradek.cluster_file.sections.configs import NO_GROUP_CONFIGS, ConfigEdit
from odradek.cluster_file.sections.quotas import QuotaEdit
from odradek.copying.groups import UNDESCRIBED, within
from odradek.copying.inventory.model import KAFKA4, STREAMS_GROUPS
from odradek.copying.inventory.plan import Plan
from odradek.copying.subjects import Subjects, is_subject_of
from odradek.reporting.plurals import counted, first_few
from odradek.schemas.registry.subjects import context_of

V = TypeVar("V")

_FEATURES = {
    KAFKA4: (
        "the feature kafka4, which share groups and consumers with group.protocol=consumer need; run `odradek features "
        "enable kafka4` on the target"
    ),
    STREAMS_GROUPS: "Streams groups, which Odradek lacks; give those applications group.protocol=classic",
}


def compare_quotas(plan: Plan) -> None:
    """Add the quotas and the configs of groups that the target lacks, or that have changed while followed."""
    wanted, present, seen = plan.wanted.declared, plan.present.declared, plan.findings.seen
    if QUOTAS in plan.wanted.unread_sections:
        plan.lacks["quotas"] = reason = f"the quotas, which cannot be read: {plan.wanted.unread_sections[QUOTAS]}"
        if plan.request.is_move:
            plan.accept("quota", "", "those of the source are unknown", f"the target goes without {reason}")
    else:
        for entity in sorted(wanted.quotas.keys() | present.quotas.keys(), key=str):
            held, earlier = present.quotas.get(entity, {}), seen.quotas.get(entity, {}) if seen else None
            if values := _changes(plan, "quota", str(entity), wanted.quotas.get(entity, {}), held, earlier):
                drifts = tuple(
                    Drift("quota", str(entity), key, _quota_text(held.get(key)), _quota_text(value))
                    for key, value in values.items()
                )
                plan.add(QuotaEdit(Phase.QUOTAS, drifts, entity, values))
    if wanted.groups and KAFKA4 not in plan.present.features:
        plan.notes.append(f"the configs of {counted(len(wanted.groups), 'group')} are left out: {NO_GROUP_CONFIGS}")
        return
    for name, configs in sorted(wanted.groups.items()):
        own = present.groups.get(name, {})
        if changes := _changes(plan, "group", name, configs, own, seen.groups.get(name, {}) if seen else None):
            drifts = tuple(Drift("group", name, key, own.get(key), value) for key, value in changes.items())
            plan.add(ConfigEdit(Phase.CONFIGS, drifts, changes, changes))


def _quota_text(value: float | None) -> str | None:
    return None if value is None else quota_text(value)


def _changes(
    plan: Plan, kind: str, name: str, wanted: Mapping[str, V], present: Mapping[str, V], seen: Mapping[str, V] | None
) -> dict[str, V | None]:
    """Return the values to set, and None for each to remove. A value that the target has stays, and is named."""
    changes: dict[str, V | None] = {}
    for key in sorted(key for key in wanted.keys() | present.keys() if wanted.get(key) != present.get(key)):
        if refusal := plan.findings.left_out.get((kind, name, key)):
            plan.notes.append(f"{kind} {name}: {key}={wanted.get(key)} is left out, because {refusal}")
        elif key not in present or (seen is not None and seen.get(key) != wanted.get(key)):
            changes[key] = wanted.get(key)
        elif key in wanted or (plan.request.is_move and plan.admitted):
            plan.notes.append(
                f"{kind} {name} keeps {key}={present[key]} on the target, instead of {wanted.get(key, 'none')}"
            )
    return changes


def compare_subjects(plan: Plan) -> None:
    """Add the schemas. Those of a refused topic stay out, and the highest ids always come."""
    wanted, held = plan.wanted.subjects, plan.present.subjects
    if wanted is None or held is None or (plan.is_partial and not plan.standings):
        return
    if plan.is_partial:
        plan.subjects = wanted.of_topics(plan.standings)
        if plan.admitted and (taken := _taken_ids(wanted, held)):
            what = f"the ids {first_few(taken)} of the source's schemas mean other schemas on the target"
            plan.notes.append(f"{what}, so a record that has one of them would be decoded wrongly there")
    elif unwanted := {each.subject for each in wanted.versions if is_subject_of(each.subject, plan.refused)}:
        rest = wanted.with_subjects({each.subject for each in wanted.versions} - unwanted)
        shared = {scope: each for scope, each in wanted.configs.items() if scope not in unwanted}
        plan.subjects = replace(rest, configs=rest.configs | shared)
    else:
        plan.subjects = wanted
    known = {(each.subject, each.version, each.id) for each in held.versions}
    missing = (each for each in plan.subjects.versions if (each.subject, each.version, each.id) not in known)
    plan.show(Drift("subject", each.subject, f"version {each.version}", None, f"(id {each.id})") for each in missing)


def _taken_ids(wanted: Subjects, held: Subjects) -> list[int]:
    """Return the ids that the target has given to other subjects and schemas, before they could be reserved."""

    def by_id(subjects: Subjects) -> dict[tuple[str, int], set[str]]:
        found: dict[tuple[str, int], set[str]] = {}
        for each in subjects.versions:
            found.setdefault((context_of(each.subject), each.id), set()).update((each.subject, each.content["schema"]))
        return found

    theirs, ours = by_id(wanted), by_id(held)
    return sorted(key[1] for key in theirs.keys() & ours.keys() if theirs[key].isdisjoint(ours[key]))


def compare_abilities(plan: Plan) -> None:
    """Add what no API can bring, if the target lacks it, and what is unknown of the groups."""
    wanted, present = plan.wanted, plan.present
    users = sorted(wanted.declared.users.keys() - present.declared.users.keys())
    if users and (plan.request.is_move or not plan.is_partial):
        plan.lacks["users"] = f"the SCRAM passwords of {first_few(users, 100)}; set them with `odradek users set`"
    groups = within(wanted.groups, plan.admitted - plan.request.names.keys())
    needed = set(wanted.features if groups or not plan.is_partial else ())
    for feature in sorted(needed.difference(present.features)):
        plan.lacks[feature] = _FEATURES[feature]
        # After a restore it can still be enabled. Only the positions of share groups cannot come later.
        if plan.request.is_move or (feature == KAFKA4 and any(each.is_share for each in groups)):
            plan.accept("feature", feature, "missing", f"applications fail without {_FEATURES[feature]}")
    if plan.request.is_move and wanted.unread_groups:
        plan.lacks["positions"] = first_few(wanted.unread_groups, separator="; ")
        what = "those that the login may not describe are unknown"
        if wanted.unread_groups != [UNDESCRIBED]:
            what = f"cannot read {plan.lacks['positions']}"
        plan.accept("group", "", what, "a group without its committed offsets skips or repeats records")
