"""Topics and partitions, in the order of their names."""

from __future__ import annotations

from http import HTTPStatus
from typing import Any

from odradek.broker.admin.configs import TOPIC_RESOURCE
from odradek.broker.console.access import Problem
from odradek.broker.console.api.configs import configs
from odradek.broker.console.api.transactions import lasting
from odradek.broker.console.question import Question, cluster_refused
from odradek.broker.console.reading import log_dirs, offsets
from odradek.client.admin.damage import damage_lines, damaged
from odradek.client.admin.election_waits import summary, waits
from odradek.client.admin.log_dirs import largest_replicas, replica_sizes, replicas_in
from odradek.client.admin.tier_sizes import tier_sizes
from odradek.client.offsets import EARLIEST, LATEST
from odradek.controller.topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata, TopicMetadata
from odradek.network.protocol.errors import ErrorCode

LOSSES = {
    OFFSETS_TOPIC: "Every consumer group loses its committed offsets.",
    TRANSACTION_TOPIC: "The state of every transaction is lost, and open ones block their partitions.",
    SHARE_TOPIC: "Every share group loses its delivery state.",
    "_schemas": "The schema registry loses every schema, and records that were written with one cannot be decoded.",
    "_schemas-highest-ids": "If _schemas is lost too, the schema registry assigns its ids to other schemas.",
}
"""What goes with the records of each. Brokers do not report the registry's topics as internal."""


def topics(client: ClusterClient, _question: Question) -> Any:
    """A row for each topic: name, internal, partitions, replication factor, under-replicated and offline ones."""
    found = client.metadata().topics
    return {
        "topics": [
            [
                topic.name,
                topic.internal or topic.name in LOSSES,
                len(topic.partitions),
                max((len(each.replicas) for each in topic.partitions.values()), default=0),
                sum(len(each.isr) < len(each.replicas) for each in topic.partitions.values()),
                sum(each.leader < 0 for each in topic.partitions.values()),
            ]
            for _, topic in sorted(found.items())
            if topic.error is ErrorCode.NONE
        ]
    }


def partitions(client: ClusterClient, _question: Question) -> Any:
    """A row for each partition: topic (its number in `names`), partition, leader, epoch, replicas, ISR."""
    found = sorted(client.metadata().topics.items())
    return {
        "names": [name for name, _ in found],
        "partitions": [
            [number, each.partition, each.leader, each.leader_epoch, each.replicas, each.isr]
            for number, (_, topic) in enumerate(found)
            for each in topic.partitions.values()
        ],
    }


def sizes(client: ClusterClient, _question: Question) -> Any:
    """Bytes by topic (of its leaders' copies when all answer, the largest copy otherwise), and by broker. Needs
    `Describe` on the cluster; without it there is nothing but the reason."""
    answers, silent = log_dirs(client, client.brokers(), include_damage=True)
    seen = client.metadata()
    of_brokers = {broker_id: replica_sizes(answer) for broker_id, answer in answers.items()}
    largest = largest_replicas(of_brokers.values())
    by_broker = {broker_id: sum(own.values()) for broker_id, own in of_brokers.items()}
    by_topic: dict[str, int] = {}
    for tp, size in largest.items():
        by_topic[tp.topic] = by_topic.get(tp.topic, 0) + size
    partial = {tp.topic for tp in _all_partitions(seen) if tp not in largest}
    failed = [each for each, answer in answers.items() if any(result.error_code for result in answer.results)]
    found = {"topics": by_topic, "partial": sorted(partial), "brokers": by_broker, "partial_brokers": failed}
    return found | {"silent": silent, "damage": damage_lines(damaged(seen, answers))}


def record_counts(client: ClusterClient, _question: Question) -> Any:
    """The offsets that each topic holds. `partial` names the topics with a partition whose leader did not say."""
    seen = client.metadata()
    names = _all_partitions(seen)
    first, end = (offsets(client, seen, names, mark) for mark in (EARLIEST, LATEST))
    known = first.keys() & end.keys()
    by_topic: dict[str, int] = {}
    for tp in known:
        by_topic[tp.topic] = by_topic.get(tp.topic, 0) + max(0, end[tp] - first[tp])
    return {"topics": by_topic, "partial": sorted({tp.topic for tp in names if tp not in known})}


def _all_partitions(seen: ClusterMetadata) -> list[TopicPartition]:
    return [TopicPartition(name, number) for name, each in seen.topics.items() for number in each.partitions]


def visible_topic(client: ClusterClient, name: str) -> tuple[ClusterMetadata, TopicMetadata]:
    """Fresh metadata of a topic. Raises `Problem` if it does not exist or the user may not describe it."""
    seen = client.metadata([name])
    found = seen.topics.get(name)
    if found is None or found.error is not ErrorCode.NONE:
        error = found.error if found is not None else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        hidden = error is ErrorCode.TOPIC_AUTHORIZATION_FAILED
        status = HTTPStatus.FORBIDDEN if hidden else HTTPStatus.NOT_FOUND
        text = "You are not authorized to describe this topic." if hidden else "There is no such topic."
        raise Problem(status, error.name, text)
    return seen, found


def topic(client: ClusterClient, question: Question) -> Any:
    """One topic: partitions with offsets, copies with their sizes, configuration."""
    name = question.text("name")
    seen, found = visible_topic(client, name)
    names = [TopicPartition(name, number) for number in found.partitions]
    first, end = (offsets(client, seen, names, mark) for mark in (EARLIEST, LATEST))
    answers, silent = log_dirs(client, seen.brokers, include_tiers=True)
    tiers = {
        tp.partition: tier._asdict()
        for broker_id, answer in answers.items()
        for tp, tier in tier_sizes(answer).items()
        if tp.topic == name and (leader := seen.leader(*tp)) is not None and leader.id == broker_id
    }
    copies: dict[int, list[Any]] = {}
    for broker_id, answer in answers.items():
        for tp, directory, size, lag, is_future in replicas_in(answer.results):
            if tp.topic == name and not is_future:
                copies.setdefault(tp.partition, []).append([broker_id, directory, size, lag])
    return {
        "name": name,
        "id": str(found.topic_id.hex()),
        "internal": found.internal or name in LOSSES,
        "loss": LOSSES.get(name),
        "partitions": [
            {
                "partition": each.partition,
                "leader": each.leader,
                "epoch": each.leader_epoch,
                "replicas": each.replicas,
                "isr": each.isr,
                "first": first.get(TopicPartition(name, each.partition)),
                "end": end.get(TopicPartition(name, each.partition)),
                "copies": copies.get(each.partition, []),
                **tiers.get(each.partition, {}),
            }
            for each in found.partitions.values()
        ],
        "waits": summary(waits(seen)),
        "transactions": [each.row for each in lasting(client) if each.partitions.intersection(names)],
        "silent": silent,
        "configs": configs(client, TOPIC_RESOURCE, name),
    }


def refuse_internal(topic: str, action: str) -> None:
    """Raises `Problem` for an internal topic."""
    if topic in LOSSES:
        raise cluster_refused(f"{topic} is an internal topic, which the console does not {action}.")
