"""A range read from a leader that is hinted at, moves, and is unknown for a moment: scripted answers."""

from __future__ import annotations

import contextlib
import itertools
import os
from types import SimpleNamespace
from typing import Any

import pytest

from odradek.network.client.cluster_metadata import BrokerAddress, ClusterMetadata, PartitionMetadata, TopicMetadata
from odradek.network.client.long_waits import LongWaits
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.fetch import FetchableTopicResponse, FetchResponse, PartitionData
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.spark_jobs.connector import fetcher as subject
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.options.read import EARLIEST
from tests.unit.spark_jobs.made_up import PassingClock, read_options

OLD, NEW = BrokerAddress(1, "old", 1), BrokerAddress(2, "new", 2)


class Cluster:
    """Stands for the planner's metadata and its client. Each Metadata response has the next of `leaders`."""

    failover_timeout_ms, request_timeout_ms, retry_backoff_ms = 120_000, 30_000, 100

    def __init__(self, respond, *leaders: BrokerAddress | ErrorCode, log_end: int = 10) -> None:
        self.client, self.clock = self, PassingClock()
        self.waits = LongWaits(self.clock)
        self.respond, self.leaders, self.log_end = respond, list(leaders), log_end
        self.asked, self.hosts, self.topics = 0, [], {}

    def lookup_timeout_ms(self, left_ms):
        return left_ms

    def metadata(self, names, timeout_ms):
        self.asked += 1
        leader = self.leaders.pop(0) if len(self.leaders) > 1 else self.leaders[0]
        if isinstance(leader, ErrorCode):
            topic = TopicMetadata("t", bytes(16), False, leader, {})
        else:
            partition = PartitionMetadata(0, leader.id, 0, [], [], [], ErrorCode.NONE)
            topic = TopicMetadata("t", bytes(16), False, ErrorCode.NONE, {0: partition})
        self.topics = {"t": topic}
        return ClusterMetadata({1: OLD, 2: NEW}, topics=self.topics)

    def known_topics(self):
        return self.topics

    def offsets(self, wanted):
        return {place: 0 if mark == EARLIEST else self.log_end for place, mark in wanted.items()}

    def log_ends(self, partitions):
        return dict.fromkeys(partitions, self.log_end)

    @contextlib.contextmanager
    def broker_connection(self, broker, timeout_ms):
        host = {1: OLD, 2: NEW}.get(broker, broker).host
        self.hosts.append(host)

        def receive_response(timeout_ms):
            self.clock.advance(100)
            return FetchResponse(responses=[FetchableTopicResponse(topic="t", partitions=[self.respond(host)])])

        with open(os.devnull) as always_readable:
            connection = SimpleNamespace(
                host=host,
                port=1,
                fileno=always_readable.fileno,
                send_request=lambda *_: None,
                receive_response=receive_response,
            )
            yield connection, {ApiKey.FETCH: (0, 13)}

    def read(self, leader):
        """Reads offsets 0 to 10 of one byte each. Returns the offsets of the record sets and the losses reported."""
        options, losses = read_options(**{"kafkaConsumer.pollTimeoutMs": "1000"}), []
        reading = subject.PartitionFetcher(
            self, options, Range("t", 0, 0, 10), lambda records: len(records) or None, self.clock, losses.append, leader
        )
        return [answer.offset for answer in reading], losses


def read(leader: BrokerAddress | None, *leaders: BrokerAddress | ErrorCode, **moved: Any) -> Cluster:
    """``moved``: how a host responds."""

    def respond(host):
        if moved.get(host) == "dead":
            raise ConnectionFailed("reset")
        return response(10, 10, moved.get(host, ErrorCode.NONE))

    cluster = Cluster(respond, *leaders)
    assert cluster.read(leader) == ([0], [])
    return cluster


def test_a_hint_needs_no_metadata() -> None:
    cluster = read(OLD)
    assert (cluster.hosts, cluster.asked) == (["old"], 0)


@pytest.mark.parametrize("answer", ["dead", ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION])
def test_a_leader_that_moved_is_looked_up(answer: Any) -> None:
    assert read(OLD, NEW, old=answer).hosts == ["old", "new"]


def test_metadata_errors_that_pass_are_borne() -> None:
    assert read(None, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.LEADER_NOT_AVAILABLE, NEW).hosts == ["new"]


def test_errors_that_stay_end_the_read() -> None:
    with pytest.raises(ApiError):
        read(None, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    with pytest.raises(TimeoutError, match="pollTimeoutMs"):
        read(None, ErrorCode.LEADER_NOT_AVAILABLE)


def test_a_deleted_topic_is_data_loss() -> None:
    cluster = Cluster(lambda host: response(0, -1, ErrorCode.UNKNOWN_TOPIC_ID), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    assert cluster.read(OLD) == ([], ["t-0 was deleted before it was read to offset 10"])


def scripted(responses, log_end):
    return Cluster(lambda host: next(responses), NEW, log_end=log_end).read(OLD)


def response(records, high_watermark, error=ErrorCode.NONE):
    return PartitionData(error_code=int(error), records=memoryview(bytes(records)), high_watermark=high_watermark)


def test_a_partition_that_stays_shorter_than_planned_is_data_loss():
    responses = itertools.chain([response(6, 6)], itertools.repeat(response(0, 6)))
    assert scripted(responses, 6) == ([0], ["t-0 ends at 6, and ended at 10 when the query was planned"])


def test_records_that_exist_and_are_not_returned_are_a_timeout():
    with pytest.raises(TimeoutError, match="its high watermark is 10"):
        scripted(itertools.repeat(response(0, 10)), 10)


def test_out_of_range_on_a_lagging_replica_is_not_data_loss():
    responses = iter([response(0, -1, ErrorCode.OFFSET_OUT_OF_RANGE), response(10, 10)])
    assert scripted(responses, 10) == ([0], [])


def test_a_replayed_range_waits_for_an_open_transaction_beyond_the_poll_timeout(caplog):
    held = PartitionData(records=memoryview(b""), high_watermark=10, last_stable_offset=0)
    assert scripted(itertools.chain([held] * 200, [response(10, 10)]), 10) == ([0], [])
    (warning,) = caplog.messages
    assert "open transaction in t-0 at offset 0" in warning
