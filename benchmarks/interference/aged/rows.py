"""The rows of the table. Work that can be repeated runs beside a producer, and then, warm, alone for its CPU time."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial

from benchmarks.interference.aged.deployment import Deployment
from benchmarks.interference.aged.histories import PARTITIONS, probe
from benchmarks.interference.aged.measure import alone, at_rest, beside, is_writable, until, used, write_each
from benchmarks.interference.aged.requests import Figures, connect
from benchmarks.method.targets import BrokerTarget, resident_mb
from odradek.controller.topic_names import OFFSETS_TOPIC, TRANSACTION_TOPIC
from odradek.log.files.names import CLEAN_SHUTDOWN_FILE
from odradek.network.protocol.header import RequestHeader, encode_request_parts
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.network.protocol.messages.describe_transactions import DescribeTransactionsRequest
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestTopic

Start = Callable[[dict[str, str], dict[str, str]], AbstractContextManager[BrokerTarget]]
"""Starts a broker with these histories, by partition, and these settings. It does not know their topics yet."""
Rows = Iterator[tuple[str, Figures]]

_TOPIC_RESOURCE = 2
_UNCLEANED = {"log.cleaner.enable": "false"}
"""A history that is to be loaded must not be compacted first."""
_POLLERS, _POLLS = 8, 100


def _configure(target: BrokerTarget, topic: str, settings: dict[str, str]) -> None:
    configs = [AlterableConfig(name=name, config_operation=0, value=value) for name, value in settings.items()]
    resource = AlterConfigsResource(resource_type=_TOPIC_RESOURCE, resource_name=topic, configs=configs)
    with connect(target.address) as connection:
        request = IncrementalAlterConfigsRequest(resources=[resource])
        until(lambda: not connection.call(request, 0).responses[0].error_code, f"configuring {topic}")


def _create(target: BrokerTarget, topics: dict[str, int]) -> None:
    for topic, partitions in topics.items():
        target.create_topic(topic, partitions)
        until(partial(is_writable, target, topic, partitions - 1), f"creating {topic}")


def _compact(target: BrokerTarget, topic: str) -> None:
    _configure(target, topic, {"cleanup.policy": "compact"})
    checkpoint = target.directory / "data" / "cleaner-offset-checkpoint"
    until(lambda: checkpoint.exists() and f"\n{topic} 0 " in checkpoint.read_text(), f"compacting {topic}")


def compaction(start: Start, scale: float) -> Rows:
    histories = {f"{name}.{run}-0": name for name in ("keys", "keys-lz4") for run in "ab"}
    with start(histories, {}) as target:
        _create(target, {name.removesuffix("-0"): 1 for name in histories})
        for name, row in (("keys", "compacting 1 million keys, each written twice"), ("keys-lz4", "the same with lz4")):
            found = beside(target, partial(_compact, target, f"{name}.a"))
            yield row, found | alone(target, partial(_compact, target, f"{name}.b"))


def _load(target: BrokerTarget, topic: str, partition: int) -> None:
    """The broker becomes the leader of a partition whose log it has."""
    with connect(target.address) as connection:
        if partition:
            grown = CreatePartitionsTopic(name=topic, count=partition + 1, assignments=None)
            connection.call(CreatePartitionsRequest(topics=[grown], timeout_ms=20_000), 1)
        else:
            target.create_topic(topic)

        def is_loaded() -> bool:
            if topic == TRANSACTION_TOPIC:
                described = connection.call(DescribeTransactionsRequest(transactional_ids=[probe(partition)]), 0)
                return not described.transaction_states[0].error_code
            asked = [OffsetFetchRequestTopic(name="orders", partition_indexes=[0])]
            fetched = connection.call(OffsetFetchRequest(group_id=probe(partition), topics=asked), 5)
            return not fetched.error_code and fetched.topics[0].partitions[0].committed_offset > 0

        until(is_loaded, f"loading {topic}-{partition}")


def offsets(start: Start, scale: float) -> Rows:
    rows = (("loading 100 MB of offset commits", 0, "commits"), ("the same in lz4 batches", 2, "commits-lz4"))
    histories = {f"{OFFSETS_TOPIC}-{first + run}": name for _, first, name in rows for run in (0, 1)}
    with start(histories, _UNCLEANED | {"offsets.topic.num.partitions": str(PARTITIONS)}) as target:
        _create(target, {"orders": 10})
        for row, first, _ in rows:
            found = beside(target, partial(_load, target, OFFSETS_TOPIC, first))
            yield row, found | alone(target, partial(_load, target, OFFSETS_TOPIC, first + 1))


def transactions(start: Start, scale: float) -> Rows:
    """Kafka lets nobody add partitions to this topic, so each load is the first of a broker, and not warm."""
    settings = _UNCLEANED | {"transaction.state.log.num.partitions": "1"}
    for row, name in (("loading 100 MB of transactions", "transactions"), ("loading 500,000 live ids", "ids")):
        found: Figures = {}
        for measure in (beside, alone):
            with start({f"{TRANSACTION_TOPIC}-0": name}, settings) as target:
                found |= measure(target, partial(_load, target, TRANSACTION_TOPIC, 0))
        yield row, found


def recovery(start: Start, scale: float) -> Rows:
    with start({"batches-0": "batches"}, {}) as target:
        yield "starting after a kill, 1 GB of small idempotent batches", {"cpu": used(target)}


def producers(start: Start, scale: float) -> Rows:
    with start({"producers-0": "producers"}, {}) as target:
        yield "starting after a kill, 1 million producer ids", {"cpu": used(target)}
        _create(target, {"producers": 1})
        memory, directory = resident_mb(target.pid), target.directory / "data" / "producers-0"
        _configure(target, "producers", {"segment.bytes": "200"})
        before = len(list(directory.glob("*.log")))

        def has_rolled() -> bool:
            return is_writable(target, "producers") and len(list(directory.glob("*.log"))) > before

        found = beside(target, partial(until, has_rolled, "a roll"))
        yield "1 million producer ids, and a roll (MB)", found | {"cpu": memory}


def _poll(address: str, request: Request, version: int) -> None:
    """The responses are not decoded."""
    frame = b"".join(map(bytes, encode_request_parts(RequestHeader(request.API_KEY, version, 1, "poller"), request)))  # type: ignore[arg-type]
    host, port = address.split(":")
    with socket.create_connection((host, int(port))) as sock, sock.makefile("rb") as stream:
        for _ in range(_POLLS):
            sock.sendall(frame)
            stream.read(int.from_bytes(stream.read(4)))


def metadata(start: Start, scale: float) -> Rows:
    with start({}, {}) as target, ThreadPoolExecutor(_POLLERS) as pool:
        _create(target, {f"topic-{number}": 100 for number in range(max(1, int(50 * scale)))})

        def poll() -> None:
            list(pool.map(lambda _: _poll(target.address, MetadataRequest(topics=None), 12), range(_POLLERS)))

        found = beside(target, poll)
        cpu_ms = alone(target, poll)["cpu"] * 1000 / (_POLLERS * _POLLS)
        yield "metadata of 5,000 partitions, eight pollers (ms each)", found | {"cpu": cpu_ms}


def groups(start: Start, scale: float) -> Rows:
    size = max(10, int(1_000 * scale))
    topics = {"orders": size, "audit": size // 5, "refunds": size // 5}
    settings = dict.fromkeys(
        ("group.consumer.heartbeat.interval.ms", "group.consumer.min.heartbeat.interval.ms"), "1000"
    )
    with start({}, settings) as target, asyncio.Runner() as runner:
        _create(target, topics)
        with connect(target.address) as connection:
            until(lambda: not connection.call(FindCoordinatorRequest(key="deployed"), 2).error_code, "a coordinator")
        deployment = Deployment(target.address, size, topics)
        runner.run(deployment.step())
        found = beside(target, lambda: runner.run(deployment.step()))
        yield "replacing a fifth of 1,000 members", found | alone(target, lambda: runner.run(deployment.step()))


def aborts(start: Start, scale: float) -> Rows:
    with start({"aborts-0": "aborts"}, {}) as target:
        yield "starting after a kill, 500,000 aborted transactions", {"cpu": used(target)}


def _delete(target: BrokerTarget, topic: str) -> None:
    target.delete_topic(topic)
    data = target.directory / "data"
    until(lambda: not any(name.startswith(f"{topic}-") for name in os.listdir(data)), f"deleting {topic}")


def deletion(start: Start, scale: float) -> Rows:
    size = max(1, int(200 * scale))
    with start({}, {"log.initial.task.delay.ms": "100"}) as target:

        def measure(topic: str) -> Figures:
            _create(target, {topic: size})
            write_each(target.address, topic, range(size))
            return alone(target, partial(_delete, target, topic))

        measure("warming")
        yield "deleting a topic of 200 partitions", measure("alone")
        _create(target, {f"other{number}": size for number in range(20)})
        yield "the same beside 4,000 partitions", measure("beside")


def stop(start: Start, scale: float) -> Rows:
    topics = {f"topic{number}": max(1, int(200 * scale)) for number in range(10)}
    with start({}, {}) as target:
        _create(target, topics)
        for topic, size in topics.items():
            write_each(target.address, topic, range(size))
        before, began = at_rest(partial(used, target)), time.monotonic()
        os.kill(target.pid, signal.SIGTERM)
        # The process is not reaped, so its times can still be read.
        until(partial(os.waitid, os.P_PID, target.pid, os.WEXITED | os.WNOWAIT | os.WNOHANG), "the stop")
        elapsed = time.monotonic() - began
        if not (target.directory / "data" / CLEAN_SHUTDOWN_FILE).exists():
            raise RuntimeError(f"{target.name} has not stopped cleanly")
        yield "a clean stop with 2,000 unflushed logs", {"cpu": used(target) - before}
        yield "the same (elapsed seconds)", {"cpu": elapsed}


PARTS = {
    part.__name__: part
    for part in (groups, compaction, offsets, transactions, recovery, aborts, metadata, producers, deletion, stop)
}
