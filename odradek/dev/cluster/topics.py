"""Topics for a program's cluster: made and deleted so that every broker knows when the call returns."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import NamedTuple

from odradek.client.admin import topics as admin
from odradek.client.admin.topics import create_topic as create
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.controller.topic_names import topic_name_fault
from odradek.dev.cluster.brokers import DevCluster
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

_TIMEOUT_MS = 30_000
_LOOK_MS = 10


class InitialTopic(NamedTuple):
    """A topic to create at the start; -1 stands for the brokers' defaults."""

    name: str
    partitions: int = -1
    replication_factor: int = -1

    @classmethod
    def parse(cls, text: str, brokers: int) -> InitialTopic:
        """Parse `NAME[:PARTITIONS[:RF]]` for a cluster of so many brokers. Raises CommandError."""
        found = re.fullmatch(r"([^:]*)(?::([1-9][0-9]{0,8})(?::([1-9][0-9]{0,8}))?)?", text)
        if found is None:
            raise CommandError(f"--topic {text!r} is not NAME[:PARTITIONS[:RF]], such as orders:6:3", exit_code=2)
        topic = cls(found[1], int(found[2] or -1), int(found[3] or -1))
        if (fault := topic_name_fault(topic.name)) is not None:
            raise CommandError(f"--topic {text!r} has an invalid name: {fault}", exit_code=2)
        if topic.replication_factor > brokers:
            raise CommandError(f"--topic {text} needs --brokers {topic.replication_factor} or more", exit_code=2)
        return topic


def ensure_topic(cluster: DevCluster, clock: Clock, topic: InitialTopic, tell: Callable[[str], None]) -> None:
    """Create the topic. One that exists stays as it is, with a warning if it differs. Raises CommandError."""
    try:
        with client_of(cluster) as client:
            _create(client, *topic, {}, exist_ok=True)
            _wait(cluster, clock, topic.name, known=True)
            partitions = client.topic(topic.name).partitions
    except (OSError, ApiError) as error:
        raise CommandError(f"cannot set up topic {topic.name}: {error}") from None
    count, factor = len(partitions), len(partitions[0].replicas)
    if topic.partitions not in (-1, count) or topic.replication_factor not in (-1, factor):
        tell(f"warning: topic {topic.name} already exists as {topic.name}:{count}:{factor} and is not changed")


def create_topic(
    cluster: DevCluster,
    clock: Clock,
    name: str,
    partitions: int,
    replication_factor: int,
    config: Mapping[str, str],
) -> None:
    """Create a topic, and wait until the brokers know it. -1 stands for their defaults. Raises CommandError."""
    with client_of(cluster) as client:
        _create(client, name, partitions, replication_factor, config, exist_ok=False)
    _wait(cluster, clock, name, known=True)


def _create(
    client: ClusterClient, name: str, partitions: int, replicas: int, config: Mapping[str, str], *, exist_ok: bool
) -> None:
    try:
        create(client, name, partitions, replicas, config.items(), exist_ok=exist_ok)
    except ApiError as error:
        raise CommandError(f"topic {name}: {describe(error.code, error.message)}") from None


def delete_topic(cluster: DevCluster, clock: Clock, name: str) -> None:
    """Delete one topic, as `delete_topics` does. Raises CommandError."""
    delete_topics(cluster, clock, [name])


def delete_topics(cluster: DevCluster, clock: Clock, names: list[str]) -> None:
    """Delete topics, and wait until the brokers know it.

    If all brokers run, the names can be used again when this returns. Raises CommandError.
    """
    with client_of(cluster) as client:
        for name, result in zip(names, admin.delete_topics(client, names, _TIMEOUT_MS), strict=True):
            check_code(*result, f"topic {name}")
        for name in names:
            _wait(cluster, clock, name, known=False)
        if all(broker.is_active for broker in cluster.brokers) and not wait_until(
            lambda: _are_free(client, names), clock, _TIMEOUT_MS, _LOOK_MS
        ):
            raise CommandError(f"the deletion of {', '.join(names)} did not finish within {_TIMEOUT_MS // 1000} s")


def _are_free(client: ClusterClient, names: list[str]) -> bool:
    """Whether the deletion of these topics has finished.

    A topic leaves the metadata before the controller has finished its deletion. A client may have recreated it.
    """
    listed = {name for name, topic in client.metadata(names).topics.items() if not topic.error}
    results = admin.try_topics(client, [admin.new_topic(name, 1, 1) for name in set(names) - listed])
    return all(each.error_code != ErrorCode.TOPIC_ALREADY_EXISTS for each in results)


def client_of(cluster: DevCluster) -> ClusterClient:
    active = [broker for broker in cluster.brokers if broker.is_active]
    if not active:
        raise CommandError("no broker is running")
    return cluster.client(active, _TIMEOUT_MS)


def _wait(cluster: DevCluster, clock: Clock, name: str, *, known: bool) -> None:
    """Wait until every running broker knows the topic and its leaders, or, if `known` is false, none knows it."""

    def agreed() -> bool:
        for broker in cluster.brokers:
            if not broker.is_active:
                continue
            try:
                with cluster.client([broker], 5_000) as client:
                    found = client.metadata([name]).topics.get(name)
            except (OSError, ApiError):
                return False
            is_known = found is not None and found.error == ErrorCode.NONE
            if is_known != known:
                return False
            if found is not None and any(each.leader < 0 for each in found.partitions.values()) and known:
                return False
        return True

    if not wait_until(agreed, clock, _TIMEOUT_MS, _LOOK_MS):
        change = "appear in" if known else "disappear from"
        raise CommandError(f"topic {name} did not {change} every broker's metadata within {_TIMEOUT_MS // 1000} s")
