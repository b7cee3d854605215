"""Reads the inventory of a cluster. The functions raise CommandError, ApiError, OSError and RegistryError."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from odradek.client.admin.acls import has_authorizer
from odradek.client.admin.features import read_features
from odradek.client.admin.log_dirs import describe_log_dirs, largest_replicas, replica_sizes
from odradek.client.admin.origins import read_origins
from odradek.client.admin.topics import REGISTRY_TOPICS, described_topics
from odradek.client.cures import describe
from odradek.client.groups.view import view
from odradek.client.placement.machines import machine_count
from odradek.cluster_file.export import read_cluster
from odradek.copying.groups import FAILURES, Group, groups_in, read_positions, survey_groups
from odradek.copying.inventory.model import KAFKA4, STREAMS_GROUPS, Capacity, Inventory, TopicState
from odradek.copying.markers import read_write_markers
from odradek.copying.offsets import HIGH_WATERMARK, STABLE_END, START, partitions_of, read_bounds
from odradek.copying.selection import Selection
from odradek.copying.settings import default_settings, read_settings
from odradek.copying.topics import is_internal, replica_count
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_groups import ListedGroup
from odradek.network.protocol.origin_tags import ORIGINAL
from odradek.reporting.plurals import counted
from odradek.schemas.registry.admin import RegistryAdmin

HIDDEN = "it exists, but the login may not describe it; grant that, or leave the topic out with --exclude"
_HIDDEN_REGISTRY = "the cluster has a schema registry, which the login cannot see; give its URL, or --no-schemas"
_HIDDEN_SUBJECTS = "the registry's login may not describe {}; grant that, or leave {}"
_FEATURES_OF_GROUPS = {"consumer": KAFKA4, "share": KAFKA4, "streams": STREAMS_GROUPS}
_WITHOUT_MEMBERS = ("Empty", "Dead")


def read_progress(
    client: ClusterClient,
    selection: Selection,
    known: Iterable[Group] = (),
    *,
    patience_ms: int | None = None,
    is_at_rest: bool = False,
) -> Inventory:
    """Read what applications change: first the groups' positions and Spark's markers, and then the topics' offsets.

    The `known` groups are asked for by name, because no broker lists a group whose coordinator is down. A partition
    without a leader is waited for as by `offsets_at`. With `is_at_rest`, a marker in a transaction cannot be read.
    """
    taken_ms = client.clock.wall_ms()
    listing, lacks = survey_groups(client)
    listed = listing.groups
    groups, unread = read_positions(client, groups_in(listing).union(known), listing.coordinators)
    ids = {name: each.topic_id for name, each in _all_topics(client).items() if name in selection}
    markers, unread_markers = read_write_markers(client, groups_in(listing), ids, stable=is_at_rest)
    present = _all_topics(client)  # again, because a topic that has just been created may have results
    names = selection.among(present)
    topics, failures = _topics(client, {name: present[name] for name in names & present.keys()}, patience_ms)
    unlisted = client.metadata(names - present.keys())
    failures |= {
        name: describe(each.error or ErrorCode.LEADER_NOT_AVAILABLE, None) for name, each in unlisted.topics.items()
    }
    return Inventory(
        unlisted.cluster_id or "",
        taken_ms,
        topics,
        present.keys(),
        groups,
        {name for name, each in listed.items() if _has_members(client, each)},
        {name for name, each in listed.items() if each.protocol_type},
        markers,
        features={feature for each in listed.values() if (feature := _FEATURES_OF_GROUPS.get(each.group_type.lower()))},
        unread_topics=failures,
        unread_groups=lacks + unread + unread_markers,
    )


def with_definitions(inventory: Inventory, client: ClusterClient, warn: Callable[[str], None]) -> Inventory:
    """Add the topics' settings, the users' names, the ACLs, the quotas and the configs of groups.

    `warn` is told of what else than ACLs and quotas the login may not read.
    """
    settings, refused = read_settings(client, inventory.topics)
    sections: dict[str, str] = {}
    return replace(
        inventory,
        topics={name: replace(inventory.topics[name], settings=each) for name, each in settings.items()},
        declared=read_cluster(client, (), warn=warn, on_refusal=sections.__setitem__),
        has_authorizer=has_authorizer(client),
        unread_topics=inventory.unread_topics | {name: str(error) for name, error in refused.items()},
        unread_sections=sections,
    )


def as_source(inventory: Inventory, client: ClusterClient, selection: Selection, *, has_registry: bool) -> Inventory:
    """Add the sizes of the partitions, and the selected topics that the login cannot see.

    The log directories tell both, if the login may describe them. Unless the caller `has_registry` or does without it,
    a hidden topic of a registry counts too.
    """
    sizes = _log_sizes(client)
    unlisted = sizes.keys() - inventory.names
    schemas = {REGISTRY_TOPICS[0]} if not has_registry and REGISTRY_TOPICS[0] in selection else set()
    answers = client.metadata(unlisted).topics
    hidden = {name for name, each in answers.items() if each.error is ErrorCode.TOPIC_AUTHORIZATION_FAILED}
    names = {*inventory.names, *hidden}
    unread = dict.fromkeys(selection.idle_patterns(names), "no topic begins like this")
    unread |= {name: HIDDEN for name in hidden if name in selection and not is_internal(name)}
    unread |= dict.fromkeys(hidden & schemas, _HIDDEN_REGISTRY)
    topics = {name: replace(each, sizes=sizes.get(name, {})) for name, each in inventory.topics.items()}
    return replace(inventory, topics=topics, names=names, unread_topics=inventory.unread_topics | unread)


def without_hidden_subjects(
    inventory: Inventory, registry: RegistryAdmin | None, selection: Selection, warn: Callable[[str], None]
) -> Inventory:
    """Count the topics whose subjects the registry hides as unread, and with other hidden subjects its own topic.

    `warn` is told of those that the selection may not need.
    """
    if registry is None or (count := registry.hidden().subjects) == 0:
        return inventory
    names = inventory.topics if selection.is_partial else [it for it in inventory.names if not is_internal(it)]
    denied = {name for name in names if not registry.may_describe(f"{name}-value")}
    reason = _HIDDEN_SUBJECTS.format("its subjects", "the topic out with --exclude")
    unread = dict.fromkeys(denied & inventory.topics.keys(), reason)
    if count and count > 2 * len(denied) and REGISTRY_TOPICS[0] in selection:  # a topic has a key and a value
        unread[REGISTRY_TOPICS[0]] = _HIDDEN_SUBJECTS.format(counted(count, "subject"), "all out with --no-schemas")
    elif count and not unread:
        warn(f"the registry's login may not describe {counted(count, 'subject')}, so only their ids are reserved")
    topics = {name: each for name, each in inventory.topics.items() if name not in unread}
    return replace(inventory, topics=topics, unread_topics=inventory.unread_topics | unread)


def as_target(inventory: Inventory, client: ClusterClient, wanted: Collection[str]) -> Inventory:
    """Add the enabled features, and what the `wanted` topics would get if they were created.

    A topic that does not exist is no longer unread.
    """
    metadata = client.metadata()
    placed = {broker for it in metadata.topics.values() for each in it.partitions.values() for broker in each.replicas}
    missing = min(set(wanted).difference(inventory.names), default=f"{min(wanted, default='')[:200]}.defaults")
    defaults = default_settings(client, missing)
    return replace(
        inventory,
        features=set(read_features(client.call_any).enabled),
        capacity=Capacity(machine_count(client), sorted(placed - metadata.brokers.keys()), defaults),
        unread_topics={name: text for name, text in inventory.unread_topics.items() if name in inventory.names},
    )


def _all_topics(client: ClusterClient) -> dict[str, TopicMetadata]:
    found = described_topics(client, client.clock, None, client.failover_timeout_ms)
    return {name: each for name, each in found.items() if each.partitions}


def _topics(
    client: ClusterClient, listed: Mapping[str, TopicMetadata], patience_ms: int | None
) -> tuple[dict[str, TopicState], dict[str, str]]:
    """Return the topics whose offsets can be read, and the reasons of the others."""
    origins = read_origins(client, listed)
    partitions = {name: partitions_of(name, len(each.partitions)) for name, each in listed.items()}
    asked = [each for own in partitions.values() for each in own]
    found, failures = read_bounds(client, asked, START, STABLE_END, HIGH_WATERMARK, patience_ms=patience_ms)
    topics = {}
    for name in sorted(listed.keys() - failures.keys()):
        starts, ends, written = (tuple(offsets[each] for each in partitions[name]) for offsets in found)
        ends, origin = tuple(map(max, starts, ends)), origins.get(name, ORIGINAL)
        topics[name] = TopicState(listed[name].topic_id, starts, ends, written, replica_count(listed[name]), origin)
    return topics, failures


def _has_members(client: ClusterClient, group: ListedGroup) -> bool:
    """Kafka lists the state only from 2.6 on. There, the positions of a group that is denied are unread too."""
    if group.group_state:
        return group.group_state not in _WITHOUT_MEMBERS
    with suppress(*FAILURES):
        return bool(view(client, group.group_id).members)
    return False


def _log_sizes(client: ClusterClient) -> dict[str, dict[int, int]]:
    """Return the size of each partition's largest replica, as far as the brokers tell."""
    of_brokers = []
    for broker in client.brokers():
        with suppress(ApiError, OSError, UnsupportedVersion):
            of_brokers.append(replica_sizes(describe_log_dirs(client, broker)))
    sizes: dict[str, dict[int, int]] = {}
    for (topic, number), size in largest_replicas(of_brokers).items():
        sizes.setdefault(topic, {})[number] = size
    return sizes
