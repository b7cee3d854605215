"""Three brokers with transactions, compaction and committed offsets, and a model of what readers must get."""

from __future__ import annotations

import logging
import os
from contextlib import contextmanager
from pathlib import Path
from random import Random

from odradek.controller.topic_names import OFFSETS_TOPIC, TRANSACTION_TOPIC
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.partition.damage import damage_of
from odradek.log.records.record import iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import GROUP
from tests.simulation.real.history import History
from tests.simulation.real.producers import GiveUp, Transactions
from tests.simulation.real.readers import fetch_request
from tests.simulation.real.scripted_site import Site
from tests.simulation.real.watchdog import watched
from tests.simulation.tiered.run import import_tiering
from tests.support.batches import iter_batches

EVENTS, TABLE = TopicPartition("events", 0), TopicPartition("table", 0)
OFFSETS, TRANSACTIONS = TopicPartition(OFFSETS_TOPIC, 0), TopicPartition(TRANSACTION_TOPIC, 0)
PARTITIONS = EVENTS, TABLE, OFFSETS, TRANSACTIONS
BROKERS = 1, 2, 3
CONFIG = {
    "auto.leader.rebalance.enable": "false",
    "log.retention.ms": "-1",
    "log.retention.check.interval.ms": "5000",
    "odradek.log.scrub.bytes.per.second": "100000000",
    "log.segment.bytes": "600",
    "log.index.interval.bytes": "150",
    "log.cleaner.backoff.ms": "500",
    "log.cleaner.delete.retention.ms": "300",
    "log.cleaner.min.cleanable.ratio": "0.01",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.segment.bytes": "600",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.segment.bytes": "1500",
    "replica.fetch.wait.max.ms": "500",
    "replica.high.watermark.checkpoint.interval.ms": "1000",
}


@contextmanager
def ledger(seed, directory):
    import_tiering()
    disabled = logging.root.manager.disable
    logging.disable(logging.CRITICAL)
    try:
        with Cluster(seed, directory, len(BROKERS), CONFIG) as cluster:
            cluster.coordinates = lambda group, broker: cluster.leads(OFFSETS, broker)  # it has one partition
            with watched(cluster.runtime):
                yield Ledger(cluster)
    finally:
        logging.disable(disabled)


class Writer(Transactions):
    """Its steps are called one by one, on a process of the script."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name, History(cluster.note))
        self.pending, self.id = [], None

    def send(self, tp, pairs):
        if self.id is None:
            self.id, self.epoch = self.until(self._init)
        self.topic, sequence = tp.topic, self.sequences.get(tp, 0)
        if tp not in (each for each, *_ in self.pending):
            self.until(lambda: self._add(0))
        offset = self.until(lambda: self.produce(0, pairs, sequence, self.name))
        self.sequences[tp] = sequence + len(pairs)
        self.pending += [(tp, offset + at, pair) for at, pair in enumerate(pairs)]

    def end(self, commit):
        """Returns the records that count from now on."""
        pending, self.pending = self.pending, []
        if pending:
            self.until(lambda: self._end(commit))
        return pending if commit else []


class Ledger(Site):
    """Broker 1 is the preferred leader of `EVENTS` and `TABLE`."""

    def __init__(self, cluster):
        super().__init__(cluster, cluster.patch)
        self.rng = Random(f"{cluster.seed} ledger")
        self.writers = [Writer(cluster, name) for name in ("first", "second")]
        self.records = {EVENTS: {}, TABLE: {}}
        self.offsets, self.count = {}, 0
        self.checks_crcs = True
        """A script may change a record just after its append, when the broker sends it unchecked."""

    def begin(self, replicas=BROKERS, **events_config):
        self.start(*BROKERS)
        configs = {EVENTS: events_config, TABLE: {"cleanup_policy": "compact"}}
        topics = [
            CreatableTopic(
                name=tp.topic,
                num_partitions=-1,
                replication_factor=-1,
                assignments=[CreatableReplicaAssignment(partition_index=0, broker_ids=list(replicas))],
                configs=[CreatableTopicConfig(name=name.replace("_", "."), value=each) for name, each in own.items()],
            )
            for tp, own in configs.items()
        ]
        response = self.ask(1, CreateTopicsRequest(topics=topics, timeout_ms=3_000), 4)
        assert [each.error_code for each in response.topics] == [0, 0]

    def wait(self, condition, invariant=Invariant.REPLICAS_RECOVER):
        if not self.cluster.runtime.poll(condition, 30_000):
            states = {
                str(tp): each and (each.leader, each.isr) for tp in PARTITIONS for each in [self.cluster.state_of(tp)]
            }
            failures = [each.failed for each in self.cluster.brokers.values() if each.failed]
            raise InvariantBroken(invariant, f"the wait does not end: {failures or states}")

    def log(self, number, tp=EVENTS):
        return self.cluster.brokers[number].server.log_manager.get_log(tp)

    # -- writing

    def send(self, writer, tp, *pairs):
        self._as_writer(lambda: self.writers[writer].send(tp, list(pairs)))

    def end(self, writer, commit=True):
        for tp, offset, pair in self._as_writer(lambda: self.writers[writer].end(commit)):
            self.records[tp][offset] = pair

    def _as_writer(self, step):
        def work(_):
            try:
                return [step()]
            except GiveUp as error:
                return error

        result = self.run(work)
        if isinstance(result, GiveUp):
            raise InvariantBroken(Invariant.IDEMPOTENCE, f"a producer is told {result}")
        return result[0]

    def value(self):
        self.count += 1
        return b"value %d" % self.count

    def commit(self, group):
        offset = self.offsets[group] = self.offsets.get(group, 100_000) + 100
        wanted = OffsetCommitRequestTopic(
            name=EVENTS.topic, partitions=[OffsetCommitRequestPartition(committed_offset=offset)]
        )

        def attempt(client):
            response = client.ask(
                client.coordinator(group, GROUP), OffsetCommitRequest(group_id=group, topics=[wanted]), 7
            )
            return None if response.topics[0].partitions[0].error_code else True

        self.run(attempt)

    def write(self, steps):
        """Interleaved transactions of both writers, of which a third is aborted, and commits of several groups."""
        rng = self.rng
        for _ in range(steps):
            writer = rng.randrange(2)
            self.send(writer, EVENTS, *((None, self.value()) for _ in range(rng.randint(1, 3))))
            keys = [b"key %d" % rng.randrange(4 + self.count // 4) for _ in range(rng.randint(1, 3))]
            self.send(writer, TABLE, *((key, None if rng.random() < 0.3 else self.value()) for key in keys))
            if rng.random() < 0.5:
                self.end(writer, rng.random() < 0.65)
            self.commit(f"group {rng.randrange(2 + self.count // 10)}")
        for writer in range(2):
            self.end(writer, rng.random() < 0.65)

    def compact(self):
        """Twice, since the first cleaning only starts the retention of tombstones and markers."""
        for _ in range(2):
            for _ in range(3):
                self.send(0, TABLE, (b"filler", self.value() + self.rng.randbytes(250)))
            self.end(0)
            self.cluster.runtime.run_for(1_200)

    # -- reading

    def read(self, tp, broker=None):
        """As a `read_committed` consumer that retries; from the leader, or from `broker`."""
        found, position = {}, 0
        end = max(self.records[tp], default=-1) + 1

        def attempt(client):
            nonlocal position
            while position < end:
                request = fetch_request(tp.topic, 0, -1, position, self.rng.choice((200, 9_000, 9_000)), 1)
                request.rack_id = "ledger"  # or a follower would refuse it
                answer = client.ask(broker or client.leader(*tp), request, 11).responses[0].partitions[0]
                following = position if answer.error_code else _consume(answer, position, found, self.checks_crcs)
                if following == position:
                    return None
                position = following
            return True

        self.run(attempt)
        return found

    def check_reads(self, broker=None):
        source = "the leader" if broker is None else f"broker {broker}"
        events, expected = self.read(EVENTS, broker), self.records[EVENTS]
        if wrong := sorted(events.items() - expected.items()):
            raise InvariantBroken(Invariant.ISOLATION, f"{source} serves {wrong}")
        if events != expected:
            raise InvariantBroken(Invariant.DURABILITY, f"{source} skips {sorted(expected.keys() - events.keys())}")
        table, expected = self.read(TABLE, broker), self.records[TABLE]
        if wrong := sorted(table.items() - expected.items()):
            raise InvariantBroken(Invariant.ISOLATION, f"{source} serves {wrong}")
        if differences := _latest(table).items() ^ _latest(expected).items():
            raise InvariantBroken(Invariant.COMPACTION, f"{source} has other keys: {sorted(differences)}")

    def check_offsets(self):
        found = self.run(lambda client: {each: client.committed_offset(each, *EVENTS) for each in self.offsets})
        if found != self.offsets:
            raise InvariantBroken(Invariant.COMMITTED_OFFSETS, f"{found} instead of {self.offsets}")

    def check_all(self, numbers=BROKERS):
        """Readers get the right values at once, and from these replicas once the repairs have ended."""
        self.check_reads()
        self.check_offsets()
        self.wait_repaired(numbers)
        for number in numbers:
            self.check_reads(number)
        if len({self.content(number) for number in BROKERS}) > 1:
            raise InvariantBroken(Invariant.REPLICAS_AGREE, f"the files of {EVENTS} differ")

    def wait_repaired(self, numbers):
        """Until a scrub of these brokers finds nothing."""
        managers = [self.cluster.brokers[number].server.log_manager for number in numbers]
        self.wait_in_sync()
        for each in managers:
            each.scrubber.request(PARTITIONS)
        self.wait(lambda: not any(each.scrubber.pending for each in managers))
        self.wait(lambda: not any(damage_of(log) for each in managers for log in each.all_logs()), Invariant.REPAIR)
        self.wait_in_sync()
        self.wait(lambda: len({self.log(number).log_end_offset for number in BROKERS}) == 1)

    def content(self, number, tp=EVENTS):
        return b"".join(each.read_bytes() for each in self.files(number, tp, "*.log"))

    def files(self, number, tp, pattern):
        return sorted(Path(self.cluster.brokers[number].directory).glob(f"*/{tp}/{pattern}"))

    def overwrite(self, path, content):
        """Durably and in place, also under a running broker, whose page cache loses the file. None deletes it."""
        self.cluster.disk.evicted.add(os.path.realpath(path))
        if content is None:
            os.unlink(path)
            return fsync_directory(path.parent)
        fd = os.open(path, os.O_WRONLY | os.O_CREAT)
        os.pwrite(fd, content, 0)
        os.ftruncate(fd, len(content))
        os.fsync(fd)
        return os.close(fd)

    def flip(self, number, tp, offset):
        """The last bit of the batch that holds or follows `offset`. Returns the batch as it is then."""
        for path in self.files(number, tp, "*.log"):
            data, end = bytearray(path.read_bytes()), 0
            for batch in iter_batches(bytes(data)):
                end += batch.size_in_bytes
                if batch.last_offset >= offset:
                    data[end - 1] ^= 1
                    self.overwrite(path, data)
                    return bytes(data[end - batch.size_in_bytes : end])
        raise AssertionError(f"no batch at offset {offset}")

    def wait_in_sync(self):
        def is_in_sync(tp):
            state = self.cluster.state_of(tp)
            return state is None or (state.leader > 0 and len(state.isr) == len(self.cluster.brokers))

        self.wait(lambda: all(map(is_in_sync, PARTITIONS)))

    def elect_preferred(self):
        def attempt(client):
            request = ElectLeadersRequest(topic_partitions=None, timeout_ms=2_000)
            response = client.ask(client.any_broker(), request, 2)
            codes = [each.error_code for topic in response.replica_election_results for each in topic.partition_result]
            return None if response.error_code or any(codes) else True

        self.run(attempt)


def _consume(answer, position, found, checks_crcs):
    """Returns the next position. Stops at a batch that the consumer rejects."""
    aborted = sorted((each.first_offset, each.producer_id) for each in answer.aborted_transactions or ())
    skipped = set()
    for batch in iter_batches(memoryview(bytes(answer.records or b""))):
        if not batch.is_valid():
            if checks_crcs:
                break
            raise InvariantBroken(Invariant.ISOLATION, f"the batch at offset {batch.base_offset} has changed")
        while aborted and aborted[0][0] <= batch.last_offset:
            skipped.add(aborted.pop(0)[1])
        if batch.is_control:
            skipped.discard(batch.producer_id)
        elif batch.producer_id not in skipped:
            for each in iter_records(batch):
                if each.offset >= position:
                    found[each.offset] = each.key and bytes(each.key), each.value and bytes(each.value)
        position = max(position, batch.last_offset + 1)
    return position


def _latest(records):
    table = dict(pair for _, pair in sorted(records.items()))
    return {key: value for key, value in table.items() if value is not None}


SCRIPTS = {}
"""Those of `compaction.py` and `repairs.py`, by name."""


def script(function):
    SCRIPTS[function.__name__] = function
    return function


def play(name, seed, directory):
    with ledger(seed, directory) as site:
        SCRIPTS[name](site)
