"""The workloads of `benchmarks.request_path` in which one turn of the event loop reads several connections."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from typing import NamedTuple, Protocol

from benchmarks.method.raw_clients import CLASSIC, MODERN, Committer, Fetcher, Producer, Writer
from odradek.broker.server.broker_server import BrokerServer
from odradek.network.server.requests.request import ServerConnection

TURN_TOPIC = "turns"
PARTITIONS = 20
"""The topic has one more, which is tailed."""
CONNECTIONS = 100


class Steps(NamedTuple):
    """One round of a workload, of which only `serve` is measured."""

    send: Callable[[], None]
    serve: Callable[[], None]
    receive: Callable[[], None]
    requests: int


class DrivenReader(Protocol):
    broker: BrokerServer

    def connect(self) -> tuple[socket.socket, ServerConnection]: ...

    def turn(self, ready: list[ServerConnection]) -> None: ...

    def deliver(self) -> None: ...

    def await_response(self, client: socket.socket) -> None: ...

    def flush_metrics(self) -> None: ...


def turn_loads(reader: DrivenReader, batch: bytes) -> Iterator[tuple[str, Steps]]:
    """By name. All of them use the same connections, so each must be finished before the next is taken."""
    with ExitStack() as stack:
        pairs = [reader.connect() for _ in range(CONNECTIONS + 1)]
        clients = [stack.enter_context(client) for client, _ in pairs]
        ends = [end for _, end in pairs]
        many = clients[:CONNECTIONS]
        plain = [Producer(each, CLASSIC.produce, TURN_TOPIC, 0, batch, 1) for each in many]
        yield "turn of 1 produce", _writing(reader, plain[:1], ends)
        yield "turn of 100 produces", _writing(reader, plain, ends)
        idempotent = [
            Producer(each, MODERN.produce, TURN_TOPIC, number % PARTITIONS, batch, -1, (number, 0))
            for number, each in enumerate(many)
        ]
        yield "turn of 100 idempotent produces, 20 partitions", _writing(reader, idempotent, ends)
        commits = [Committer(each, MODERN.offset_commit, f"g{number}", TURN_TOPIC) for number, each in enumerate(many)]
        yield "turn of 100 commits", _writing(reader, commits, ends)
        topic_id = reader.broker.context.metadata_cache.topic_id(TURN_TOPIC)
        fetchers = [Fetcher(each, MODERN.fetch, TURN_TOPIC, topic_id, PARTITIONS, batch) for each in many]
        producer = Producer(clients[-1], CLASSIC.produce, TURN_TOPIC, PARTITIONS, batch, 1)
        yield "turn of 100 fetches woken by a produce", _tailing(reader, fetchers, producer, ends)
        yield "turn of 1 fetch woken by a produce", _tailing(reader, fetchers[:1], producer, ends)


def _writing(reader: DrivenReader, writers: Sequence[Writer], ends: list[ServerConnection]) -> Steps:
    ready = ends[: len(writers)]

    def send() -> None:
        now_ms = reader.broker.clock.wall_ms()  # one for all: the work of a shared write depends on the timestamps
        for writer in writers:
            writer.send(now_ms)

    def receive() -> None:
        for writer in writers:
            writer.receive()
        reader.flush_metrics()

    return Steps(send, lambda: reader.turn(ready), receive, len(writers))


def _tailing(
    reader: DrivenReader, fetchers: Sequence[Fetcher], producer: Producer, ends: list[ServerConnection]
) -> Steps:
    ready = ends[: len(fetchers)]

    def send() -> None:
        for fetcher in fetchers:
            fetcher.send()
        producer.send(reader.broker.clock.wall_ms())

    def serve() -> None:
        reader.turn(ready)
        reader.turn(ends[-1:])

    def receive() -> None:
        producer.receive()
        for fetcher in fetchers:
            reader.await_response(fetcher.socket)
            fetcher.receive()
        reader.flush_metrics()

    return Steps(send, serve, receive, len(fetchers))
