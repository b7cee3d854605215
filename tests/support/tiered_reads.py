"""One broker with tiered storage, of either kind, and topics whose records are in its store only."""

import contextlib

from odradek.log.records.record import iter_records
from odradek.log.remote.batches import batches_in
from tests.reference import kafka
from tests.support import wire
from tests.support.cluster import Cluster, small_kafka
from tests.support.polling import eventually
from tests.support.tiering import QUICK, TIERED_TOPIC, folder_settings

EARLIEST, LATEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = -2, -1, -3, -4, -5, -6
VALUE_BYTES = 1_500
"""A segment of `TIERED_TOPIC` holds five batches of two such values."""


def _kafka_settings(folder):
    folder.mkdir(parents=True)
    return {
        **{key: value for key, value in QUICK.items() if not key.startswith("odradek.")},
        "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        "rsm.config.dir": str(folder),
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
        "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
    }


def _kafka_with_local_store(properties):
    command = small_kafka(properties)
    command[command.index("-cp") + 1] += f":{kafka.tiered_storage_jars()}/*"
    return command


@contextlib.contextmanager
def running_tiered(kind, directory, zookeeper, settings=None):
    """Its store is `directory / "store"`: Odradek's folder store, or Kafka's `LocalTieredStorage`."""
    store = (folder_settings if kind == "odradek" else _kafka_settings)(directory / "store")
    cluster = Cluster([kind], directory, zookeeper, {**store, **(settings or {})})
    cluster.brokers[0].kafka_command = _kafka_with_local_store
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


def value_of(offset):
    return f"{offset:05d}".encode() * (VALUE_BYTES // 5)


def records_in(answer):
    """(offset, value) of the records of any format in a partition's response, without transaction markers."""
    batches = (batch for _, batch in batches_in(answer.records or b"") if not batch.is_control)
    return [(record.offset, record.value) for batch in batches for record in iter_records(batch)]


class TieredTopic:
    """Batches of two records, whose values are `value_of` their offsets."""

    def __init__(self, cluster, partitions=1, configs=None, **options):
        self.cluster, self.broker = cluster, cluster.brokers[0]
        self.name = cluster.create_topic(partitions=partitions, configs=TIERED_TOPIC | (configs or {}), **options)
        self.ends = [0] * partitions
        self.began_ms = wire.now_ms() - 60_000

    def time_of(self, offset):
        return self.began_ms + 10 * offset

    def append(self, batches, partition=0):
        for _ in range(batches):
            offsets = range(self.ends[partition], self.ends[partition] + 2)
            data = wire.batch([*map(value_of, offsets)], timestamps=[*map(self.time_of, offsets)])
            eventually(
                lambda data=data: wire.produce(self.broker, self.name, data, partition=partition).error_code == 0
            )
            self.ends[partition] += 2
        return self

    def wait_remote(self, offset, partition=0):
        """Until the records below `offset` have left the disk."""
        eventually(
            lambda: self.offset(EARLIEST_LOCAL, partition=partition).offset >= offset,
            lambda: f"a local log start offset of {offset}:\n{self.broker.log_tail()}",
        )
        return self

    def offset(self, timestamp, version=9, **options):
        return wire.list_offset(self.broker, self.name, timestamp, version=version, **options)

    def fetch(self, offset, **options):
        """The first response with records or an error; a download may take longer than one fetch waits."""

        def attempt():
            answer = wire.fetch(self.broker, self.name, offset, **options)
            return answer if answer.error_code or answer.records else None

        return eventually(attempt, f"a response for offset {offset}")

    def read(self, offset=0, partition=0, **options):
        """The offsets from there to the end, each checked against its value."""
        found = []
        while offset < self.ends[partition]:
            answer = self.fetch(offset, partition=partition, **options)
            assert answer.error_code == 0, offset
            records = [(at, value) for at, value in records_in(answer) if at >= offset]
            assert all(value == value_of(at) for at, value in records)
            found += [at for at, _ in records]
            offset = records[-1][0] + 1
        return found
