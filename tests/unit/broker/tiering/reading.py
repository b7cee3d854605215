"""A leader of tiered partitions with a store in memory. Its reader threads run only when the test says so."""

import contextlib
from dataclasses import replace
from types import SimpleNamespace

import pytest

from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.results import FetchParams, FetchPartitionData
from odradek.broker.tiering.broker_store import BrokerStore
from odradek.broker.tiering.reads.metrics import ReadMetrics
from odradek.broker.tiering.reads.reader_pool import ReaderPool
from odradek.broker.tiering.reads.tier import RemoteReads
from odradek.broker.tiering.shared import Tiering
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.producer_replay import producer_snapshot_at
from odradek.log.records.append_types import AppendOrigin
from odradek.log.remote import manifest_format
from odradek.log.remote.batches import batches_in
from odradek.log.remote.leader.retention import delete_uploaded_segments
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.upload import Upload
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.leader_and_isr import (
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrTopicState,
)
from odradek.platform.chance import SeededChance
from odradek.timer.executor import InlineExecutor
from odradek.timer.purgatory import Purgatory
from odradek.timer.timer import SystemTimer
from tests.support.appends import append_as_leader
from tests.support.fetches import fetch_from
from tests.support.memory_store import MemoryStore
from tests.unit.broker.harness import TOPIC_ID, LeadingBroker
from tests.unit.log.harness import batch

CHUNK = 1000
"""The `small_chunks` fixture makes chunks of at most this size: five batches of `fill`."""
BATCH = 200
TIME = 1_700_000_000_000


def offsets_of(result):
    """The last offset of each whole batch."""
    return [each.last_offset for _, each in batches_in(result.records.read())] if result.size else []


class TieredBroker(LeadingBroker):
    def __init__(self, directory, partitions=1, **settings):
        super().__init__(directory)
        self.store, self.chance, self.jobs = MemoryStore(), SeededChance(1), []
        self.tiering = Tiering(self.manager.config, BrokerStore(self.store, "broker", self.clock), "cluster")
        self.logs = self.tiering.remote_logs
        self.set(**settings)
        self.pool = ReaderPool(
            self.tiering,
            self.clock,
            self.scheduler,
            SimpleNamespace(submit=self.jobs.append),
            ReadMetrics(self.metrics, self.manager.metrics, self.clock),
            self.delayed.check_readers,
        )
        self.lookups = self.purgatory("RemoteListOffsets")
        self.tier = self.manager.remote_tier = RemoteReads(self.tiering, self.pool, self.lookups)
        # The test expires fetches itself, so that no thread takes part.
        self.delayed.fetch.shutdown()
        self.delayed.fetch = self.purgatory("Fetch", type(self.delayed.fetch))
        self.count = partitions
        self.elect(1)
        for number in range(partitions):
            log = self.log(number)
            log.update_config(replace(log.config, remote_storage_enable=True, local_retention_bytes=0))

    def set(self, **settings):
        self.tiering.settings = replace(self.tiering.settings, **settings)

    def purgatory(self, name, kind=Purgatory):
        return kind(name, SystemTimer(name, self.clock, InlineExecutor()), reaper_enabled=False)

    def elect(self, epoch, leader=1):
        states = [
            LeaderAndIsrPartitionState(
                partition_index=number, leader=leader, leader_epoch=epoch, isr=[leader], partition_epoch=epoch,
                replicas=[1, 2], is_new=True,
            )
            for number in range(self.count)
        ]  # fmt: skip
        topic = LeaderAndIsrTopicState(topic_name="t", topic_id=TOPIC_ID, partition_states=states)
        request = LeaderAndIsrRequest(controller_id=1, controller_epoch=1, topic_states=[topic])
        RoleChanges(self.manager).become_leader_or_follower(request, 7, lambda leaders, followers: None)

    def log(self, number=0):
        return self.manager.partitions.get(TopicPartition("t", number)).log

    def write(self, data, number=0, origin=AppendOrigin.CLIENT):
        log = self.log(number)
        append_as_leader(log, data, self.partition.leader_epoch, origin)
        log.offsets.update_high_watermark(log.log_end_offset)

    def fill(self, count, number=0):
        """Batches of `BATCH` bytes with one record, whose timestamp is `TIME` plus ten times its offset."""
        for _ in range(count):
            self.write(batch(b"v" * 129, timestamp=TIME + 10 * self.log(number).log_end_offset), number)

    def upload(self, number=0, *, deletes=True):
        """Roll, upload what is new as one segment, and delete the local copy."""
        log = self.log(number)
        remote = self.logs.of(log)
        loaded = manifest_format.load(self.store, remote.place)
        manifest = Manifest() if loaded is None else loaded.manifest
        segment, end = log.active_segment, log.log_end_offset
        log.roll()
        upload = Upload(self.store, remote.place, manifest.end_offset, 1, self.chance)
        upload.add(segment.records.range(0, segment.size).read())
        uploaded = upload.finish(end, segment.txn_index.entries(), producer_snapshot_at(log, end), TIME)
        self.commit(manifest.with_segment(uploaded, log.leader_epoch_cache.entries), number)
        if deletes:
            delete_uploaded_segments(log, lambda: end)
            assert log.local_log_start_offset == end
        self.store.requests.clear()
        return uploaded

    def commit(self, manifest, number=0, *, is_known=True):
        remote = self.logs.of(self.log(number))
        loaded = manifest_format.load(self.store, remote.place)
        manifest = replace(manifest, revision=1 if loaded is None else loaded.manifest.revision + 1)
        saved = manifest_format.save(self.store, remote.place, manifest, loaded and loaded.version, self.chance)
        if is_known:
            remote.saw(saved.manifest)

    @property
    def remote(self):
        return self.logs.of(self.log())

    @property
    def index_bytes(self):
        return sum(len(data) for key, data in self.store.objects.items() if key.endswith("/index"))

    def start_fetch(
        self, offsets, *, committed=False, max_bytes=1 << 20, each_bytes=1 << 20, min_bytes=1, wait_ms=0, version=12,
        replica_id=-1, client=None,
    ):  # fmt: skip
        """`offsets` is one for partition 0, or a dictionary. The list gets the results once the fetch is complete."""
        isolation = FetchIsolation.TXN_COMMITTED if committed else FetchIsolation.HIGH_WATERMARK
        params = FetchParams(version, replica_id, -1, wait_ms, min_bytes, max_bytes, isolation, client)
        entries = [
            (TopicPartition("t", number), FetchPartitionData(TOPIC_ID, offset, -1, each_bytes, -1))
            for number, offset in (offsets if isinstance(offsets, dict) else {0: offsets}).items()
        ]
        results = []
        fetch_from(self.manager, params, entries, lambda found: results.extend(result for _, result in found))
        return results

    def read(self, offsets, **options):
        """The results of a fetch, after the downloads or else its wait."""
        results = self.start_fetch(offsets, **options)
        self.download()
        if not results:
            self.pass_time(500)
        return results if isinstance(offsets, dict) else results[0]

    def consume(self, offset=0, **options):
        """The offsets of all batches from there to the end of the log."""
        found = []
        for _ in range(1000):
            if offset >= self.log().log_end_offset:
                return found
            result = self.read(offset, **options)
            assert not result.error, result.error
            found += offsets_of(result)
            offset = found[-1] + 1 if found else offset
        raise AssertionError(f"no progress beyond offset {offset}")

    def download(self):
        while self.jobs:
            self.jobs.pop(0)()

    def pass_time(self, ms):
        for _ in range(ms // 50):
            self.clock.advance(50)
            self.scheduler.tick()
            for purgatory in filter(None, (self.delayed.fetch, self.lookups, self.delayed.share_fetch)):
                while purgatory.step():
                    pass

    def downloads(self):
        return sum(operation == "get_range" for operation, _ in self.store.requests)

    def key(self, segment, file="00000.log"):
        return self.remote.place.key(segment.name, file)

    def metric(self, name, group="kafka.server", kind="BrokerTopicMetrics", **tags):
        with contextlib.suppress(AttributeError):
            return self.metrics.get(group, kind, name, **tags).count
        return self.metrics.value(group, kind, name, **tags)


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch):
    monkeypatch.setattr("odradek.log.remote.upload.CHUNK_BYTES", CHUNK)


@pytest.fixture
def tiered(tmp_path, small_chunks):
    """Offsets 0 to 19 and 20 to 39 are remote segments of four chunks each; 40 to 44 are local."""
    broker = TieredBroker(tmp_path)
    for _ in range(2):
        broker.fill(20)
        broker.upload()
    broker.fill(5)
    return broker
