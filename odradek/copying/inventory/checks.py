"""Asks a target whether it would take the changes of a plan. Nothing is changed."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, cast

from odradek.client.admin.acls import OPERATIONS
from odradek.client.admin.permissions import authorized_operations
from odradek.client.errors import CommandError
from odradek.cluster_file import edits as file_edits
from odradek.cluster_file.edits import Edit, Site
from odradek.cluster_file.model import AclRule, Declaration, TopicSpec
from odradek.cluster_file.rollout import Rollout
from odradek.cluster_file.sections.acls import AclAddition
from odradek.cluster_file.sections.configs import ConfigEdit
from odradek.cluster_file.sections.quotas import QuotaEdit
from odradek.cluster_file.sections.topics import TopicCreation
from odradek.copying.inventory.plan import Findings, Plan
from odradek.copying.settings import DECIDING
from odradek.copying.subjects import Subjects
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.schemas.registry.copying import Report, plan_import

_NEEDED = ("read", "write", "alter")


def rollout_of(site: Site, edits: Sequence[Edit]) -> Rollout:
    """Return a rollout of these edits that waits until every broker has the new topics and ACLs."""
    acls: dict[str, frozenset[AclRule]] = {}
    for each in edits:
        if isinstance(each, AclAddition):
            acls[each.name] = acls.get(each.name, frozenset()) | {each.rule}
    topics = {each.name: TopicSpec(each.spec.partitions) for each in edits if isinstance(each, TopicCreation)}
    return Rollout(site, Declaration(topics, acls=acls), list(edits), file_edits.Findings())


def check_cluster(site: Site, plan: Plan) -> Findings:
    """Return the topics and configs that the brokers refuse. Raises CommandError for any other change that they do."""
    found, sources = Findings(), {plan.request.name_of(name): name for name in plan.admitted}
    for name, allowed in authorized_operations(site.client, sorted(sources))[1].items():
        if lacking := [each.title() for each in _NEEDED if not allowed >> OPERATIONS[each] & 1]:
            found.failed[sources[name]] = f"the login needs {' and '.join(lacking)} on it at the target"
    rollout, verdicts = rollout_of(site, plan.edits), dict[tuple[str, str, object], str | None]()
    rollout.check()
    for edit, objection in rollout.objections:
        refused = {} if objection.is_denial or objection.may_pass else _refused_keys(site, edit, verdicts)
        if edit.kind == "topic" and (deciding := sorted(refused.keys() & DECIDING)):
            found.failed[sources[edit.name]] = f"the target refuses its {deciding[0]}: {refused[deciding[0]]}"
        elif refused:
            found.left_out |= {
                (edit.kind, edit.name, key): f"the target refuses it: {it}" for key, it in refused.items()
            }
        elif edit.kind != "topic":
            raise CommandError(f"the target refuses {edit.drifts[0]}: {objection.text}")
        elif not objection.may_pass:
            found.failed.setdefault(sources[edit.name], f"the target refuses it: {objection.text}")
    return found


def check_registry(registry: RegistryAdmin, plan: Plan, subjects: Subjects) -> dict[str, str]:
    """Return the topics whose schemas conflict with the registry's. Raises RegistryError for any other conflict."""

    def conflict(some: Subjects) -> str | None:
        try:
            plan_import(some.versions, some.deleted, registry, report := Report())
        except RegistryError as error:
            registry.config("")  # an outage is no conflict
            return str(error)
        return "; ".join(report.uncompared) or None

    if (whole := conflict(subjects)) is None:
        return {}
    own = {name: subjects.of_topics([name]) for name in plan.admitted}
    failed = {
        name: f"its schemas conflict: {text}" for name, it in own.items() if it.versions and (text := conflict(it))
    }
    if not failed:
        raise RegistryError(whole)
    return failed


def _refused_keys(site: Site, edit: Edit, verdicts: dict[tuple[str, str, object], str | None]) -> dict[str, str]:
    """Check each config or quota of a refused edit alone. `verdicts` remembers the answers."""
    alone: dict[tuple[str, object], Edit] = {}
    if isinstance(edit, TopicCreation) and TopicCreation.check(site, [_with_configs(edit, {})]) == [None]:
        alone |= {each: _with_configs(edit, dict([each])) for each in (edit.spec.configs or {}).items()}
    elif isinstance(edit, ConfigEdit | QuotaEdit):
        alone |= {(key, value): replace(edit, values=cast(Any, {key: value})) for key, value in edit.values.items()}
    for (key, value), part in alone.items():
        if (edit.kind, key, value) not in verdicts:
            (objection,) = type(part).check(site, [part])
            verdicts[edit.kind, key, value] = objection.text if objection else None
    return {key: text for key, value in alone if (text := verdicts[edit.kind, key, value])}


def _with_configs(creation: TopicCreation, configs: dict[str, str]) -> TopicCreation:
    return replace(creation, spec=replace(creation.spec, configs=configs))
