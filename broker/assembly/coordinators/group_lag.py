"""Connects the lag of groups to a broker: its coordinator, its partitions, the other brokers and a thread."""

from __future__ import annotations

from collections.abc import Callable

from odradek.broker.assembly.coordinators.shortcuts import local_broker_id
from odradek.broker.assembly.coordinators.transactions import MetadataLeaders, PeerConnections
from odradek.broker.coordinators.groups.lag.consumer_groups import LagMeasurement, LagSample
from odradek.broker.coordinators.groups.lag.exposition import GroupLag
from odradek.broker.coordinators.groups.lag.high_watermarks import VERSION, LeaderHighWatermarks
from odradek.broker.coordinators.groups.lag.share_groups import ShareLagMeasurement, SummaryReader
from odradek.broker.replication.partition import Partition
from odradek.broker.requests.context import BrokerContext
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import RequestTimedOut
from odradek.network.protocol.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.clock import pause
from odradek.timer.worker import Worker

CLIENT_ID = "odradek-group-lag"
REQUEST_TIMEOUT_MS = 2_000
_PAUSE_MS = 1
_STOP_MS = 1_000


class GroupLagSampler:
    """Samples the lag of this broker's groups on a thread of its own, which starts at once.

    `broker` is used only while `is_running` returns true.
    """

    def __init__(self, broker: BrokerContext, is_running: Callable[[], bool]) -> None:
        self._broker = broker
        self._is_running = is_running
        self._peers = PeerConnections(broker, CLIENT_ID)
        self._summaries = SummaryReader(lambda: broker.share_persister, broker.clock, self._pause)
        self.lag: GroupLag = GroupLag(self._take, broker.clock, lambda: self._worker.wake())
        # Not among the broker's workers: a failure to measure must not fail the readiness check.
        self._worker: Worker = Worker("group-lag", self.lag.step, broker.clock, interrupt=self._peers.close)
        self._worker.start()

    def shutdown(self) -> None:
        self._worker.stop(_STOP_MS)
        self._peers.close()

    def _take(self) -> LagSample | None:
        if not self._is_running():
            return None
        broker = self._broker
        groups = broker.group_coordinator.owned.all_groups
        ends = high_watermarks(broker, self._peers, lambda: self._worker.is_stopping, self._pause)
        limit = broker.config.get_int("odradek.metrics.group.lag.limit")
        partitions = broker.config.get_bool("odradek.metrics.partitions")
        stale_test = broker.group_coordinator.removal.stale_test
        sample = LagMeasurement(groups, ends, self._pause, limit, partitions=partitions, stale_test=stale_test).take()
        if broker.features.has_kafka4:
            topic_ids = broker.metadata_cache.snapshot.topic_names
            shares = ShareLagMeasurement(
                topic_ids, self._summaries.read, ends, self._pause, limit, partitions=partitions
            )
            sample.share = shares.take(groups())
        return sample

    def _pause(self) -> None:
        """Gives the interpreter to the threads that handle requests."""
        if not self._worker.is_stopping:
            pause(self._broker.clock, _PAUSE_MS)


def high_watermarks(
    broker: BrokerContext, peers: PeerConnections, is_stopping: Callable[[], bool], pause: Callable[[], None]
) -> LeaderHighWatermarks:
    """Build the lookup of high watermarks, which asks the leaders through `peers`.

    Without an authorizer, this broker's partitions are read directly.
    """

    def local(partition: TopicPartition) -> int | None:
        slot = broker.replica_manager.partitions.slots.get(partition)
        log = slot.log if isinstance(slot, Partition) and slot.is_leader else None
        return None if log is None else log.high_watermark

    def ask(leader: int, request: ListOffsetsRequest) -> ListOffsetsResponse:
        try:
            return call(leader, request)
        except RequestTimedOut:
            raise
        except ConnectionFailed:
            # The leader may have closed the connection since the last scrape.
            return call(leader, request)

    def call(leader: int, request: ListOffsetsRequest) -> ListOffsetsResponse:
        if is_stopping():
            raise ConnectionFailed("the broker is stopping")
        response = peers.get(leader).call(request, VERSION, REQUEST_TIMEOUT_MS)
        assert isinstance(response, ListOffsetsResponse)
        return response

    return LeaderHighWatermarks(local_broker_id(broker), MetadataLeaders(broker).live_leader, local, ask, pause)
