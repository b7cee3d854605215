"""A tiered topic lives for a while. Then ZooKeeper, the replicas' files and the manifest are each kept, lost, or taken
back to an earlier state, and clients go on at once. Later an operator does what the brokers' messages ask for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from odradek.broker.replication.health.only_copies import without_logs
from odradek.broker.replication.replica_manager import ReplicaManager
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_config, decode_controller, decode_topic
from odradek.log.files.checkpoint import START_CHECKPOINT
from odradek.log.remote import manifest_format
from odradek.log.remote.intent import accept_settings, allow_displacing, load_intent
from odradek.log.remote.leader import task
from odradek.log.remote.rebuilding import plan_rebuild, why_outdated
from odradek.log.remote.store.layout import Place, part_file
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from odradek.network.protocol.replica_tags import GiveUp, tags_of
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.client import Client
from tests.simulation.tiered.archive import Archive, Record, records_in
from tests.simulation.tiered.backups import files_of, restore_files, restore_znodes, znodes_of
from tests.simulation.tiered.run import CONFIG, REST_MS
from tests.simulation.tiered.store import Server, SimulatedStore
from tests.support import wire

TOPIC = "ledger"
PARTITION = TopicPartition(TOPIC, 0)
KEPT, EARLIER, LOST, CHECKPOINTS = "kept", "earlier", "lost", "without checkpoints"
_AGE_MS = 3_600_000
_FOREVER = {
    "remote.storage.enable": "true",
    "remote.log.delete.on.disable": "false",
    "retention.ms": "-1",
    "local.retention.bytes": "1",
    "local.retention.ms": "-2",
}
_SHORT = _FOREVER | {"retention.ms": "60000"}
"""Every record is older than that."""
_UNTIERED = _SHORT | {"remote.storage.enable": "false"}
_DISABLED = _FOREVER | {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}


class Backup(NamedTuple):
    znodes: dict[str, bytes]
    files: dict[int, dict[Path, bytes]]
    metadata: dict[str, bytes]
    """The manifest and the intent."""
    disasters: int
    """How many there had been."""


class Recovery:
    """One partition on one or two brokers. Its clients wait for each response, so the story is a straight line."""

    def __init__(self, seed: int, directory: Path, fate: str | None = None) -> None:
        """`fate` is what becomes of all replicas' files. Otherwise it is drawn."""
        self.fate = fate
        self.rng = rng = Random(f"{seed} recovery")
        config = CONFIG | {"odradek.remote.delete.delay.ms": "0", "log.segment.bytes": "900"}
        self.cluster = cluster = Cluster(seed, directory, rng.choice((1, 1, 2)), config)
        self.counts: Counter[str] = Counter()
        self.server = Server(cluster, self.counts)
        self.archive = self.server.observer = Archive(self.server.objects)
        cluster.new_store = lambda: SimulatedStore(self.server)
        self.backups: list[Backup] = []
        self.produced: dict[bytes, int] = {}
        """Every value that was sent, with its offset; -1 without an acknowledgement."""
        self.disasters = 0
        self.may_differ = False
        """Whether a leader has had to take writes without knowing what the store has."""
        self.may_hide = False
        """Whether a replica has gone without tiering, so that records may only be restorable."""

    def go(self) -> None:
        cluster, rng = self.cluster, self.rng
        cluster.patch(manifest_format, "PAGE_SEGMENTS", rng.choice((3, 256)))
        cluster.patch(task, "SWEEP_EVERY", 4)
        cluster.patch(task, "MAX_SWEEP_SPACING", 1)
        self._start()
        before_topic = znodes_of(cluster)
        self._create(rng.choice((_FOREVER, _SHORT, _UNTIERED)))
        self._live()
        for _ in range(rng.choice((1, 1, 2))):
            if not self._strike(before_topic):
                break
            before = set(self.produced)
            self._go_on_blindly()
            self._repair()
            self._produce(5)
            self._settle()
            self._read_all(self.produced.keys() - before)
            self._back_up()
        self.archive.check_objects()
        self.archive.check_restorable()
        self.counts["records owed"] = len(self.archive.owed)

    # -- life ----------------------------------------------------------------------------------------------------------

    def _live(self) -> None:
        rng = self.rng
        self._produce(rng.randint(0, 6))
        self._back_up()
        self._configure(_FOREVER)
        steps = [self._elect, self._elect, self._trim, self._vanish, self._shorten, self._disable, self._plant]
        for step in rng.sample(steps, rng.randint(1, 3)):
            self._produce(rng.randint(4, 9))
            self._wait(rng.choice((20, 600)))
            step()
            self._back_up()
        self._produce(rng.randint(8, 14))
        self._wait(rng.choice((rng.randint(1, 300), 900)))

    def _back_up(self) -> None:
        """Of running brokers, or of a cluster that is stopped for it."""
        cluster, is_cold = self.cluster, self.rng.random() < 0.2
        if is_cold:
            self._stop(list(cluster.brokers.values()), is_clean=True)
        metadata = {key: data for key, data in self.server.objects.items() if key.startswith(("manifests", "intents"))}
        files = {number: files_of(broker) for number, broker in cluster.brokers.items()}
        cluster.note(f"backup {len(self.backups)}, cold: {is_cold}")
        self.backups.append(Backup(znodes_of(cluster), files, metadata, self.disasters))
        self._start()

    def _elect(self) -> None:
        self._until("the replicas differ", self._is_in_sync)
        self._stop([self._leader()], is_clean=self.rng.random() < 0.5)
        self._start()

    def _trim(self) -> None:
        offset = self.rng.randint(0, self._log().high_watermark)
        self.archive.release(value for value, at in self.produced.items() if at < offset)
        topics = [DeleteRecordsTopic(name=TOPIC, partitions=[DeleteRecordsPartition(offset=offset)])]
        self.cluster.note(f"delete the records below {offset}")
        self._ask(self._leader(), DeleteRecordsRequest(topics=topics, timeout_ms=200), 2)

    def _shorten(self, configs: dict[str, str] = _SHORT) -> None:
        self._configure(configs)
        self._produce(3)
        self._back_up()
        self._configure(_FOREVER)

    def _disable(self) -> None:
        self._shorten(_DISABLED)

    def _plant(self) -> None:
        key = self.archive.place.key(f"{0:020d}-0-{'0' * 16}", part_file(0))
        self.server.objects[key] = b"of an unknown origin"
        self.archive.strangers.add(key)

    def _vanish(self) -> None:
        """An object goes while the leader has its records."""
        archive = self.archive
        self._configure(_FOREVER | {"local.retention.bytes": "-2"})
        self._produce(9)
        self._until("uploads are pending", self._is_uploaded)
        segment = archive.manifest.segments[-1]
        key = self.rng.choice(list(archive.store.keys(archive.place.key(segment.name))))
        archive.on_disk_only = archive.in_objects([key])
        self.cluster.note(f"{key} vanishes")
        del self.server.objects[key]
        self.counts["vanished objects"] += 1
        self._configure(_FOREVER)
        self._until("local records stay", lambda: self._log().local_log_start_offset >= segment.end_offset)
        archive.on_disk_only = set()
        archive.check_objects()

    # -- the disaster --------------------------------------------------------------------------------------------------

    def _strike(self, before_topic: dict[str, bytes]) -> bool:
        """Returns whether the cluster still knows the topic."""
        cluster, rng, brokers = self.cluster, self.rng, list(self.cluster.brokers.values())
        common, is_together = rng.choice(self.backups), rng.random() < 0.4
        zookeeper = rng.choices((KEPT, EARLIER, LOST), (8, 10, 1))[0]
        manifest = rng.choices((KEPT, EARLIER, LOST), (4, 3, 2))[0]
        fates = (KEPT, EARLIER, LOST, CHECKPOINTS)
        files = rng.choices(fates, (3, 3, 3, 2), k=2) if rng.random() < 0.5 else [rng.choice(fates)] * 2
        if self.fate:
            files = [self.fate] * 2

        def earlier(what: str) -> Backup:
            backup = common if is_together else rng.choice(self.backups)
            cluster.note(f"{what}: backup {self.backups.index(backup)}")
            self.may_differ |= backup.disasters < self.disasters and what != "the manifest"  # of an abandoned history
            return backup

        cluster.note(f"disaster: ZooKeeper {zookeeper}, files {files[: len(brokers)]}, manifest {manifest}")
        self.counts.update({f"ZooKeeper {zookeeper}", f"manifest {manifest}", f"files {files[0]}"})
        hit = [each for each, fate in zip(brokers, files, strict=False) if fate != KEPT or zookeeper != KEPT]
        self._stop(hit, is_clean=rng.random() < 0.3)
        if zookeeper != KEPT:
            restore_znodes(cluster, before_topic if zookeeper == LOST else earlier("ZooKeeper").znodes)
        for broker, fate in zip(brokers, files, strict=False):
            if fate == CHECKPOINTS:
                names = (START_CHECKPOINT, "leader-epoch-checkpoint")
                restore_files(broker, {path: it for path, it in files_of(broker).items() if path.name not in names})
            elif fate != KEPT:
                restore_files(broker, {} if fate == LOST else earlier(broker.host).files[broker.id])
        if manifest != KEPT:
            # With the intent, the store would forget the settings that it has seen, and its decisions.
            has_intent_too = zookeeper == KEPT and manifest == EARLIER and rng.random() < 0.3
            keys = [self.archive.place.manifest_key, self.archive.place.intent_key][: 1 + has_intent_too]
            metadata = {} if manifest == LOST else earlier("the manifest").metadata
            self.archive.store.delete(keys)
            self.server.objects |= {key: metadata[key] for key in keys if key in metadata}
        if rng.random() < (0.6 if {*files[: len(brokers)]} == {LOST} else 0.2):
            cluster.note("the store is down")
            self.server.unreachable = {each.host for each in brokers}
            self.may_differ |= EARLIER in files[: len(brokers)]
        self.disasters += 1
        self._start()
        if zookeeper == LOST:
            self._wait(1_500)
            self._rebuild()
            return False
        is_untiered = self._configs()["remote.storage.enable"] != "true"
        self.may_hide |= is_untiered
        self.may_differ |= is_untiered
        return True

    def _go_on_blindly(self) -> None:
        """Producers, a transaction coordinator and consumers, for long enough to delete everything."""
        rng, runtime = self.rng, self.cluster.runtime
        topics = [WritableTxnMarkerTopic(name=TOPIC, partition_indexes=[0])]
        marker = WriteTxnMarkersRequest(markers=[WritableTxnMarker(producer_id=7, topics=topics)])
        writes = rng.choice((0, 2, 12))
        for duration_ms in (rng.choice((1_000, 4_000)) if self.server.unreachable else 0, 1_500):
            end_ms = runtime.now_ms() + duration_ms
            while runtime.now_ms() < end_ms:
                if writes and rng.random() < 0.3:
                    self._ask(self._leader(), marker, 1)
                writes -= bool(writes and self._try_to_produce())
                if self.archive.owed:
                    self._fetch(rng.choice(sorted(self.archive.owed))[0])
                self._wait(rng.choice((5, 100, 250)))
            if self.server.unreachable and rng.random() < 0.6:
                self._stop(list(self.cluster.brokers.values()), is_clean=rng.random() < 0.5)
                self._start()
                self._wait(3_500)  # longer than a leader waits that knows of no loss
                self._try_to_produce()
            self.server.unreachable = set()

    def _repair(self) -> None:
        """The operator sets the intended configs, and runs the commands that health checks and verifications name."""
        self._configure(_FOREVER, awaits_store=False)
        self._wait(600)
        archive = self.archive

        def is_healthy() -> bool:
            leader = self._leader()
            problem = leader and leader.serving and leader.server.context.tiering.problem()
            for verb, command in (("rebuild", self._rebuild), ("accept", self._accept), ("displace", self._displace)):
                if problem and f"odradek remote {verb}" in problem:
                    self.cluster.note(f"the operator reads: {problem}")
                    self.counts[f"{verb} commands"] += 1
                    command()
                    self._wait(600)
            if not problem and (archive.manifest is None or why_outdated(archive.store, archive.place)):
                self._rebuild()  # an idle leader does not look
            return not problem and self._is_in_sync() and self._try_to_produce() and self._is_uploaded()

        self._until("the partition has not recovered", is_healthy)

    def _rebuild(self) -> None:
        plan = plan_rebuild(self.archive.store, self.archive.place, self._now_ms())
        if plan.is_needed:
            plan.write(self.archive.store, self.cluster.chance)

    def _accept(self) -> None:
        store, place = self.archive.store, self.archive.place
        recorded = load_intent(store, place)
        if (recorded.intent.doubted or {}).get("retention.ms") == _FOREVER["retention.ms"]:
            accept_settings(store, place, recorded)

    def _displace(self) -> None:
        if not self.may_differ:
            raise InvariantBroken(Invariant.OFFSETS_NOT_REUSED, "a leader has appended before the store's end")
        allow_displacing(self.archive.store, self.archive.place)

    def _read_all(self, since_strike: set[bytes]) -> None:
        """The leader serves what it has acknowledged since, and all uploads that did not have to be displaced."""
        offset, read = self._log().log_start_offset, set()
        acknowledged = {(at, value.rstrip()) for value in since_strike if (at := self.produced[value]) >= offset}
        while offset < self._log().high_watermark:
            records = self._until(f"offset {offset} cannot be read", lambda at=offset: self._fetch(at))
            read.update(records)
            offset = records[-1][0] + 1
        if (hidden := self.archive.owed - read) and not (self.may_differ or self.may_hide):
            raise InvariantBroken(Invariant.TIERED_READS, f"the leader does not serve {sorted(hidden)[:3]}")
        if lost := acknowledged - read:
            raise InvariantBroken(Invariant.DURABILITY, f"the acknowledged {sorted(lost)[:3]} are gone")

    # -- brokers and clients -------------------------------------------------------------------------------------------

    def _start(self) -> None:
        brokers = list(self.cluster.brokers.values())
        for broker in self.rng.sample(brokers, len(brokers)):
            if not broker.up:
                broker.start()
        if not self.cluster.runtime.run(lambda: all(each.serving for each in brokers), REST_MS):
            raise InvariantBroken(Invariant.RESTART, f"a broker cannot start: {[each.failed for each in brokers]}")
        if self.cluster.state_of(PARTITION) is not None:
            self._give_up_if_missing(brokers)

    def _give_up_if_missing(self, brokers: list[SimBroker]) -> None:
        """The operator runs `odradek log give-up --missing`, once every broker has heard the controller's verdict."""
        managers = [each.server.context.replica_manager for each in brokers]

        def is_missing(manager: ReplicaManager) -> bool:
            return bool(without_logs(manager.partitions.online(), manager.metadata_cache.snapshot))

        self.cluster.runtime.run(
            lambda: all(it.log_manager.get_log(PARTITION) or is_missing(it) for it in managers), 2_000
        )
        for broker in brokers if any(map(is_missing, managers)) else ():
            self._ask(broker, DeleteRecordsRequest(unknown_tags=tags_of(GiveUp(is_for_missing=True))), 2)

    def _stop(self, brokers: list[SimBroker], is_clean: bool) -> None:
        for broker in brokers:
            self.cluster.note(f"{'stop' if is_clean else 'kill'} {broker.host}")
            if is_clean:
                broker.stop()
                self._until("a broker does not stop", lambda it=broker: not it.up)
            else:
                broker.kill()
                self.cluster.zookeeper.expire(broker.session.session_id)

    def _wait(self, ms: float) -> None:
        self.cluster.runtime.run_for(ms)

    def _now_ms(self) -> int:
        return (self.cluster.runtime.now_ns + self.cluster.runtime.wall_offset_ns) // 1_000_000

    def _until(self, otherwise: str, attempt: Callable[[], Any]) -> Any:
        end_ms = self.cluster.runtime.now_ms() + REST_MS
        while not (result := attempt()):
            if self.cluster.runtime.now_ms() > end_ms:
                problems = [it.server.context.tiering.problem() for it in self.cluster.brokers.values() if it.serving]
                raise InvariantBroken(Invariant.REMOTE_PROGRESS, f"after {REST_MS} ms, {otherwise}: {problems}")
            self._wait(50)
        return result

    def _leader(self) -> SimBroker | None:
        state = self.cluster.state_of(PARTITION)
        return None if state is None else self.cluster.brokers.get(state.leader)

    def _log(self) -> Any:
        def find() -> Any:
            leader = self._leader()
            partition = leader and leader.serving and leader.server.context.replica_manager.partitions.get(PARTITION)
            return partition and partition.leader_log()

        return self._until("there is no leader", find)

    def _is_in_sync(self) -> bool:
        return len(self.cluster.state_of(PARTITION).isr) == len(self.cluster.brokers) and bool(self._leader())

    def _is_uploaded(self) -> bool:
        manifest = self.archive.manifest
        return manifest is not None and manifest.end_offset >= self._log().active_segment.base_offset

    def _settle(self) -> None:
        self._until("uploads are pending", self._is_uploaded)
        self._wait(600)

    def _ask(self, broker: SimBroker | None, request: Any, version: int) -> Any:
        """None without a response."""
        if broker is None:
            return None
        client, answers = Client(self.cluster, "client", None), []

        def work() -> None:
            with suppress(ConnectionFailed):
                answers.append(client.ask(broker.id, request, version))

        client.work = work
        client.start()
        assert self.cluster.runtime.run(lambda: client.done, REST_MS)
        return next(iter(answers), None)

    def _controller(self) -> SimBroker | None:
        node = self.cluster.zookeeper.nodes.get(paths.CONTROLLER)
        return node and self.cluster.brokers[decode_controller(node.data).broker_id]

    def _configs(self) -> dict[str, str]:
        return decode_config(self.cluster.zookeeper.nodes[f"/config/topics/{TOPIC}"].data)

    def _create(self, configs: dict[str, str]) -> None:
        cluster = self.cluster
        cluster.note(f"create the topic with {configs}")
        given = [CreatableTopicConfig(name=name, value=value) for name, value in configs.items()]
        wanted = CreatableTopic(name=TOPIC, num_partitions=1, replication_factor=len(cluster.brokers), configs=given)

        def is_created() -> bool:
            self._ask(self._controller(), CreateTopicsRequest(topics=[wanted], timeout_ms=200), 4)
            return paths.topic(TOPIC) in cluster.zookeeper.nodes

        self._until("there is no topic", is_created)
        topic_id = decode_topic(TOPIC, cluster.zookeeper.nodes[paths.topic(TOPIC)].data).topic_id
        self.archive.place = Place(cluster.brokers[1].server.context.cluster_id, TOPIC, topic_id, 0)

    def _configure(self, configs: dict[str, str], awaits_store: bool = True) -> None:
        """Only settings that the store has seen protect records."""
        self.cluster.note(f"configure {configs}")
        if configs in (_SHORT, _DISABLED):
            self.archive.release(self.produced)
        changes = [AlterableConfig(name=name, config_operation=0, value=value) for name, value in configs.items()]
        request = IncrementalAlterConfigsRequest(
            resources=[AlterConfigsResource(resource_type=2, resource_name=TOPIC, configs=changes)]
        )

        def is_applied() -> bool:
            if self._configs() != configs:
                self._ask(self._controller(), request, 1)
                return False
            seen = load_intent(self.archive.store, self.archive.place).intent.settings
            return not awaits_store or (bool(seen) and all(configs.get(key, it) == it for key, it in seen.items()))

        self._until("the configs are not applied", is_applied)

    def _try_to_produce(self) -> bool:
        value = (b"%d" % len(self.produced)).ljust(200)
        request = wire.produce_request(TOPIC, wire.batch([value], timestamps=[self._now_ms() - _AGE_MS]))
        request.timeout_ms = 1_000
        if not self.disasters and self._configs() in (_SHORT, _UNTIERED, _DISABLED):
            self.archive.release([value])
        answer = self._ask(self._leader(), request, 9)
        result = answer and answer.responses[0].partition_responses[0]
        self.produced[value] = result.base_offset if result and not result.error_code else -1
        return self.produced[value] >= 0

    def _produce(self, count: int) -> None:
        for _ in range(count):
            self._until("the partition takes no writes", self._try_to_produce)

    def _fetch(self, offset: int) -> list[Record]:
        answer = self._ask(self._leader(), wire.fetch_request(TOPIC, offset, max_wait_ms=50), 12)
        records = answer and [it for it in records_in(answer.responses[0].partitions[0].records) if it[0] >= offset]
        if records:
            self.archive.check_read(offset, records, self.may_differ)
            self.counts["reads"] += 1
        return records
