"""CPU that a broker spends on one request, from the bytes read to the answer written.

    python -m benchmarks.request_path [--quick] [--json] [--top N] [--window N]
    python -m benchmarks.request_path --check

A whole broker runs in this process, but for the requests that are measured the network layer's reader is driven from
here, over a socket pair: no event loop, no other thread and no scheduler is in the figure, so it moves by a few percent
where rates on a shared machine move by half. `us` is the smallest CPU time of many rounds of `--window` requests (32)
read at once, as a client that does not wait for answers sends them; `bytecodes` is how many instructions the
interpreter executed for a request, which is the same in every run. `--top N` names the functions that executed most.
`--check` only counts, on the embedded ZooKeeper, and ends with 1 if a workload is above its ceiling in
`benchmarks.request_path.ceilings`.

Workloads: Produce of one record of 100 bytes (acks 1), Produce of 100 such records, Fetch of one such batch,
OffsetCommit of one offset; and the turns of `benchmarks.request_path.turn_loads`, in which each connection has sent one
request. `benchmarks.request_path.replicated_loads` adds a write and a commit with three replicas, on the leader and on
a follower.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import select
import socket
import sys
import sysconfig
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from types import CodeType, FrameType, SimpleNamespace
from typing import Any, cast
from unittest import mock

from rich.console import Console
from rich.table import Table

from benchmarks.method.hammer import COMMIT_ERROR_AT, commit_frame, wait_answered
from benchmarks.method.targets import BROKER_SETTINGS, CLOCK, HOST, start_zookeeper
from benchmarks.request_path.ceilings import exceeded
from benchmarks.request_path.replicated_loads import REPLICATED_TOPIC, replicated_loads
from benchmarks.request_path.turn_loads import PARTITIONS, TURN_TOPIC, Steps, turn_loads
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.registry import handlers_for
from odradek.broker.server.broker_server import BrokerServer
from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import EmbeddedZooKeeper
from odradek.log.records.record import BatchBuilder
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection import Connection
from odradek.network.protocol.header import RequestHeader, encode_request
from odradek.network.protocol.message import Message
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.network.server.connections.traffic import Traffic
from odradek.network.server.connections.transport import PlaintextTransport
from odradek.network.server.reactor.parts import Parts
from odradek.network.server.requests.inline import InlineRule
from odradek.network.server.requests.metrics import RequestMetrics
from odradek.network.server.requests.request import ServerConnection
from odradek.timer.polling import wait_until

TOPIC = "t"
_WARM_UP, _COUNTED = 20, 3
_RESPONSE_POLLS = 1000
PRODUCE, FETCH = (0, 7), (1, 11)
GROUP = "g"
_HOLDS = {"odradek.request.hold.max.ms": "1000"}
"""As by default. None of the measured requests is held."""
COMMIT = commit_frame(GROUP, TopicPartition(TOPIC, 0), 1)


class Loop:
    """Stands in for the event loop: what shall be called soon is called by `run`."""

    def __init__(self) -> None:
        self._soon: list[tuple[Callable[..., None], tuple[Any, ...]]] = []

    def call_soon(self, function: Callable[..., None], *arguments: Any) -> None:
        self._soon.append((function, arguments))

    def call_soon_threadsafe(self, function: Callable[..., None], *arguments: Any) -> None:
        """Only the end of one of the `_ColdReads` comes this way, and so on the driving thread."""
        function(*arguments)

    def ignore(self, *arguments: Any) -> None:
        pass

    add_reader = remove_reader = add_writer = remove_writer = call_later = ignore

    def run(self) -> None:
        while self._soon:
            soon, self._soon = self._soon, []
            for function, arguments in soon:
                function(*arguments)


class _ColdReads:
    """The system may evict a page at any time. It is read again at once, so that its response leaves in its turn."""

    def submit(self, read: Callable[..., None], *arguments: Any) -> Future[None]:
        read(*arguments)
        done: Future[None] = Future()
        done.set_result(None)
        return done


class DrivenConnection:
    """One connection of a broker, driven by hand."""

    def __init__(self, broker: BrokerServer, inline: InlineRule | None = None) -> None:
        self._loop = Loop()
        self._metrics = RequestMetrics(broker.metrics)
        uncounted: Any = SimpleNamespace(release=self._loop.ignore)
        dispatcher = Dispatcher(broker.context, handlers_for(broker.config, has_kafka4=broker.context.has_kafka4()))
        parts = Parts(
            cast(Any, self._loop),
            "PLAINTEXT",
            broker.socket_server.request_channel,
            dispatcher.handle,
            inline=inline or dispatcher.inline_rule(),
            quotas=uncounted,
            memory_pool=None,
            request_metrics=self._metrics,
            cold_reads=cast(Any, _ColdReads()),
            traffic=Traffic(CLOCK),
            clock=CLOCK,
            wake=lambda: None,
            max_request_bytes=100 << 20,
            max_idle_ms=-1,
            max_login_ms=-1,
        )
        self._table, self.writer, self._reader = parts.table, parts.writer, parts.reader
        self.writer.thread_id = threading.get_ident()
        self.broker = broker
        for directory in broker.replica_manager.disks.directories:
            directory.readers.add(threading.get_ident())  # so that a read of old records is in the figure
        self._client, self._connection = self.connect()

    def connect(self) -> tuple[socket.socket, ServerConnection]:
        """Both ends of one more connection to the same reader."""
        client, server = socket.socketpair()
        client.settimeout(10)
        for each in (client, server):
            each.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        server.setblocking(False)
        connection = ServerConnection(ConnectionInfo("benchmark"), PlaintextTransport(server), HOST, 0)
        self._table.add(connection)
        return client, connection

    def turn(self, ready: list[ServerConnection]) -> None:
        """One turn of the event loop, which has found these connections readable."""
        self._reader.on_turn(ready)
        self._loop.run()

    def deliver(self) -> None:
        """Send the responses that other threads have made."""
        self.writer.deliver_queued()

    def await_response(self, client: socket.socket) -> None:
        """Another thread of the broker may have run the purgatory check; then its response waits in the queue."""
        for _ in range(_RESPONSE_POLLS):
            self.writer.deliver_queued()
            if select.select([client], [], [], 0.01)[0]:
                return

    def flush_metrics(self) -> None:
        self._metrics.flush()

    def send(self, frames: bytes) -> None:
        self._client.sendall(frames)

    def serve(self) -> None:
        """Read what was sent, and answer it."""
        self._reader.on_readable(self._connection)
        while self._connection.body is not None:
            self._reader.on_readable(self._connection)
        self._loop.run()

    def serve_what_comes(self, timeout_s: float) -> bool:
        """Wait for bytes, read them and answer what is whole; False if none came."""
        if not select.select([self._connection.transport], [], [], timeout_s)[0]:
            return False
        self._reader.on_readable(self._connection)
        self._loop.run()
        return True

    def receive(self, answers: int) -> None:
        """Take the answers, so that the socket has room."""
        data = b""
        while answers:
            data += self._client.recv(1 << 20)
            while len(data) >= 4 and len(data) >= 4 + int.from_bytes(data[:4], "big"):
                data = data[4 + int.from_bytes(data[:4], "big") :]
                answers -= 1
        self._metrics.flush()


class _DrivenActions(ActionQueue):
    """Any thread may take a deferred check, and the figure would then lack it. Here only the `driver` does."""

    driver: int | None = None

    def run(self) -> None:
        if self.driver in (None, threading.get_ident()):
            ActionQueue.run(self)


@dataclass
class Outcome:
    us: float
    bytecodes: float
    functions: dict[str, float]
    """Bytecodes of each, those that executed most first."""


def count_bytecodes(work: Callable[[], None]) -> Counter[CodeType]:
    counts: Counter[CodeType] = Counter()

    def trace(frame: FrameType, event: str, argument: object) -> Any:
        if event == "call":
            frame.f_trace_opcodes, frame.f_trace_lines = True, False
        elif event == "opcode":
            counts[frame.f_code] += 1
        return trace

    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(None)
    return counts


def measure(path: DrivenConnection, frames: bytes, window: int, rounds: int) -> Outcome:
    return measure_steps(Steps(lambda: path.send(frames), path.serve, lambda: path.receive(window), window), rounds)


def measure_steps(steps: Steps, rounds: int) -> Outcome:
    window = steps.requests

    def once() -> int:
        steps.send()
        began = time.thread_time_ns()
        steps.serve()
        spent = time.thread_time_ns() - began
        steps.receive()
        return spent

    def counted() -> Counter[CodeType]:
        steps.send()
        counts = count_bytecodes(steps.serve)
        steps.receive()
        return counts

    for _ in range(_WARM_UP):
        once()
    best = min(once() for _ in range(rounds)) if rounds else 0
    # Least of few: now and then a request has to do what is due once a second.
    counts = min((counted() for _ in range(_COUNTED)), key=Counter.total)
    functions: Counter[str] = Counter()
    for code, count in counts.items():
        functions[f"{_file(code)} {code.co_qualname}"] += count
    return Outcome(
        best / window / 1000,
        counts.total() / window,
        {name: count / window for name, count in functions.most_common()},
    )


_PROJECT = Path(__file__).resolve().parents[2]
_ROOTS = (f"{_PROJECT}/odradek/", f"{_PROJECT}/", sysconfig.get_path("stdlib") + "/")


def _file(code: CodeType) -> str:
    """Below the project or the standard library, so that it is the same wherever these are."""
    for root in _ROOTS:
        if code.co_filename.startswith(root):
            return code.co_filename.removeprefix(root)
    return code.co_filename


def batch(records: int, size: int = 100) -> bytes:
    builder = BatchBuilder(base_offset=0)
    now = CLOCK.wall_ms()
    for number in range(records):
        builder.append(now + number // 50, None, bytes(size), ())
    return bytes(builder.build())


def produce(records: bytes) -> Message:
    data = [PartitionProduceData(index=0, records=records)]
    return ProduceRequest(acks=1, timeout_ms=30_000, topic_data=[TopicProduceData(name=TOPIC, partition_data=data)])


def fetch(size: int) -> Message:
    partitions = [FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=size)]
    return FetchRequest(
        replica_id=-1, max_wait_ms=500, min_bytes=1, max_bytes=50 << 20, session_epoch=-1,
        topics=[FetchTopic(topic=TOPIC, partitions=partitions)],
    )  # fmt: skip


def frames_of(api: tuple[int, int], message: Message, window: int) -> bytes:
    return b"".join(encode_request(RequestHeader(*api, number, "rdkafka"), message) for number in range(window))


@contextlib.contextmanager
def running_broker(
    directory: Path, zookeeper: str, overrides: Mapping[str, str] | None = None
) -> Iterator[tuple[BrokerServer, int]]:
    """A broker in this process, and its port."""
    port = free_ports(1)[0]
    settings = {
        **BROKER_SETTINGS,
        "broker.id": "1",
        "listeners": f"PLAINTEXT://{HOST}:{port}",
        "log.dirs": str(directory / "data"),
        "zookeeper.connect": zookeeper,
        "odradek.request.hold.max.ms": "0",  # a driven connection has no event loop that would resume a request
        **(overrides or {}),
    }
    broker = BrokerServer(KafkaConfig(settings))
    broker.startup()
    try:
        yield broker, port
    finally:
        broker.shutdown()


@contextlib.contextmanager
def driven_broker(directory: Path, zookeeper: str) -> Iterator[DrivenConnection]:
    """A connection to a broker in this process, which leads the topic's one partition and coordinates the group."""
    actions = _DrivenActions()
    with (
        mock.patch("odradek.broker.requests.context.ActionQueue", return_value=actions),
        running_broker(directory, zookeeper, _HOLDS) as (broker, port),
    ):
        create = CreateTopicsRequest(
            topics=[
                CreatableTopic(name=TURN_TOPIC, num_partitions=PARTITIONS + 1, replication_factor=1),
                CreatableTopic(name=REPLICATED_TOPIC, num_partitions=3, replication_factor=1),
                CreatableTopic(name=TOPIC, num_partitions=1, replication_factor=1),
            ],
            timeout_ms=20_000,
        )

        def created() -> bool:
            with Connection(HOST, port, "benchmark", CLOCK, 10_000, 30_000) as connection:
                connection.call(create, 5)
            return TOPIC in broker.context.metadata_cache.snapshot.topics

        if not wait_until(created, CLOCK, 30_000):
            raise RuntimeError("the topic was not created")
        with ClusterClient(f"{HOST}:{port}", "benchmark", CLOCK) as client:
            client.coordinator(GROUP)
        wait_answered(f"{HOST}:{port}", COMMIT, COMMIT_ERROR_AT)
        actions.driver = threading.get_ident()
        try:
            yield DrivenConnection(broker)
        finally:
            actions.driver = None


def run(directory: Path, zookeeper: str, window: int, rounds: int) -> dict[str, Outcome]:
    with driven_broker(directory, zookeeper) as path:
        lone, many = batch(1), batch(100)
        return {
            "produce 1 record": measure(path, frames_of(PRODUCE, produce(lone), window), window, rounds),
            "produce 100 records": measure(path, frames_of(PRODUCE, produce(many), 4), 4, rounds),
            "fetch 1 record": measure(path, frames_of(FETCH, fetch(len(lone)), window), window, rounds),
            "commit 1 offset": measure(path, COMMIT * window, window, rounds),
            **{name: measure_steps(steps, rounds // 4) for name, steps in turn_loads(path, lone)},
            **{name: measure_steps(steps, rounds // 4) for name, steps in replicated_loads(path, lone)},
        }


def start_embedded(directory: Path) -> EmbeddedZooKeeper:
    server = EmbeddedZooKeeper(directory / "zookeeper", free_ports(1)[0], directory / "zookeeper.log")
    server.wait_until_ready(CLOCK)
    return server


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.request_path", description=__doc__.split("\n")[0])
    parser.add_argument("--quick", action="store_true", help="fewer rounds")
    parser.add_argument("--json", action="store_true", help="one JSON object on stdout")
    parser.add_argument("--top", type=int, default=0, help="name so many functions")
    parser.add_argument("--window", type=int, default=32, help="small requests that are read at once")
    parser.add_argument("--check", action="store_true", help="fail if a workload is above its ceiling of bytecodes")
    options = parser.parse_args(arguments)
    rounds = 0 if options.check else 100 if options.quick else 600
    with tempfile.TemporaryDirectory(prefix="request-path-") as name:
        server = start_embedded(Path(name)) if options.check else start_zookeeper(Path(name))
        try:
            found = run(Path(name), server.connect, options.window, rounds)
        finally:
            server.stop()
    if options.check:
        sys.exit("\n".join(exceeded({name: each.bytecodes for name, each in found.items()})) or 0)
    if options.json:
        print(json.dumps({name: {"us": each.us, "bytecodes": each.bytecodes} for name, each in found.items()}))
        return
    table = Table(title="One request, from read to answer")
    for column in ("", "CPU, us", "bytecodes"):
        table.add_column(column, justify="right" if column else "left")
    for name, each in found.items():
        table.add_row(name, f"{each.us:.1f}", f"{each.bytecodes:,.0f}")
    console = Console(width=120)
    console.print(table)
    for name, each in found.items():
        for function, count in list(each.functions.items())[: options.top]:
            console.print(f"{name}: {count:7.1f} {function}", markup=False, highlight=False)
