"""Gives a cluster what another one had, for restores and migrations. Nothing that it has is changed or removed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from odradek.client.placement.machines import machine_count
from odradek.cluster_file.edits import Drift, Site
from odradek.cluster_file.model import Declaration
from odradek.cluster_file.rollout import Rollout, prepare, unknown_config
from odradek.cluster_file.sections.configs import NO_GROUP_CONFIGS
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.reporting.plurals import counted


def add_missing(client: ClusterClient, declaration: Declaration, *, warn: Callable[[str], None]) -> list[Drift]:
    """Create the topics and ACLs that are missing, and set the configs and quotas that are not set. Returns them.

    Users and subjects are left out, and replicas are capped at the number of machines. `warn` is told of what the
    cluster cannot have: unknown configs, the configs of groups, and ACLs without an authorizer.
    Raises CommandError, ApiError and OSError.
    """
    wanted = replace(declaration, users={}, subjects={})
    if wanted.topics:
        wanted = wanted.capped(machine_count(client))
    site = Site(client, adds_only=True)
    rollout = prepare(site, wanted)
    while (possible := _possible_part(rollout, warn)) != rollout.declaration:
        rollout = prepare(site, possible)
    rollout.require_no_problems()
    rollout.carry_out()
    for note in rollout.findings.notes:
        warn(note)
    return rollout.done


def _possible_part(rollout: Rollout, warn: Callable[[str], None]) -> Declaration:
    wanted, problems = rollout.declaration, rollout.findings.problems
    topics, groups, acls = dict(wanted.topics), dict(wanted.groups), wanted.acls
    if NO_GROUP_CONFIGS in problems:
        warn(f"the configs of {counted(len(groups), 'group')} are left out: {NO_GROUP_CONFIGS}")
        groups = {}
    if any(ErrorCode.SECURITY_DISABLED.name in each for each in problems):
        warn(f"{counted(sum(map(len, acls.values())), 'ACL')} cannot be added, because the cluster has no authorizer")
        acls = {}
    for edit, objection in rollout.objections:
        if key := unknown_config(objection):
            warn(f"{edit.kind} {edit.name}: the config {key} is left out, because the cluster does not know it")
            if edit.kind == "group":
                groups[edit.name] = _without(groups[edit.name], key)
            else:
                topics[edit.name] = replace(topics[edit.name], configs=_without(topics[edit.name].configs or {}, key))
    return replace(wanted, topics=topics, groups=groups, acls=acls)


def _without(configs: dict[str, str], key: str) -> dict[str, str]:
    return {name: value for name, value in configs.items() if name != key}
