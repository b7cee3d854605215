"""Tiered topics on SeaweedFS under faults; then a client reads them through the brokers, and Spark from the bucket."""

from __future__ import annotations

import contextlib
import random
import shutil
import signal
import sys
import tempfile
from collections import Counter
from pathlib import Path

from odradek.dev.ports import free_ports
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import Reader as StoreReader
from odradek.log.remote.store.interface import Store, StoreError
from odradek.log.remote.store.layout import Place, clusters, data_prefix, places, topics_with_data
from odradek.log.remote.store.opening import SETTING, open_store
from tests.campaign.checker import Acknowledged, Found, History, check
from tests.campaign.run import SETTINGS
from tests.campaign.tiered import loads
from tests.campaign.tiered.faults import ROUND_S, TOPICS, URL, TieredFaults, store_options
from tests.campaign.tiered.leftovers import leftovers, remove_kept
from tests.campaign.workloads import BANK, INTERVAL_S, LIBRDKAFKA, ONCE, PARTITIONS, Bank, committed_legs
from tests.campaign.zookeeper import ZooKeeper
from tests.spark.conftest import local_session
from tests.spark.s3 import SeaweedFs
from tests.support.batches import iter_batches
from tests.support.cluster import CLOCK, SYNCS, Cluster
from tests.support.polling import eventually
from tests.support.release_data import read
from tests.support.replication import leader_of, read_back, seen_partitions
from tests.support.tiering import QUICK, TIERED_TOPIC, wait_tiered, write

BROKERS = 4
PATIENCE_S = 120
CONFIG = {
    "remote.storage.enable": "true",
    "segment.bytes": str(loads.SEGMENT_BYTES),
    "local.retention.bytes": str(loads.LOCAL_RETENTION_BYTES),
    "retention.ms": "-1",
}
PRODUCER = LIBRDKAFKA | {"batch.size": loads.SEGMENT_BYTES // 4}
"""After a stall, a batch of the default size would exceed a segment and be refused."""
_TOPIC = 2
Rows = list[tuple[int, int, bytes]]
"""Partition, offset and value."""


class Run:
    def __init__(self, cluster: Cluster, zookeeper: ZooKeeper, server: SeaweedFs, seed: int) -> None:
        self.cluster, self.seed = cluster, seed
        self.store = open_store(URL, store_options(server))
        self.disks = loads.DiskWatch(cluster)
        self.faults = TieredFaults(cluster, zookeeper, server, seed, self.disks.look)
        self.history = History()
        self.counts: Counter[str] = Counter()
        self.problems: list[str] = []
        self._began_ms = CLOCK.monotonic_ms()

    def tell(self, progress: str) -> None:
        print(f"{(CLOCK.monotonic_ms() - self._began_ms) // 1000} s: {progress}", flush=True)

    def under_faults(self, minutes: float) -> None:
        cluster, rng = self.cluster, random.Random(self.seed)
        for topic, partitions in TOPICS.items():
            cluster.create_topic(
                topic, [rng.sample(range(BROKERS), 3) for _ in range(partitions)], min_isr=2, configs=CONFIG
            )
        queue = loads.PaddedLoad(cluster.bootstrap, ONCE, PARTITIONS, INTERVAL_S, security=PRODUCER)
        bank = Bank(cluster.bootstrap, self.history, self.seed)
        bank.start()
        queue.wait_progress(4 * loads.SEGMENT_BYTES // 200)
        seen: dict[int, list[bytes]] = {number: [] for number in range(PARTITIONS)}
        began = CLOCK.monotonic_ms()
        while (left_s := minutes * 60 - (CLOCK.monotonic_ms() - began) / 1000) > 0:
            self._replace_passing_topic()
            backfill = loads.Backfill(cluster.bootstrap, ONCE, PARTITIONS)
            self.faults.round(min(ROUND_S, left_s))
            self._check_disks()
            queue.wait_progress(1)
            for number, values in backfill.stop().items():
                self._expect(values[: len(seen[number])] == seen[number][: len(values)], f"{ONCE}-{number} changed")
                seen[number] = max(seen[number], values, key=len)
                self.counts["records read again"] += len(values)
            self.tell(f"{queue.count} records, largest replica {self.disks.peak} bytes")
        queue.finish()
        bank.finish()
        self._check_clients(queue, seen)

    def _check_disks(self) -> None:
        """Retention works, and the brokers that were away delete the replicas that have moved meanwhile."""
        cluster, disks = self.cluster, self.disks

        def left() -> dict[str, dict[int, set[int]]]:
            for topic in TOPICS:
                remove_kept(cluster, topic)  # a killed leader can have records that nobody has fetched
            return {topic: found for topic in TOPICS if (found := leftovers(cluster, topic))}

        eventually(lambda: not left(), lambda: f"the removal of {left()}", PATIENCE_S)
        eventually(lambda: disks.largest() <= loads.SETTLED_LIMIT, "local retention", PATIENCE_S)

    def _replace_passing_topic(self) -> None:
        """A topic with objects in the store, which an order deletes during the faults."""
        self._delete_passing_topic()
        self.counts["deleted topics"] += 1
        name = self.faults.orders.passing = f"passing-{self.counts['deleted topics']}"
        self.cluster.create_topic(name, [[0, 1, 2]], min_isr=2, configs=TIERED_TOPIC)
        write(self.cluster.brokers[leader_of(self.cluster, name)], name, 40)
        wait_tiered(self.cluster.brokers[:3], name, 30)

    def _delete_passing_topic(self) -> None:
        if seen_partitions(self.cluster.brokers[0], self.faults.orders.passing):
            self.cluster.delete_topic(self.faults.orders.passing)

    def _check_clients(self, queue: loads.PaddedLoad, seen: dict[int, list[bytes]]) -> None:
        history, values = self.history, read_back(self.cluster, ONCE, PARTITIONS)
        final = {(ONCE, n): [Found(at, ONCE, int(value)) for at, value in enumerate(values[n])] for n in values}
        history.acknowledged = [
            Acknowledged((ONCE, n), offset, ONCE, int(value))
            for n, acknowledged in queue.acknowledged.items()
            for offset, value in acknowledged
        ]
        history.sent[ONCE] = queue.count
        history.once = {ONCE} if queue.kept_identity else set()
        history.legs = list(committed_legs(self.cluster, BANK))
        self.problems += check(history, final)
        self._expect(all(values[n][: len(seen[n])] == seen[n] for n in seen), "a backfill read other records")
        self.counts["records"] = queue.count
        self.counts["repeated under a new producer epoch"] = sum(map(len, values.values())) - queue.count
        self.counts.update(f"{outcome} transfers" for outcome in history.transfers.values())

    def upload_everything(self) -> dict[tuple[str, str], Rows]:
        """Returns what a client then reads, by topic and isolation level."""
        self.tell("the clients' history is checked")
        self._delete_passing_topic()
        for topic in TOPICS:
            self.cluster.alter_configs(_TOPIC, topic, {"local.retention.ms": "1"})
        eventually(lambda: self.disks.largest() == 0, "empty local logs", PATIENCE_S)
        self.tell("everything is uploaded")
        (cluster_id,) = clusters(self.store)

        def has_only_live_topics() -> bool:
            found = places(self.store, cluster_id)
            ids = {each.topic_id for each in found}
            with_data = {each for each in topics_with_data(self.store, cluster_id) if self._has_data(cluster_id, each)}
            return {each.topic for each in found} == set(TOPICS) and with_data == ids

        eventually(has_only_live_topics, "the removal of deleted topics", PATIENCE_S, ignoring=(StoreError,))
        self.tell("deleted topics have left the store")
        for place in places(self.store, cluster_id):
            self._check_place(place)
        return {
            (topic, level): [
                (number, offset, value)
                for number in range(partitions)
                for offset, _, value in read(self.cluster.bootstrap, topic, number, level)
            ]
            for topic, partitions in TOPICS.items()
            for level in ("read_committed", "read_uncommitted")
        }

    def _has_data(self, cluster_id: str, topic_id: bytes) -> bool:
        return any(self.store.keys(data_prefix(cluster_id, topic_id)))

    def _check_place(self, place: Place) -> None:
        """No batch is there twice, whatever epochs its producer went through, and no failed upload is left."""
        manifest, reader = load(self.store, place).manifest, StoreReader(self.store)
        parts = (part for segment in manifest.segments for part in reader.parts(place, segment))
        batches = (batch for part in parts for batch in iter_batches(part) if not batch.is_control)
        repeats = Counter((each.producer_id, each.producer_epoch, each.base_sequence) for each in batches)
        self._expect(max(repeats.values()) == 1, f"{place} holds a batch twice: {repeats.most_common(1)}")
        self._expect(manifest.log_start_offset == 0, f"{place} starts at {manifest.log_start_offset}")
        self.counts["remote segments"] += len(manifest.segments)
        self.counts["remote bytes"] += manifest.size
        eventually(lambda: not _unlisted(self.store, place), f"the sweep of {place}", PATIENCE_S)

    def compare_spark(self, expected: dict[tuple[str, str], Rows], options: dict[str, str], directory: Path) -> None:
        with local_session(directory / "warehouse") as spark:
            for (topic, level), rows in expected.items():
                source = spark.read.format("odradek").options(**options).option("subscribe", topic)
                frame = source.option("kafka.isolation.level", level).load().select("partition", "offset", "value")
                found = sorted((number, offset, bytes(value)) for number, offset, value in frame.collect())
                self._expect(found == rows, f"Spark read {len(found)} rows of {topic} at {level}, not {len(rows)}")
                self.counts["rows read by Spark"] += len(found)

    def _expect(self, holds: bool, problem: str) -> None:
        if not holds:
            self.problems.append(problem)


def _unlisted(store: Store, place: Place) -> set[str]:
    manifest = load(store, place).manifest
    names = {key.removeprefix(place.data_prefix).partition("/")[0] for key in store.keys(place.data_prefix)}
    return names - {each.name for each in (*manifest.segments, *manifest.pages)}


def run(directory: Path, minutes: float, seed: int) -> Run:
    with contextlib.ExitStack() as stack:
        (directory / "s3").mkdir()
        server = SeaweedFs(directory / "s3")
        stack.callback(server.kill)
        server.start()
        zookeeper = ZooKeeper(directory, free_ports(1)[0])
        stack.callback(lambda: zookeeper.server.stop())
        server.wait_ready()
        store = {SETTING: URL} | {f"{SETTING}.{name}": value for name, value in store_options(server).items()}
        settings = SETTINGS | SYNCS | QUICK | store | {"remote.log.manager.task.interval.ms": "1000"}
        cluster = Cluster(["odradek"] * BROKERS, directory / "cluster", f"{zookeeper.server.connect}/tiered", settings)
        stack.callback(cluster.kill)
        cluster.start()
        this = Run(cluster, zookeeper, server, seed)
        stack.callback(this.faults.close)
        this.under_faults(minutes)
        expected = this.upload_everything()
        cluster.kill()
        this.tell("the brokers are stopped")
        this.compare_spark(expected, store, directory)
        if this.disks.peak > loads.PEAK_LIMIT:
            this.problems.append(f"a replica had {this.disks.peak} bytes, above the limit of {loads.PEAK_LIMIT}")
        return this


def main(minutes: float, seed: int) -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    directory = Path(tempfile.mkdtemp(prefix="tiered-"))
    print(f"seed {seed}, logs: {directory}", flush=True)
    done = run(directory, minutes, seed)
    faults, orders = done.faults.happened, done.faults.orders.given
    print(
        f"seed {seed}: {dict(done.counts)}; {faults.total()} faults {dict(faults)}; {orders.total()} orders "
        f"{dict(orders)}; largest replica {done.disks.peak} bytes; {len(done.problems)} problems"
    )
    if done.problems:
        print("\n".join(done.problems[:20]), file=sys.stderr)
        return 1
    shutil.rmtree(directory)
    return 0
