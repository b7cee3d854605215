"""One group's offsets in a cluster whose topics come and go, with a coordinator that can restart."""

from odradek.broker.coordinators.groups.consumer.config import ConsumerGroupConfig
from odradek.broker.coordinators.groups.group_offsets import TransactionalProducer
from odradek.broker.coordinators.groups.offsets.topic_ids import RegisteredTopic
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import ControlType, control_type_of, iter_records
from odradek.network.protocol.errors import ErrorCode
from tests.support.groups import PARTITIONS, Coordinator, Topics, partition
from tests.support.internal_topic import MemoryTopic


class Registry:
    """A `TopicRegistry` that reads `topics`, and does not respond while `is_down`."""

    def __init__(self, topics):
        self.topics, self.is_down, self.restored = topics, False, 0

    def find(self, names, partition, leader_epoch):
        ids, counts = self.topics.topic_ids, self.topics.topics
        return (
            None if self.is_down else {name: RegisteredTopic(ids[name], counts[name]) for name in names if name in ids}
        )

    def restored_at(self, partition, leader_epoch):
        return self.restored

    def shutdown(self):
        pass


class Store:
    """The group is "g". The topics "t" and "u" exist at first, with two partitions each."""

    def __init__(self, has_kafka4=True, **settings):
        self.has_kafka4, self._settings = has_kafka4, settings
        self.log, self.topics = MemoryTopic(PARTITIONS), Topics()
        self.topics.set("t", 2)
        self.topics.set("u", 2)
        self.registry = Registry(self.topics)
        self.running = self.load(self.log)
        self.number = self.running.owned.partition_of("g")

    def load(self, log, clock=None, metadata=None):
        config = ConsumerGroupConfig(has_kafka4=lambda: self.has_kafka4)
        return Coordinator(log, clock, config, None, metadata or self.topics, self.registry, **self._settings)

    def restart(self, metadata=None):
        self.running = self.load(self.log, self.running.clock, metadata)

    def replayed(self):
        """Another coordinator, on a copy of the log."""
        copy = MemoryTopic(PARTITIONS)
        copy.batches[self.number] = list(self.log.batches[self.number])
        return self.load(copy)

    def commit(self, offset, producer_id=None, name="t-0"):
        producer = None if producer_id is None else TransactionalProducer(producer_id, 0, "tx")
        topic_id = self.topics.topic_ids[partition(name).topic]
        return self.running.commit({name: offset}, producer=producer, topic_id=topic_id)

    def end(self, producer_id, commit):
        self.log.marker(self.number, producer_id, commit=commit)
        self.running.end_transaction(producer_id, commit)

    def recreate(self, partitions=2):
        """Replace "t" without notifying the coordinator. With 0 partitions it is only deleted."""
        self.topics.set("t", 0)
        if partitions:
            self.topics.set("t", partitions)

    def notify(self):
        self.running.core.on_partitions_deleted([partition("t-0"), partition("t-1")])
        self.running.scheduler.tick()

    def delete_topic(self):
        """Delete "t" in view of the coordinator, then create it again."""
        self.topics.set("t", 0)
        self.notify()
        self.topics.set("t", 2)

    def delete_group(self):
        self.running.admin.delete_groups(["g"])

    def delete_offset(self):
        self.running.offsets.delete("g", [partition("t-0")])

    def offset(self, coordinator=None, require_stable=False):
        """Of t-0; "unstable" for UNSTABLE_OFFSET_COMMIT."""
        error, found = (coordinator or self.running).offsets.fetch("g", [partition("t-0")], require_stable)
        assert error is ErrorCode.NONE
        (fetched,) = found.values()
        return "unstable" if fetched.error else fetched.value.offset

    def compact(self):
        """Keep each key's last record before the first open transaction, unless that is aborted or a tombstone.

        Every batch here has one offset or only tombstones, so batches stay or go whole.
        """
        batches: list[RecordBatch] = self.log.batches[self.number]
        undecided, aborted = {}, set()
        for index, batch in enumerate(batches):
            if batch.is_control:
                written = undecided.pop(batch.producer_id, [])
                if control_type_of(next(iter_records(batch)).key) is ControlType.ABORT:
                    aborted.update(written)
            elif batch.is_transactional:
                undecided.setdefault(batch.producer_id, []).append(index)
        end = min([len(batches) - 1, *(indexes[0] for indexes in undecided.values())])
        last = {
            bytes(record.key): None if record.value is None else index
            for index, batch in enumerate(batches[:end])
            if index not in aborted
            for record in iter_records(batch)
        }
        batches[:] = [
            batch for index, batch in enumerate(batches) if index >= end or batch.is_control or index in last.values()
        ]
