"""Reads what a running cluster has as a `Declaration`."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from typing import TypeVar

from odradek.client.admin.acls import list_acls
from odradek.client.admin.configs import configured_groups
from odradek.client.admin.quotas import list_quotas
from odradek.client.admin.topics import REGISTRY_TOPICS
from odradek.client.admin.users import list_users
from odradek.client.errors import CommandError
from odradek.cluster_file.edits import DENIALS, Findings, Site, plain_error
from odradek.cluster_file.model import AclRule, Declaration, QuotaEntity, Secret, TopicSpec, UserSpec, variable_stem
from odradek.cluster_file.sections.configs import NO_GROUP_CONFIGS, overrides, read_configs
from odradek.cluster_file.sections.topics import read_topics, replica_counts
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode

K = TypeVar("K")
V = TypeVar("V")


def read_cluster(
    client: ClusterClient,
    topics: Collection[str] | None = None,
    *,
    in_effect: Collection[str] = (),
    warn: Callable[[str], None],
    on_refusal: Callable[[str], None] | None = None,
) -> Declaration:
    """All but the subjects, the internal topics, and the configs that are defaults or throttles.

    `topics` limits the topics, and nothing else. The topic configs of `in_effect` are included even if they are
    defaults. Each password is named by a variable. What the login may not read is left out, and `warn` is told.
    If the brokers refuse the ACLs or the quotas, `on_refusal` gets their name and the reason instead.
    Raises CommandError for one of `topics` that cannot be read, ApiError and OSError.
    """
    site = Site(client)

    def section(name: str, right: str, read: Callable[[], dict[K, V]]) -> dict[K, V]:
        try:
            return read()
        except UnsupportedVersion:
            warn(f"the {name} are left out, because the cluster has no API for them")
        except ApiError as error:
            if error.code is not ErrorCode.SECURITY_DISABLED:
                reason = f"the login needs {right}" if error.code in DENIALS else plain_error(error.code, error.message)
                if on_refusal is None or name not in ("ACLs", "quotas"):
                    warn(f"the {name} are left out: {reason}")
                else:
                    on_refusal(f"the {name}: {reason}")
        return {}

    return Declaration(
        _topics(site, topics, in_effect, warn),
        section("users", "Describe on the cluster", lambda: _users(site)),
        section("ACLs", "Describe on the cluster", lambda: _by_principal(list_acls(site.ask))),
        section("quotas", "DescribeConfigs on the cluster", lambda: _quotas(site, warn)),
        section("configs of groups", "DescribeConfigs on the cluster", lambda: _groups(site, warn)),
    )


def unnamed_objects(site: Site, declaration: Declaration, warn: Callable[[str], None]) -> list[tuple[str, str]]:
    """The kind and name of all that the cluster has and the declaration lacks. Subjects need the site's registry."""
    has, named = read_cluster(site.client, warn=warn), declaration.origins
    found = [("topic", name) for name in has.topics]
    found += [
        ("principal", each) for each in {*has.acls, *(f"User:{it}" for it in has.users if ("user", it) not in named)}
    ]
    found += [("quota", str(entity)) for entity in has.quotas]
    found += [("group", name) for name in has.groups]
    found += [("subject", name) for name in site.registry.subjects()] if site.registry else []
    return sorted(each for each in found if each not in named)


def _topics(
    site: Site, names: Collection[str] | None, in_effect: Collection[str], warn: Callable[[str], None]
) -> dict[str, TopicSpec]:
    found = read_topics(site, names)
    if names is None:
        found = {name: each for name, each in found.items() if not each.internal and name not in REGISTRY_TOPICS}
    for name, each in found.items():
        if each.error:
            raise CommandError(f"topic {name}: {plain_error(each.error, name)}")
    findings = Findings()
    described = read_configs(site, "topic", sorted(found), findings)
    for problem in findings.problems:
        warn(f"configs are left out: {problem}")
    # No count is expected, so the reassignments are always listed.
    counts = replica_counts(site, list(found.values()), dict.fromkeys(found, 0))
    specs = {}
    for name, topic in sorted(found.items()):
        entries, factors = described.get(name, {}), counts[name].after
        configs = {key: value for key in in_effect if key in entries and (value := entries[key].value) is not None}
        if len(factors) > 1:
            warn(f"the replication factor of topic {name} is left out, because its partitions differ in it")
        factor = min(factors) if len(factors) == 1 else None
        specs[name] = TopicSpec(len(topic.partitions), factor, configs | overrides("topic", entries) or None)
    return specs


def _users(site: Site) -> dict[str, UserSpec]:
    credentials = list_users(site.ask)
    variables = password_variables(credentials)
    return {name: UserSpec(Secret(variables[name]), dict(each)) for name, each in credentials.items()}


def password_variables(users: Iterable[str]) -> dict[str, str]:
    """The name of a variable for each user's password."""
    stems = unique_names(users, variable_stem)
    return {name: re.sub("^(?=[0-9])", "_", f"{stem}_PASSWORD") for name, stem in stems.items()}


def unique_names(names: Iterable[str], simplify: Callable[[str], str]) -> dict[str, str]:
    """The simplified form of each name, with a number where it would equal another but for its case."""
    found: dict[str, str] = {}
    taken: set[str] = set()
    for name in sorted(names):
        simple, number = simplify(name), 1
        while simple.lower() in taken:
            number += 1
            simple = f"{simplify(name)}_{number}"
        taken.add(simple.lower())
        found[name] = simple
    return found


def _by_principal(rules: set[AclRule]) -> dict[str, frozenset[AclRule]]:
    found: dict[str, set[AclRule]] = {}
    for rule in rules:
        found.setdefault(rule.principal, set()).add(rule)
    return {principal: frozenset(each) for principal, each in found.items()}


def _quotas(site: Site, warn: Callable[[str], None]) -> dict[QuotaEntity, dict[str, float]]:
    found = _with_values(list_quotas(site.ask))
    if found.pop(QuotaEntity(), None):  # such as Redpanda's client-id-prefix
        warn("the quotas of others than users, client ids and IP addresses are left out")
    return found


def _with_values(found: dict[K, dict[str, V]]) -> dict[K, dict[str, V]]:
    return {name: values for name, values in found.items() if values}


def _groups(site: Site, warn: Callable[[str], None]) -> dict[str, dict[str, str]]:
    findings = Findings()
    described = read_configs(site, "group", sorted(filter(None, configured_groups(site.client))), findings)
    for problem in findings.problems:
        if problem != NO_GROUP_CONFIGS:
            warn(f"configs are left out: {problem}")
    return _with_values({name: overrides("group", each) for name, each in described.items()})
