"""A source and a target of the copier in memory. The source knows which records a copy must have."""

from odradek.copying.copier.rewriting import committed, mark_of
from odradek.copying.copier.sides import SourceTopic, Tail, TopicFailure
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import encode_message, encode_wrapper, iter_entries
from odradek.log.records.record import ControlType, EndTxnMarker, Record, build_end_txn_marker, iter_records
from odradek.log.topic_partition import TopicPartition
from tests.support.batches import build_batch


class Killed(BaseException):
    """The copier's process has ended."""


class ModelLog:
    def __init__(self, start=0):
        self.start = self.end = start
        self.batches, self.aborted, self._visible = [], [], []

    @property
    def records(self):
        return [each for each in self._visible if each.offset >= self.start]

    def _next(self, count, step=1, label="v"):
        found = [
            Record(at, 1000 + at % 7, b"k", f"{label}{at}".encode())
            for at in range(self.end, self.end + count * step, step)
        ]
        self.end = found[-1].offset + 1
        return found

    def append(self, count=1, step=1, label="v", **options):
        """With a `step`, it looks as compaction leaves it."""
        self._visible += (found := self._next(count, step, label))
        self.batches.append(bytes(build_batch(found, partition_leader_epoch=3, **options)))

    def append_old(self, count):
        self._visible += (found := self._next(count))
        first = found[0]
        self.batches.append(encode_wrapper(1, found, 1) if count > 1 else encode_message(1, *first[:4]))

    def transact(self, count, commits):
        producer, first = len(self.batches), self.end
        self.append(count, producer_id=producer, producer_epoch=0, base_sequence=0, transactional=True)
        if not commits:
            del self._visible[-count:]
            self.aborted.append((first, producer, self.end))
        self.mark(producer, commits)

    def mark(self, producer, commits):
        marker = EndTxnMarker(ControlType.COMMIT if commits else ControlType.ABORT, 0)
        self.batches.append(bytes(build_end_txn_marker(producer, 0, marker, 5, base_offset=self.end)))
        self.end += 1

    def grow(self, chance):
        count = chance.randint(1, 4)
        match chance.randrange(7):
            case 0 | 1:
                self.transact(count, chance.random() < 0.5)
            case 2:
                self.append_old(count)
            case 3:
                self.end += chance.choice([1, 50, 2**31 - 1, 2**31, 2**31 + 1, 5_000_000_000])
                self.append(count, step=3)
            case _:
                self.append(count, codec=chance.randrange(5), producer_id=9999, producer_epoch=1, base_sequence=4)

    def fetch(self, offset, batches):
        found = [each for each in self.batches if next(iter_entries(each)).last_offset >= offset][:batches]
        return b"".join(found), [each[:2] for each in self.aborted if each[2] >= offset]


class ModelSource:
    """`step` is called before each response."""

    def __init__(self, **topics):
        self.topics = topics
        self.ids = dict.fromkeys(topics, b"i" * 16)
        self.tombstone_ms, self.step = None, lambda: None

    def describe(self, names):
        return [self._topic(name) if name in self.topics else TopicFailure(name, "denied") for name in names]

    def _topic(self, name):
        starts, ends = zip(*((log.start, log.end) for log in self.topics[name]), strict=True)
        return SourceTopic(name, self.ids[name], starts, ends, self.tombstone_ms is not None, self.tombstone_ms)

    def read(self, ranges, dropped, *, is_probe=False):
        for partition, wanted in ranges.items():
            log = self.topics[partition.topic][partition.partition]
            while wanted and partition.topic not in dropped:
                self.step()
                if wanted.start < log.start:
                    break
                found, _ = committed(partition, *log.fetch(wanted.start, 3), wanted)
                yield [found]
                wanted = range(found.position, wanted.stop)


class ModelCopy:
    """One partition, which refuses what a copy must not hold."""

    def __init__(self):
        self.start = self.end = 0
        self.batches = []

    @property
    def records(self):
        return [each for batch in self.batches for each in iter_records(batch) if each.offset >= self.start]

    def append(self, piece):
        assert piece.first == self.end
        for batch in iter_entries(bytes(piece.data)):
            assert isinstance(batch, RecordBatch)
            assert batch.is_valid()
            assert (batch.producer_id, batch.producer_epoch, batch.base_sequence) == (-1, -1, -1)
            assert batch.partition_leader_epoch == -1
            assert not batch.is_transactional
            assert not batch.is_control
            follows_gap = self.end > self.start and not self.batches[-1].record_count
            is_widest = not batch.record_count and batch.last_offset_delta == 2**31 - 1
            assert batch.base_offset == self.end or (batch.base_offset > self.end and (follows_gap or is_widest))
            self.batches.append(batch)
            self.end = batch.next_offset
        assert piece.end == self.end

    def tail(self):
        last = [mark_of(each) for each in self.batches if each.record_count and each.next_offset > self.start]
        return Tail(self.start, self.end, last[-1] if last else None)


class CopySource:
    """Reads the copies of a `ModelTarget` back."""

    def __init__(self, copies):
        self._copies = copies

    def read(self, ranges, dropped, *, is_probe=False):
        for partition, wanted in ranges.items():
            data = b"".join(each.view for each in self._copies[partition].batches)
            yield [committed(partition, data, (), wanted)[0]]


class ModelTarget:
    """Like a cluster, it can discard only whole topics. `step` is called before each change."""

    keeps_earlier_copies = False

    def __init__(self):
        self.copies, self.step, self.discarded = {}, lambda: None, []

    def prepare(self, topics):
        self.step()
        return {
            topic.name: [
                self.copies.setdefault(TopicPartition(topic.name, number), ModelCopy()).tail()
                for number in range(len(topic.ends))
            ]
            for topic in topics
        }

    def discard(self, topic, partitions):
        self.step()
        self.discarded.append(topic.name)
        self.copies = {each: copy for each, copy in self.copies.items() if each.topic != topic.name}

    def as_source(self):
        return CopySource(self.copies)

    def move_starts(self, starts):
        for partition, start in starts.items():
            self.step()
            copy = self.copies[partition]
            assert start <= copy.end or copy.start == copy.end
            copy.start, copy.end = start, max(start, copy.end)
        return []

    def write(self, pieces):
        for piece in pieces:
            self.step()
            self.copies[piece.partition].append(piece)
        return []

    def flush(self):
        return []
