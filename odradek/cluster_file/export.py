"""Reads what a running cluster has as a `Declaration`."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, TypeVar

from odradek.client.admin.acls import list_acls
from odradek.client.admin.quotas import DEFAULT_ENTITY, list_quotas
from odradek.client.admin.topics import REGISTRY_TOPICS
from odradek.client.admin.users import list_users
from odradek.client.errors import CommandError
from odradek.client.groups.listing import configured_groups
from odradek.cluster_file.edits import DENIALS, Findings, Site, plain_error
from odradek.cluster_file.model import AclRule, Declaration, QuotaEntity, Secret, TopicSpec, UserSpec, variable_stem
from odradek.cluster_file.sections.configs import NO_GROUP_CONFIGS, overrides, portable_configs, read_configs
from odradek.cluster_file.sections.topics import read_topics, replica_counts
from odradek.cluster_file.translation import is_vendor_topic
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.plurals import counted

if TYPE_CHECKING:
    from odradek.cluster_file.sections.configs import Described

K = TypeVar("K")
V = TypeVar("V")
ACLS, QUOTAS = "ACLs", "quotas"
"""The sections of which `on_refusal` is told."""


def read_cluster(
    client: ClusterClient,
    topics: Collection[str] | None = None,
    *,
    in_effect: Collection[str] = (),
    warn: Callable[[str], None],
    on_refusal: Callable[[str, str], None] | None = None,
) -> Declaration:
    """All but the subjects, the internal and the vendors' topics, and the configs that are defaults or throttles.

    `topics` limits the topics, and nothing else. The topic configs of `in_effect` are included even if they are
    defaults. Each password is named by a variable. What the login may not read is left out, and `warn` is told.
    If the brokers refuse the ACLs or the quotas, `on_refusal` gets their name and the reason instead.
    Raises CommandError for one of `topics` that cannot be read, ApiError and OSError.
    """
    site = Site(client)

    def configs_of(entries: Described) -> dict[str, str] | None:
        found = {key: value for key in in_effect if key in entries and (value := entries[key].value) is not None}
        return found | overrides("topic", entries) or None

    return _read(site, _topics(site, topics, configs_of, warn), warn, on_refusal)[0]


def export_cluster(client: ClusterClient, *, warn: Callable[[str], None]) -> Declaration:
    """`read_cluster` for a file that is applied later, to this cluster or another. Raises like it.

    The topics' configs are `portable_configs`. A section that was read and is empty is declared as empty, so that a
    comparison notices what is added to it.
    """
    site = Site(client)
    found, unread = _read(site, _topics(site, None, lambda entries: portable_configs(site, entries), warn), warn, None)
    if ACLS not in unread:
        found.acls.update({f"User:{name}": found.acls.get(f"User:{name}", frozenset()) for name in found.users})
    if QUOTAS not in unread:
        named = {*found.users, *(each.removeprefix("User:") for each in found.acls if each.startswith("User:"))}
        for name in named - {"*", DEFAULT_ENTITY}:
            found.quotas.setdefault(QuotaEntity(user=name), {})
    return found


def _read(
    site: Site, topics: dict[str, TopicSpec], warn: Callable[[str], None], on_refusal: Callable[[str, str], None] | None
) -> tuple[Declaration, set[str]]:
    """The declaration with these topics, and the sections that could not be read."""
    unread = set()

    def section(name: str, right: str, read: Callable[[], dict[K, V]]) -> dict[K, V]:
        try:
            return read()
        except UnsupportedVersion:
            warn(f"the {name} are left out, because the cluster has no API for them")
        except ApiError as error:
            if error.code is not ErrorCode.SECURITY_DISABLED:
                reason = f"the login needs {right}" if error.code in DENIALS else plain_error(error.code, error.message)
                if on_refusal is None or name not in (ACLS, QUOTAS):
                    warn(f"the {name} are left out: {reason}")
                else:
                    on_refusal(name, reason)
        unread.add(name)
        return {}

    found = Declaration(
        topics,
        section("users", "Describe on the cluster", lambda: _users(site)),
        section(ACLS, "Describe on the cluster", lambda: _by_principal(list_acls(site.ask))),
        section(QUOTAS, "DescribeConfigs on the cluster", lambda: _quotas(site, warn)),
        section("configs of groups", "DescribeConfigs on the cluster", lambda: _groups(site, warn)),
    )
    return found, unread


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
    site: Site,
    names: Collection[str] | None,
    configs_of: Callable[[Described], dict[str, str] | None],
    warn: Callable[[str], None],
) -> dict[str, TopicSpec]:
    found = read_topics(site, names)
    if names is None:
        found = {name: each for name, each in found.items() if not each.internal and name not in REGISTRY_TOPICS}
        found = {name: each for name, each in found.items() if not is_vendor_topic(name)}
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
        factors = counts[name].after
        if len(factors) > 1:
            warn(f"the replication factor of topic {name} is left out, because its partitions differ in it")
        factor = min(factors) if len(factors) == 1 else None
        specs[name] = TopicSpec(
            len(topic.partitions), factor, configs_of(described[name]) if name in described else None
        )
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
    names = sorted(filter(None, configured_groups(site.client)))
    described = read_configs(site, "group", names, findings)
    if problems := [each for each in findings.problems if each != NO_GROUP_CONFIGS]:
        others = f", and {counted(len(problems) - 1, 'other group')} too" if problems[1:] else ""
        warn(f"the configs of groups are left out: {problems[0]}{others}")
    return _with_values({name: overrides("group", each) for name, each in described.items()})
