"""Reads from the store of tiered topics, beside made-up brokers and without any."""

import copy
import json
import pickle
import subprocess
import sys
from itertools import pairwise
from types import SimpleNamespace

import pytest

pytest.importorskip("pyspark.sql.datasource")

from odradek.log.remote import upload
from odradek.log.remote.manifest import Manifest, Segment
from odradek.log.remote.store.interface import Damaged, StoreError
from odradek.log.remote.store.layout import id_text
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.spark_jobs.connector import fetcher
from odradek.spark_jobs.connector.cluster import ClusterMetadata, DataLossError, SubscriptionError
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.reading.batch import OdradekReader
from odradek.spark_jobs.connector.reading.tasks import RangePartition, fetch_rows, tasks
from odradek.spark_jobs.connector.remote import reading
from odradek.spark_jobs.driver.session import unsplit
from odradek.spark_jobs.options import store as settings
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import EARLIEST, ReadOptions
from tests import sized
from tests.support.memory_store import MemoryStore
from tests.support.uploaded_history import PLACE, History, change_manifest, expire
from tests.unit.spark_jobs.made_up import BASE, read_options

STORE = {"odradek.remote.store": "file:///made-up"}
S3 = {
    "odradek.remote.store": "s3://bucket",
    "odradek.remote.store.endpoint": "http://127.0.0.1:1",
    "odradek.remote.store.region": "us-east-1",
    "odradek.remote.store.access.key.id": "hidden-id",
    "odradek.remote.store.secret.access.key": "hidden-secret",
}
BOTH_LEVELS = pytest.mark.parametrize("committed", [False, True], ids=["read_uncommitted", "read_committed"])


def level(committed):
    return {"kafka.isolation.level": "read_committed" if committed else "read_uncommitted"}


@pytest.fixture
def store(monkeypatch):
    store = MemoryStore()
    monkeypatch.setattr(settings, "open_store", lambda *_, **__: store)
    monkeypatch.setattr(upload, "CHUNK_BYTES", 300)
    return store


def rows_of(batches):
    return [(row["offset"], row["value"]) for batch in batches for row in batch.to_pylist()]


def alone(**options):
    """The rows of a batch read without brokers; all of them unless the options have an isolation level."""
    if "assign" not in options and "subscribePattern" not in options:
        options.setdefault("subscribe", "t")
    reader = OdradekReader({**STORE, **level(False), **options})
    return [row for task in reader.partitions() for row in rows_of(pickle.loads(pickle.dumps(reader)).read(task))]


class Brokers(ClusterMetadata):
    """The leader of PLACE. `served` lists the ranges that were fetched from it."""

    def __init__(self, history, uploaded_end, monkeypatch):
        self.history, self.uploaded_end = history, uploaded_end
        self.start, self.topic_id, self.served = 0, PLACE.topic_id, []
        self.client, self._options = self, read_options()
        monkeypatch.setattr(fetcher, "PartitionFetcher", self.fetch)

    def metadata(self, names):
        topics = {"t": SimpleNamespace(topic_id=self.topic_id, error=ErrorCode.NONE)}
        return SimpleNamespace(cluster_id=PLACE.cluster_id, topics=topics)

    def leader(self, topic, partition):
        return None

    def _list_offsets(self, wanted, committed=False):
        if self.topic_id is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        return {each: {EARLIEST: self.start, -5: self.uploaded_end - 1}[mark] for each, mark in wanted.items()}

    def epoch_end(self, partition, epoch):
        epochs = self.history.epochs
        end = next((each.start_offset for each in epochs if each.epoch > epoch), self.history.end)
        return max((each.epoch for each in epochs if each.epoch <= epoch), default=epoch), end

    def fetch(self, cluster, options, range_, next_offset, clock, on_data_loss, leader, topic_id):
        if topic_id != self.topic_id:
            on_data_loss("deleted")
            return
        if range_.start < self.start:
            on_data_loss(f"lost from {range_.start}")
        start = max(range_.start, self.start)
        if start < range_.end:
            self.served.append((start, range_.end))
            data = b"".join(data for _, end, data in self.history.batches if end > start)
            aborted = [(txn.first_offset, txn.producer_id) for txn in self.history.aborted if txn.last_offset >= start]
            yield fetcher.RecordSet(start, memoryview(data), aborted)

    def read(self, start, end, **options):
        task = RangePartition(Range("t", 0, start, end), None, PLACE.topic_id)
        return rows_of(fetch_rows(self, read_options(**STORE, **level(False) | options), task))


@pytest.fixture
def brokers(store, monkeypatch):
    history = History().grow(1, 70)
    return Brokers(history, history.upload(store, batches=56).end_offset, monkeypatch)


def on_read(store, number, action):
    """Run `action` before that request for an object below `data`."""
    seen = []

    def before(operation, key):
        if operation.startswith("get") and key.startswith("data/"):
            seen.append(key)
            if len(seen) == number:
                action()

    store.before = before


class TestBesideBrokers:
    @BOTH_LEVELS
    @pytest.mark.parametrize("seed", sized.seeds(6))
    def test_any_range_has_the_rows_of_the_brokers(self, store, monkeypatch, seed, committed):
        history = History().grow(seed, 30).grow(seed + 100, 30, epoch=3)
        manifest = history.upload(store, batches=42)
        brokers = Brokers(history, manifest.end_offset, monkeypatch)
        end = history.stable_offset if committed else history.end
        border = manifest.stable_offset if committed else manifest.end_offset
        for start, stop in [(0, end), *((n, min(n + 17, end)) for n in range(0, end, 3))]:
            brokers.served.clear()
            assert brokers.read(start, stop, **level(committed)) == history.rows(start, stop, committed)
            assert brokers.served == ([(max(start, border), stop)] if stop > border else [])

    def test_a_transaction_that_is_aborted_after_the_uploads_is_left_out(self, store, monkeypatch):
        history = History().grow(0, 0)
        history.append(-1, [b"plain"])
        history.append(7, [b"aborted"])
        history.end_transaction(7, commit=False)
        brokers = Brokers(history, history.upload(store, batches=2).end_offset, monkeypatch)
        assert brokers.read(0, 3, **level(True)) == [(0, b"plain")]

    @BOTH_LEVELS
    @pytest.mark.parametrize("shared", [0, 9, 20])
    @pytest.mark.parametrize("lost_epochs", [(2,), (2, 3), (0,), (0, 3)])
    @pytest.mark.parametrize("new_epoch", [1, 4])
    def test_another_lineage_is_not_read(self, store, monkeypatch, shared, lost_epochs, new_epoch, committed):
        kept = History().grow(1, shared)
        lost, border = copy.deepcopy(kept), kept.end
        for epoch in lost_epochs:
            lost.grow(epoch + 10, 15, epoch)
        manifest = lost.upload(store)
        kept.grow(5, 40, new_epoch)
        brokers = Brokers(kept, manifest.end_offset, monkeypatch)
        end = kept.stable_offset if committed else kept.end
        assert brokers.read(0, end, **level(committed)) == kept.rows(0, end, committed)
        assert committed or brokers.served == [(border, end)]

    def test_deleted_records_that_the_store_still_has_are_lost(self, brokers):
        brokers.start, end = 23, brokers.history.end
        with pytest.raises(DataLossError, match="lost from 0"):
            brokers.read(0, end)
        assert brokers.read(0, end, failOnDataLoss="false") == brokers.history.rows(23, end)
        assert brokers.served == [(brokers.uploaded_end, end)]

    @pytest.mark.parametrize("request_number", range(1, 8))
    def test_retention_during_a_read_is_data_loss(self, brokers, store, request_number):
        history, objects = brokers.history, dict(store.objects)

        def retention():
            brokers.start = 80
            expire(store, PLACE, 80)

        on_read(store, request_number, retention)
        with pytest.raises(DataLossError):
            brokers.read(0, history.end)
        brokers.start, store.objects = 0, objects
        on_read(store, request_number, retention)
        rows = brokers.read(0, history.end, failOnDataLoss="false")
        before = [row for row in rows if row[0] < 80]
        assert rows == history.rows(0, 80)[: len(before)] + history.rows(80, history.end)
        assert brokers.served == [(brokers.uploaded_end, history.end)]

    @pytest.mark.parametrize("file", ["index", "00001.log", "0.json"])
    def test_damage_is_an_error_whatever_the_options(self, brokers, store, file):
        store.damage([key for key in store.objects if key.endswith(file)][-1], -3)
        with pytest.raises(Damaged):
            brokers.read(0, brokers.history.end, failOnDataLoss="false")

    @pytest.mark.parametrize("file", ["index", "00001.log"])
    def test_so_is_a_listed_object_that_is_missing(self, brokers, store, file):
        store.delete([[key for key in store.objects if key.endswith(file)][2]])
        with pytest.raises(Damaged, match="lists an object that is missing"):
            brokers.read(0, brokers.history.end, failOnDataLoss="false")

    def test_only_uploaded_ranges_need_the_store(self, brokers, store):
        store.is_down, history = True, brokers.history
        assert brokers.read(brokers.uploaded_end, history.end) == history.rows(brokers.uploaded_end, history.end)
        with pytest.raises(StoreError, match="down"):
            brokers.read(0, history.end)

    def test_another_store_than_the_brokers_is_an_error(self, brokers, store):
        store.objects.clear()
        with pytest.raises(OptionError, match="the store of the brokers"):
            brokers.read(0, 10)

    @pytest.mark.parametrize("new_id", [None, b"x" * 16], ids=["deleted", "recreated"])
    def test_a_deleted_topic_is_not_read(self, brokers, store, new_id):
        History().grow(2, 20).upload(store, PLACE._replace(topic_id=b"x" * 16))
        brokers.topic_id = new_id
        with pytest.raises(DataLossError, match="deleted"):
            brokers.read(0, 10)

    def test_the_uploads_of_a_micro_batch_are_split(self, brokers):
        def planned(size):
            options = read_options(True, **STORE, **{"odradek.remote.split.bytes": size})
            return [task.range for task in tasks(brokers, options, [Range("t", 0, 0, brokers.history.end)])]

        assert len(planned("1000")) > 5
        assert planned("1000")[-1] == Range("t", 0, brokers.uploaded_end, brokers.history.end)
        assert planned("0") == planned("1000000") == [Range("t", 0, 0, brokers.history.end)]


class TestWithoutBrokers:
    @BOTH_LEVELS
    @pytest.mark.parametrize("split", ["0", "400"])
    @pytest.mark.parametrize("seed", sized.seeds(5))
    def test_the_history_is_read(self, store, seed, split, committed):
        history = History().grow(seed, 60)
        history.upload(store)
        expire(store, PLACE, 21)
        end = history.stable_offset if committed else history.end
        assert alone(**level(committed), **{"odradek.remote.split.bytes": split}) == history.rows(21, end, committed)

    def test_subscriptions_offsets_and_timestamps(self, store):
        first, second, other = (History().grow(seed, 30) for seed in range(3))
        first.upload(store, partition_count=2)
        second.upload(store, PLACE._replace(partition=1), partition_count=3)
        other.upload(store, PLACE._replace(topic="tx", topic_id=b"x" * 16))
        everything = first.rows(0, 999) + second.rows(0, 999)
        assert alone() == everything
        assert alone(subscribePattern="t.*") == everything + other.rows(0, 999)
        assert alone(subscribePattern="none") == alone(assign='{"t":[2]}') == []
        offsets = {"startingOffsets": '{"t":{"0":5,"1":-2,"2":0}}', "endingOffsets": '{"t":{"0":9,"1":3,"2":-1}}'}
        assert alone(**offsets) == first.rows(5, 9) + second.rows(0, 3)
        times = [first.records[n][1] for n in (12, 30)]
        start, end = (next(offset for offset, at, _ in first.records if at >= time) for time in times)
        limits = {"startingTimestamp": str(times[0]), "endingTimestamp": str(times[1])}
        assert alone(assign='{"t":[0]}', **limits) == first.rows(start, end)
        assert alone(endingTimestamp=str(2**60)) == everything

    @pytest.mark.parametrize("wanted", [{"subscribe": "u"}, {"subscribe": "../t"}, {"assign": '{"t":[1]}'}])
    def test_what_the_store_lacks_is_an_error(self, store, wanted):
        with pytest.raises(SubscriptionError, match="no manifests"):
            alone(**wanted)
        History().grow(0, 5).upload(store)
        with pytest.raises(SubscriptionError, match="in the store, topic"):
            alone(**wanted)

    @pytest.mark.parametrize(
        ("other", "option", "value"),
        [
            (PLACE._replace(cluster_id="new"), "odradek.remote.cluster.id", "new"),
            (PLACE._replace(topic_id=b"x" * 16), "odradek.remote.topic.ids", id_text(b"x" * 16)),
        ],
    )
    def test_an_option_chooses_among_several(self, store, other, option, value):
        History().grow(0, 5).upload(store)
        with pytest.raises(OptionError, match="wrong"):
            alone(**{option: "wrong"})
        history = History().grow(1, 5)
        history.upload(store, other)
        with pytest.raises(OptionError, match=f"several.*{option}"):
            alone()
        assert alone(**{option: value}) == history.rows(0, 999)

    def test_offsets_outside_the_store_are_data_loss(self, store):
        history = History().grow(0, 30)
        history.upload(store)
        expire(store, PLACE, 20)
        for option, offset in (("startingOffsets", 3), ("endingOffsets", 999)):
            given = {option: json.dumps({"t": {"0": offset}})}
            with pytest.raises(DataLossError):
                alone(**given)
            assert alone(failOnDataLoss="false", **given) == history.rows(20, 999)

    def test_retention_and_a_cut_during_a_read_are_data_loss(self, store):
        history = History().grow(0, 60)
        manifest = history.upload(store)
        objects, end = dict(store.objects), manifest.segments[-3].end_offset
        on_read(store, 1, lambda: expire(store, PLACE, 40))
        with pytest.raises(DataLossError, match="offsets 0 to 39 of t-0 are not in the store"):
            alone()
        store.objects = objects
        on_read(store, 1, lambda: change_manifest(store, PLACE, lambda each: each.starting_at(40).ending_by(end)))
        assert alone(failOnDataLoss="false") == history.rows(40, end)

    def test_a_search_by_time_survives_retention(self, store):
        history = History().grow(0, 60)
        history.upload(store)
        on_read(store, 1, lambda: expire(store, PLACE, 40))
        assert alone(startingTimestamp="0") == history.rows(40, 999)


class TestSplitting:
    MANIFEST = Manifest(
        segments=tuple(
            Segment("", start, end, size, 0, 0, end, -1, 0, 0)
            for start, end, size in [(0, 100, 1000), (100, 200, 0), (200, 210, 3000)]
        )
    )

    def borders(self, start, end, size):
        parts = reading.split_by_size(Range("t", 0, start, end), self.MANIFEST, size)
        assert all(one.end == following.start for one, following in pairwise(parts))
        return [start, *(part.end for part in parts)]

    def test_shares_follow_bytes_and_not_offsets(self):
        assert self.borders(0, 500, 1000) == [0, 200, 203, 206, 210, 500]
        assert self.borders(50, 100, 250) == [50, 75, 100]
        assert self.borders(300, 400, 1) == [300, 400]

    def test_the_number_of_tasks_is_limited(self, monkeypatch):
        monkeypatch.setattr(reading, "MAX_TASKS", 4)
        assert self.borders(0, 100, 1) == [0, 25, 50, 75, 100]

    def test_jobs_that_need_order_do_not_split(self):
        assert read_options(**unsplit(STORE)).store.split_bytes == 0
        assert unsplit(BASE) == BASE


class TestOptions:
    @pytest.mark.parametrize(
        ("given", "streaming", "text"),
        [
            (STORE, True, "kafka.bootstrap.servers is missing"),
            ({**STORE, "startingOffsets": "group", "odradek.group.id": "g"}, False, "servers is missing"),
            ({**BASE, "odradek.remote.store.region": "r"}, False, "needs odradek.remote.store"),
            ({**BASE, **STORE, "odradek.remote.cluster.id": "c"}, False, "valid only without"),
            ({**STORE, "odradek.remote.store.regoin": "r"}, False, "did you mean odradek.remote.store.region"),
            ({**STORE, "odradek.remote.split.bytes": "-1"}, False, "at least 0"),
            ({**S3, "odradek.remote.store": "s3://a:hidden@b"}, False, "must not have a user"),
            ({**S3, "odradek.remote.store.instance.role": "true"}, False, "exclude each other"),
        ],
    )
    def test_bad_options(self, given, streaming, text):
        with pytest.raises(OptionError, match=text) as raised:
            ReadOptions.parse({"subscribe": "t", **given}, streaming=streaming)
        assert "hidden" not in str(raised.value)

    def test_secrets_are_not_shown_and_placeholders_travel_unresolved(self, monkeypatch):
        monkeypatch.setenv("MADE_UP_KEY", "resolved-secret")
        options = read_options(
            **S3 | {"odradek.remote.store.secret.access.key": "${env:MADE_UP_KEY}", "kafka.config.providers": "env"},
            **{"kafka.config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider"},
        )
        assert "hidden" not in repr(options)
        assert b"resolved-secret" not in pickle.dumps(options)
        opened = []
        monkeypatch.setattr(settings, "open_store", lambda url, given, **_: opened.append(given["secret.access.key"]))
        options.store.open()
        assert opened == ["resolved-secret"]

    def test_a_read_without_a_store_loads_none_of_its_code(self):
        code = (
            "import sys\nfrom odradek.spark_jobs.connector.reading import batch, stream\n"
            f"batch.OdradekReader({ {**BASE, 'subscribe': 't'}!r})\n"
            f"print([name for name in sys.modules if {reading.__package__!r} in name or 'obstore' in name])"
        )
        assert subprocess.check_output([sys.executable, "-c", code], text=True, timeout=120) == "[]\n"
