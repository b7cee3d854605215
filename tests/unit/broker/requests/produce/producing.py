"""Topics and generated requests for the tests of Produce."""

from odradek.broker.security.acl.bindings import ALLOW, LITERAL, Binding, Entry, Pattern
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.records.batch import RecordBatch, write_header
from odradek.log.records.compression.codecs import Codec, compress
from odradek.log.records.old_formats import encode_message
from odradek.log.records.record import Record
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from tests.support.batches import build_batch
from tests.support.polling import eventually
from tests.support.versions import versions_of

T0 = 1_700_000_000_000
TOPICS = {
    "plain": {},
    "b" * 126: {},
    "c" * 200: {},
    "compacted": {"cleanup.policy": "compact"},
    "recompressed": {"compression.type": "lz4"},
    "recent": {"message.timestamp.before.max.ms": str(10**12)},
    "small": {"max.message.bytes": "400", "segment.bytes": "5000"},
    "flushed": {"flush.messages": "50"},
    "secret": {},
}
UNKNOWN_ID = b"?" * 16
VERSIONS = (*versions_of(ProduceRequest), *versions_of(ProduceRequest, 7))


def create_topic(broker, name, partitions=1, configs=None):
    settings = [CreatableTopicConfig(name=key, value=value) for key, value in (configs or {}).items()]
    topic = CreatableTopic(name=name, num_partitions=partitions, replication_factor=1, configs=settings)
    assert broker.call(CreateTopicsRequest(topics=[topic], timeout_ms=20_000), 5).topics[0].error_code == 0
    eventually(lambda: broker.context.metadata_cache.contains(name, partitions - 1), "the topic in the metadata")
    slots = [(name, number) for number in range(partitions)]
    eventually(lambda: all(getattr(broker.partition(*slot), "is_leader", False) for slot in slots), "its leaders")
    for slot in slots:
        broker.partition(*slot).log.metadata_file.maybe_flush()


def allow_writes(broker, user, topic):
    binding = Binding(Pattern(ResourceType.TOPIC, topic, LITERAL), Entry(user, "*", Operation.WRITE, ALLOW))
    assert broker.context.acls.create_acls([binding]) == [None]


def empty_records(count, codec=Codec.ZSTD):
    """A batch whose records all have the offset delta 0, so that it has to be rebuilt."""
    data = bytearray(61) + compress(codec, b"\x0c\0\0\0\1\1\0" * count)
    write_header(
        data, 0, base_offset=0, size=len(data), partition_leader_epoch=-1, attributes=codec,
        last_offset_delta=count - 1, base_timestamp=T0, max_timestamp=T0, producer_id=-1, producer_epoch=-1,
        base_sequence=-1, record_count=count,
    )  # fmt: skip
    return data


class Producer:
    """Mostly valid requests of every shape, for its own partitions."""

    def __init__(self, random, number, partitions):
        self._random, self._number, self._partitions = random, number, partitions
        self._sequences, self._last = {}, {}

    def request(self, ids, version=None):
        random = self._random
        version = random.choice(VERSIONS) if version is None else version
        topics = []
        for _ in range(random.choice((0, *[1] * 8, 2, 2, 4))):
            name = random.choice([*TOPICS] * 3 + ["unknown", "__consumer_offsets", "é"])
            indexes = random.sample(self._partitions, random.choice((1, 1, 2, len(self._partitions))))
            indexes += random.choice([[]] * 20 + [[99], [-1]])
            data = [PartitionProduceData(index=index, records=self._records(name, index, version)) for index in indexes]
            topics.append(TopicProduceData(name=name, topic_id=ids.get(name, UNKNOWN_ID), partition_data=data))
        transactional_id = random.choice([None] * 9 + ["t" * 150]) if version >= 3 else None
        acks = random.choice((1, 1, 1, -1, -1, -1, -1, 2))
        request = ProduceRequest(transactional_id=transactional_id, acks=acks, timeout_ms=60_000, topic_data=topics)
        return request, version

    def _records(self, topic, index, version):
        random, key = self._random, (topic, index)
        how = random.random()
        if how < 0.02:
            return random.choice((None, b"", bytes(70)))
        if how < 0.06 and key in self._last:
            return self._last[key]
        if how < 0.09:
            return bytes(empty_records(random.choice((3, 200)), random.choice((Codec.GZIP, Codec.NONE))))
        if version < 3 and how < 0.7:
            return encode_message(1, 0, T0, b"k", random.randbytes(20))
        records = [
            Record(
                at, random.choice([T0 + at] * 60 + [5, -1]), random.choice([b"key"] * 30 + [None]),
                random.randbytes(random.choice((0, 10, 64, 150, 9000))), random.choice(((), (("h", b"v"),))),
            )
            for at in range(random.choice((1, 1, 2, 5)))
        ]  # fmt: skip
        options = {"codec": random.choice((Codec.NONE, *Codec))}
        if random.random() < 0.6:
            sequence = self._sequences.get(key, 0)
            self._sequences[key] = sequence + len(records)
            options.update(producer_id=self._number + 10 * (sequence // 8), producer_epoch=0, base_sequence=sequence)
            options["transactional"] = random.random() < 0.02
        data = build_batch(records, **options)
        how = random.random()
        if how < 0.03:
            data[random.randrange(len(data))] ^= 1 << random.randrange(8)
        elif how < 0.06:
            RecordBatch(data).set_max_timestamp(0, -1)
        self._last[key] = bytes(data)
        return self._last[key]
