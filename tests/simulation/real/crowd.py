"""Clients that act at the same moments, so that a broker finds their requests in one turn and groups them."""

from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from tests.simulation.invariants import Invariant
from tests.simulation.real.client import GROUP, PARTITIONS
from tests.simulation.real.producers import Producer

BEAT_MS = 300


class CrowdMember(Producer):
    """On every beat all members write to the same partition, or, on every third, commit an offset of their group."""

    def work(self):
        self.id, self.epoch = self.until(self._init)
        while self.more():
            beat = int(self.cluster.runtime.now_ms()) // BEAT_MS + 1
            self.pause(beat * BEAT_MS - self.cluster.runtime.now_ms())
            if beat % 3:
                self.send(beat // 3 % PARTITIONS, 1)
                continue
            self.until(lambda: self._commit(beat))  # noqa: B023  (called before the next beat)
            found = self.committed_offset(self.name, self.topic, 0)
            if found != beat:
                self.history.broken(Invariant.COMMITTED_OFFSETS, f"{self.name} committed {beat} and is told {found}")

    def _commit(self, offset):
        partition = OffsetCommitRequestPartition(partition_index=0, committed_offset=offset)
        topics = [OffsetCommitRequestTopic(name=self.topic, partitions=[partition])]
        response = self.ask(
            self.coordinator(self.name, GROUP), OffsetCommitRequest(group_id=self.name, topics=topics), 9
        )
        return None if response.topics[0].partitions[0].error_code else True
