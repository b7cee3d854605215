"""The workloads of `benchmarks.request_path` with three replicas: one round on a leader, and one on a follower.

The broker is told of replicas that do not run. Its followers are driven connections, and its leader is a thread here.
"""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from typing import Any

from benchmarks.method.raw_clients import MODERN, Committer, Producer, Writer
from benchmarks.method.targets import HOST
from benchmarks.request_path.turn_loads import DrivenReader, Steps
from odradek.broker.cluster.metadata_cache import LiveBroker, Node
from odradek.broker.replication.follower.fetch_states import InitialFetchState
from odradek.broker.replication.follower.fetcher_manager import FetcherId
from odradek.broker.replication.partition import Partition
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.header import (
    RequestHeader,
    decode_request_header,
    decode_response,
    encode_request,
    encode_response,
)
from odradek.network.protocol.messages import api_versions, fetch
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrPartitionState

REPLICATED_TOPIC = "replicated"
"""The broker leads its first partition, and follows in the second."""
_REPLICAS = [1, 2, 3]
_VERSION = 17
_GROUP = "replicated"


def replicated_loads(reader: DrivenReader, batch: bytes) -> Iterator[tuple[str, Steps]]:
    """By name. Each must be finished before the next is taken, and the broker is of no further use for commits."""
    with ExitStack() as stack:
        (client, end), context = reader.connect(), reader.broker.context
        stack.enter_context(client)
        written = _with_leader(reader, TopicPartition(REPLICATED_TOPIC, 0), 1)
        producer = Producer(client, MODERN.produce, REPLICATED_TOPIC, 0, batch, -1, (0, 0))
        yield "replicated produce, leader", _leading(reader, stack, producer, end, written)
        offsets = TopicPartition(OFFSETS_TOPIC, context.group_coordinator.owned.partition_of(_GROUP))
        committer = Committer(client, MODERN.offset_commit, _GROUP, REPLICATED_TOPIC)
        committed = _with_leader(reader, offsets, 1)
        yield "replicated commit, leader", _leading(reader, stack, committer, end, committed)
        for name, source, number in (("produce", written, 1), ("commit", committed, 2)):
            copy = _with_leader(reader, TopicPartition(REPLICATED_TOPIC, number), 2)
            yield f"replicated {name}, follower", _following(reader, stack, copy, source)


def _with_leader(reader: DrivenReader, tp: TopicPartition, leader: int) -> Partition:
    partition = reader.broker.replica_manager.partitions.get_or_raise(tp)
    state = LeaderAndIsrPartitionState(
        partition_index=tp.partition, leader=leader, leader_epoch=partition.leader_epoch + 1, isr=_REPLICAS,
        partition_epoch=partition.partition_epoch + 1, replicas=_REPLICAS,
    )  # fmt: skip
    (partition.make_leader if leader == 1 else partition.make_follower)(state, partition.topic_id)
    return partition


def _frame(sock: socket.socket) -> bytes:
    """The next one without its size. It is empty at the end of the connection."""
    return sock.recv(int.from_bytes(sock.recv(4, socket.MSG_WAITALL)), socket.MSG_WAITALL)


class _Follower:
    """It asks for the end of the log, in a session."""

    def __init__(self, reader: DrivenReader, stack: ExitStack, replica_id: int, partition: Partition) -> None:
        client, self.end = reader.connect()
        self._socket, self._partition = stack.enter_context(client), partition
        self._header = RequestHeader(fetch.FetchRequest.API_KEY, _VERSION, 0, "follower")
        state = fetch.ReplicaState(replica_id=replica_id, replica_epoch=1)
        self._request = fetch.FetchRequest(replica_state=state, min_bytes=1, max_bytes=10 << 20, session_epoch=0)
        assert partition.log is not None
        self._offset = partition.log.log_end_offset
        for wait_ms in (0, 30_000):
            self.send(0, wait_ms)
            reader.turn([self.end])
            if not wait_ms:
                self.receive()

    def send(self, records: int, wait_ms: int = 30_000) -> None:
        """It has got this many more."""
        self._offset += records
        wanted = fetch.FetchPartition(
            partition=self._partition.topic_partition.partition, current_leader_epoch=self._partition.leader_epoch,
            fetch_offset=self._offset, last_fetched_epoch=self._partition.leader_epoch, log_start_offset=0,
            partition_max_bytes=1 << 20,
        )  # fmt: skip
        self._request.topics = [fetch.FetchTopic(topic_id=self._partition.topic_id, partitions=[wanted])]
        self._request.max_wait_ms = wait_ms
        self._socket.sendall(encode_request(self._header, self._request))
        self._request.session_epoch += 1

    def receive(self) -> None:
        response: Any = decode_response(self._header, _frame(self._socket))
        if response.error_code or any(each.error_code for topic in response.responses for each in topic.partitions):
            raise RuntimeError(f"an error response: {response}")
        self._request.session_id = response.session_id


def _leading(reader: DrivenReader, stack: ExitStack, writer: Writer, end: Any, partition: Partition) -> Steps:
    """The write, the responses to both waiting followers, their next fetches, and the write's response."""
    followers = [_Follower(reader, stack, replica_id, partition) for replica_id in _REPLICAS[1:]]

    def send() -> None:
        writer.send(reader.broker.clock.wall_ms())
        for each in followers:
            each.send(1)

    def serve() -> None:
        for ready in (end, *(each.end for each in followers)):
            reader.turn([ready])
            reader.deliver()

    def receive() -> None:
        reader.await_response(writer.socket)
        writer.receive()
        for each in followers:
            each.receive()
        reader.flush_metrics()

    return Steps(send, serve, receive, 1)


def _following(reader: DrivenReader, stack: ExitStack, copy: Partition, source: Partition) -> Steps:
    """One round of the fetcher, which brings one batch like the source's first, and the next high watermark."""
    assert source.log is not None
    first = source.log.read(source.log.log_start_offset, 1, min_one_message=True).records.read()
    listener = stack.enter_context(socket.create_server((HOST, 0)))
    threading.Thread(target=partial(_lead, listener, first, copy.leader_epoch), daemon=True).start()
    node = Node(2, HOST, listener.getsockname()[1], None)
    cache = reader.broker.context.metadata_cache
    cache.snapshot = replace(cache.snapshot, brokers={**cache.snapshot.brokers, node.id: LiveBroker(node.id, {}, None)})
    fetcher = reader.broker.replica_manager.fetchers._make(FetcherId(2, 0), node)
    stack.callback(fetcher.shutdown)
    fetcher.add({copy.topic_partition: InitialFetchState(copy.topic_id, node, copy.leader_epoch, 0)})

    def serve() -> None:
        fetcher.step()

    def receive() -> None:
        if copy.log is None or fetcher.max_lag or not copy.log.log_end_offset:
            raise RuntimeError("the follower has not copied its leader's batch")

    return Steps(lambda: None, serve, receive, 1)


def _lead(listener: socket.socket, batch: bytes, epoch: int) -> None:
    connection, _ = listener.accept()
    with connection:
        header, _ = decode_request_header(_frame(connection))  # the follower asks whom it has reached
        connection.sendall(encode_response(header, api_versions.ApiVersionsResponse()))
        while frame := _frame(connection):
            header, at = decode_request_header(frame)
            (topic,) = fetch.FetchRequest.decode(frame, header.api_version, at).topics
            (wanted,) = topic.partitions
            records = wanted.fetch_offset.to_bytes(8) + batch[8:12] + epoch.to_bytes(4) + batch[16:]
            data = fetch.PartitionData(
                partition_index=wanted.partition,
                high_watermark=wanted.fetch_offset,
                log_start_offset=0,
                records=records,
            )
            topics = [fetch.FetchableTopicResponse(topic_id=topic.topic_id, partitions=[data])]
            connection.sendall(encode_response(header, fetch.FetchResponse(session_id=1, responses=topics)))
