"""``odradek topics``: create, list, describe, alter and delete topics."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.presence import check_targets, no_topics
from odradek.cli.replicas.factor_changes import FactorChanger
from odradek.cli.replicas.reassign import ignore_space_option, throttle_option
from odradek.cli.terminal.output import say, warn
from odradek.client.admin.configs import DEFAULT_CONFIG, TOPIC_RESOURCE, alter_configs, config_value, describe_configs
from odradek.client.admin.log_dirs import describe_log_dirs
from odradek.client.admin.origins import refusing_topics
from odradek.client.admin.tier_sizes import TierSizes, tier_sizes
from odradek.client.admin.topics import BROKER_DEFAULT, add_partitions, create_topic, delete_topics
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.placement.replicas import Ongoing, ongoing
from odradek.client.refusals import check_code
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import PartitionMetadata, TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.uuids import ZERO_UUID, to_text

DYNAMIC_TOPIC_CONFIG = 1

_TIMEOUT_MS = 5_000
_MIN_ISR = "min.insync.replicas"


@click.group("topics")
def command() -> None:
    """Create, list, describe, alter and delete topics."""


@command.command("create")
@click.argument("topic")
@bootstrap_option
@click.option(
    "--partitions", "-p", type=click.IntRange(1), help="Number of partitions. Default: the broker's num.partitions."
)
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(1, 32767),
    help="Replicas of each partition. Default: the broker's default.replication.factor.",
)
@click.option(
    "--replica-assignment",
    metavar="0:1,1:2",
    help="Broker ids of each partition's replicas, with the preferred leader first.",
)
@click.option("--config", "-c", "configs", multiple=True, metavar="KEY=VALUE", help="Set a topic config. Repeatable.")
@click.option("--if-not-exists", is_flag=True, help="Succeed if the topic already exists.")
def create(
    topic: str,
    bootstrap_server: str,
    partitions: int | None,
    replication_factor: int | None,
    replica_assignment: str | None,
    configs: tuple[str, ...],
    if_not_exists: bool,
) -> None:
    """Create TOPIC."""
    assignments = _assignments(replica_assignment)
    if assignments and (partitions is not None or replication_factor is not None):
        raise CommandError(
            "--replica-assignment cannot be combined with --partitions or --replication-factor", exit_code=2
        )
    pairs = list(_pairs(configs))
    with cluster(bootstrap_server) as client:
        # A broker takes any ids, and the topic waits for brokers that may never come.
        check_targets(client, {broker for each in assignments for broker in each})
        counts = partitions or BROKER_DEFAULT, replication_factor or BROKER_DEFAULT
        if create_topic(client, topic, *counts, pairs, replicas=assignments, exist_ok=if_not_exists):
            say(f"Created topic {topic}.", topic=topic, created=True)


@command.command("list")
@bootstrap_option
@click.option("--exclude-internal", is_flag=True, help="Exclude internal topics such as __consumer_offsets.")
def list_(bootstrap_server: str, exclude_internal: bool) -> None:
    """List all topics, sorted."""
    with cluster(bootstrap_server) as client:
        topics = client.metadata().topics
    for name in sorted(topics):
        if not (exclude_internal and topics[name].internal):
            say(name, topic=name, internal=topics[name].internal)


@command.command("describe")
@click.argument("topics", nargs=-1, metavar="[TOPIC]...")
@bootstrap_option
@click.option("--under-replicated", is_flag=True, help="Only partitions with replicas out of sync.")
@click.option("--unavailable", is_flag=True, help="Only partitions without a leader.")
def describe_(topics: tuple[str, ...], bootstrap_server: str, under_replicated: bool, unavailable: bool) -> None:
    """Describe topics and their partitions. Default: all topics.

    Partitions of tiered topics also show their bytes on the leader's disk, in the store, and waiting for upload.

    Where too few replicas are in sync, Elr lists the eligible leader replicas: they are outside the ISR, but have every
    committed record. LastKnownElr lists those that were in sync or eligible, and may have lost records since.

    State marks a topic that refuses producers: closed by a switch, filling with a copy, or the copy of a topic that has
    been deleted (orphaned) or created again (stale).
    """
    with cluster(bootstrap_server) as client:
        every = client.metadata(topics or None).topics
        missing = [name for name, topic in every.items() if topic.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
        found = {name: topic for name, topic in sorted(every.items()) if name not in missing}
        for name, topic in found.items():
            check_code(topic.error, name)
        configs = _overrides(client, list(found))
        states = refusing_topics(client, found)
        tiered = [
            name for name, own in configs.items() if own.get("remote.storage.enable", "").strip().lower() == "true"
        ]
        tiers = _sizes_at_leaders(client, [found[name] for name in tiered])
        running: dict[TopicPartition, Ongoing] = {}
        if any(len(p.isr) < len(p.replicas) for topic in found.values() for p in topic.partitions.values()):
            with contextlib.suppress(OSError, ApiError):  # it needs a controller and another ACL
                running = ongoing(client, timeout_ms=2_000)
    for name, topic in found.items():
        shown = [
            p
            for p in topic.partitions.values()
            if (not under_replicated or len(p.isr) < len(p.replicas)) and (not unavailable or p.leader < 0)
        ]
        filtered = under_replicated or unavailable
        if filtered and not shown:
            continue
        own = configs.get(name, {})
        lines = (
            []
            if filtered
            else [_headline(topic, own, running) + (f"\tState: {states[name]}" if name in states else "")]
        )
        lines += [
            _line(name, p) + _sizes_text(tiers.get(TopicPartition(name, p.partition))) + _elr_text(p) for p in shown
        ]
        say("\n".join(lines), **_facts(topic, own, shown, tiers), **({"state": states[name]} if name in states else {}))
    if missing:
        raise CommandError(no_topics(missing))


def _facts(
    topic: TopicMetadata,
    configs: dict[str, str],
    partitions: list[PartitionMetadata],
    tiers: dict[TopicPartition, TierSizes],
) -> dict[str, object]:
    return {
        "topic": topic.name,
        "topic_id": None if topic.topic_id == ZERO_UUID else to_text(topic.topic_id),
        "internal": topic.internal,
        "configs": configs,
        "partitions": [
            {
                "partition": each.partition,
                "leader": None if each.leader < 0 else each.leader,
                "replicas": each.replicas,
                "isr": each.isr,
                "offline_replicas": each.offline_replicas,
                **(sizes._asdict() if (sizes := tiers.get(TopicPartition(topic.name, each.partition))) else {}),
                **_elr_facts(each),
            }
            for each in partitions
        ],
    }


def _headline(topic: TopicMetadata, configs: dict[str, str], running: dict[TopicPartition, Ongoing]) -> str:
    """Return the first line of a topic's description.

    Replicas that a reassignment is still adding do not count towards the replication factor.
    """
    adding = {tp.partition: each.adding for tp, each in running.items() if tp.topic == topic.name}
    factor = max((len(set(p.replicas) - set(adding.get(n, ()))) for n, p in topic.partitions.items()), default=0)
    topic_id = "" if topic.topic_id == ZERO_UUID else f"\tTopicId: {to_text(topic.topic_id)}"
    shown = ",".join(f"{key}={value}" for key, value in sorted(configs.items()))
    return (
        f"Topic: {topic.name}{topic_id}\tPartitionCount: {len(topic.partitions)}\t"
        f"ReplicationFactor: {factor}\tConfigs: {shown}"
    )


def _line(name: str, partition: PartitionMetadata) -> str:
    leader = "none" if partition.leader < 0 else str(partition.leader)
    return (
        f"\tTopic: {name}\tPartition: {partition.partition}\tLeader: {leader}\t"
        f"Replicas: {','.join(map(str, partition.replicas))}\tIsr: {','.join(map(str, partition.isr))}"
    )


def _elr_facts(partition: PartitionMetadata) -> dict[str, list[int]]:
    """Return a partition's eligible and last known replicas.

    The result is empty where the broker does not tell, which Apache Kafka never does in Metadata.
    """
    standing = partition.standing
    if standing is None:
        return {}
    return {"eligible_replicas": standing.eligible, "last_known_replicas": standing.last_known}


def _elr_text(partition: PartitionMetadata) -> str:
    standing = partition.standing
    if standing is None:
        return ""
    return f"\tElr: {','.join(map(str, standing.eligible))}\tLastKnownElr: {','.join(map(str, standing.last_known))}"


@command.command("alter")
@click.argument("topic")
@bootstrap_option
@click.option("--partitions", "-p", type=click.IntRange(1), help="New number of partitions; it can only grow.")
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(1, 32767),
    help="New number of replicas of each partition. The command waits until they have been copied.",
)
@throttle_option
@ignore_space_option
@click.option("--config", "-c", "configs", multiple=True, metavar="KEY=VALUE", help="Set a topic config. Repeatable.")
@click.option(
    "--delete-config", "deleted", multiple=True, metavar="KEY", help="Reset a topic config to its default. Repeatable."
)
def alter(
    topic: str,
    bootstrap_server: str,
    partitions: int | None,
    replication_factor: int | None,
    throttle: int | None,
    ignore_space: bool,
    configs: tuple[str, ...],
    deleted: tuple[str, ...],
) -> None:
    """Add partitions to TOPIC, or change its replication factor or its configuration.

    If one change is refused, none is made. Beside another change, --partitions may be the number that the topic has.
    A new replication factor is a reassignment with the checks of `brokers rebalance`; repeat the command to resume it.
    """
    changes = [*_pairs(configs), *((key, None) for key in deleted)]
    if partitions is None and replication_factor is None and not changes:
        raise CommandError(
            "nothing to change: specify --partitions, --replication-factor, --config or --delete-config", exit_code=2
        )
    with cluster(bootstrap_server) as client:
        found = client.metadata([topic]).topics[topic]
        check_code(found.error, topic)
        changer = FactorChanger(client, throttle, ignore_space)
        factors = {topic: replication_factor} if replication_factor else {}
        if changes and (partitions or factors):  # the other changes cannot be taken back
            check_code(*alter_configs(client, TOPIC_RESOURCE, topic, changes, validate_only=True))
        if replication_factor:
            _check_min_isr(client, topic, replication_factor, dict(changes))
            changer.check(factors)
        if partitions is not None and not ((changes or factors) and partitions == len(found.partitions)):
            add_partitions(client, topic, partitions)
        # The minimum ISR rises after the replicas have, and falls before they do.
        grows = any(len(each.isr) < factors.get(topic, 0) for each in found.partitions.values())
        if grows:
            changer.change(factors)
        if changes:
            check_code(*alter_configs(client, TOPIC_RESOURCE, topic, changes))
        if factors and not grows:
            changer.change(factors)
    say(f"Altered topic {topic}.", topic=topic, altered=True)


def _check_min_isr(client: ClusterClient, topic: str, factor: int, changes: dict[str, str | None]) -> None:
    """Refuse fewer replicas than a configured minimum ISR, which would stop all producers with acks=all."""
    (found,) = describe_configs(client, TOPIC_RESOURCE, [topic], [_MIN_ISR])
    configured = next((each.value for each in found.configs if each.config_source != DEFAULT_CONFIG), None)
    if int(least := changes.get(_MIN_ISR, configured) or 1) > factor:
        raise CommandError(
            f"{_MIN_ISR} is {least}, so producers with acks=all would be refused; add --config {_MIN_ISR}={factor}"
        )


@command.command("delete")
@click.argument("topics", nargs=-1, required=True, metavar="TOPIC...")
@bootstrap_option
@click.option("--if-exists", is_flag=True, help="Ignore topics that do not exist.")
def delete(topics: tuple[str, ...], bootstrap_server: str, if_exists: bool) -> None:
    """Delete the topics with all their records."""
    names = list(dict.fromkeys(topics))
    with cluster(bootstrap_server) as client:
        results = delete_topics(client, names)
    failed = []
    for name, (code, message) in zip(names, results, strict=True):
        if code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and if_exists:
            continue
        if code:
            failed.append(f"{name}: {describe(code, message)}")
        else:
            say(f"Deleted topic {name}.", topic=name, deleted=True)
    if failed:
        raise CommandError("; ".join(failed))


def _overrides(client: ClusterClient, topics: list[str]) -> dict[str, dict[str, str]]:
    return {
        result.resource_name: {
            entry.name: entry.value or "" for entry in result.configs if entry.config_source == DYNAMIC_TOPIC_CONFIG
        }
        for result in describe_configs(client, TOPIC_RESOURCE, topics)
    }


def _pairs(items: tuple[str, ...]) -> list[tuple[str, str]]:
    pairs = []
    for item in items:
        key, equals, value = item.partition("=")
        if not equals or not key:
            raise CommandError(f"--config {item!r} is not KEY=VALUE", exit_code=2)
        pairs.append((key, config_value(key, value)))
    return pairs


def _assignments(text: str | None) -> list[list[int]]:
    if text is None:
        return []
    if not re.fullmatch(r"\d+(:\d+)*(,\d+(:\d+)*)*", text):
        raise CommandError(
            f"--replica-assignment {text!r} is not a list of broker ids for each partition, such as 0:1,1:2",
            exit_code=2,
        )
    return [list(map(int, replicas.split(":"))) for replicas in text.split(",")]


def _sizes_at_leaders(client: ClusterClient, topics: Iterable[TopicMetadata]) -> dict[TopicPartition, TierSizes]:
    """An entry for every partition. A leader that does not respond or refuses gets a warning."""
    leaders = {TopicPartition(each.name, n): p.leader for each in topics for n, p in each.partitions.items()}
    found = dict.fromkeys(leaders, TierSizes())
    for broker in sorted(set(leaders.values()) - {-1}):
        led = [each for each, leader in leaders.items() if leader == broker]
        try:
            response = describe_log_dirs(client, broker, led, _TIMEOUT_MS, include_tiers=True)
        except (OSError, ApiError) as error:
            warn(f"cannot read the sizes on broker {broker}: {error}")
            continue
        if response.error_code:
            warn(f"cannot read the sizes on broker {broker}: {describe(response.error_code, None)}")
        found.update(tier_sizes(response))
    return found


def _sizes_text(sizes: TierSizes | None) -> str:
    """The end of a partition's line; empty if it is not tiered."""
    labelled = zip(("LocalSize", "RemoteSize", "UploadLag", "UploadLagMs"), sizes or (), strict=False)
    return "".join(f"\t{label}: {'unknown' if size is None else size}" for label, size in labelled)
