"""The invariants of replicas and of the store. They are checked against the model, never by the product's own rules."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from itertools import pairwise
from typing import Any, NoReturn

from odradek.broker.replication.partition import Partition
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_config, decode_topic
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.manifest import Manifest, Segment
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.layout import INDEX_FILE, LIST_FILE, SNAPSHOT_FILE, Place, part_file
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.runtime import Process, Task
from tests.simulation.tiered.histories import Node, Tree, local_nodes, markers_of, path, shown
from tests.support.batches import iter_batches
from tests.support.memory_store import MemoryStore

LOOK_MS = 25
_PROBES = "probes/"


def _raise(error: Exception) -> NoReturn:
    raise error


class Judge:
    """Observes appends, DeleteRecords requests and the store, and looks at every replica every `LOOK_MS`
    and before a truncation."""

    response_apis = ()

    def __init__(self, cluster: Cluster, objects: dict[str, bytes], counts: Counter[str], is_lossy: bool) -> None:
        self.cluster = cluster
        self.counts = counts
        self.is_lossy = is_lossy
        """Whether committed records may be lost to unclean elections, power cuts and replaced disks."""
        self.may_cut = is_lossy and len(cluster.brokers) > 1
        """Whether a leader may lack uploaded records. A single broker has synced them, unless it loses its disks."""
        self.configs: dict[str, dict[str, str]] = {}
        """By topic name, as created."""
        self.trees: dict[tuple[bytes, int], Tree] = {}
        self._objects = objects
        self._store = MemoryStore(objects)
        self._reader = Reader(self._store)
        self._by_manifest_key: dict[str, Tree] = {}
        self._segments: dict[str, tuple[list[Node], list[str]]] = {}
        self._saw_disabled: dict[tuple[Task, Tree], bool] = {}
        """At a thread's last request for a manifest: tiering may be enabled again between its read and its write."""
        self._highest_starts: dict[tuple[int, Tree], int] = {}
        self._uploaders: dict[str, Process] = {}
        self._committer: Process | None = None
        self._led: set[PartitionLog] = set()
        self._seen: dict[tuple[int, Tree], object] = {}

    def install(self) -> None:
        append, truncate_to = LocalLog.append, Partition.truncate_to

        def observed(local: LocalLog, *arguments: Any) -> None:
            self._appending(local, arguments[-1])  # first, since a crash may interrupt the write
            append(local, *arguments)

        def truncated(partition: Partition, *arguments: Any, **options: Any) -> None:
            try:
                self.check_replicas()  # a log start offset is judged by the history in which it was raised
            except InvariantBroken as error:
                self.cluster.runtime.after(0, partial(_raise, error))
            truncate_to(partition, *arguments, **options)

        self.cluster.patch(LocalLog, "append", observed)
        self.cluster.patch(Partition, "truncate_to", truncated)
        self.cluster.net.taps.append(self)
        self._look()

    def broken(self, invariant: Invariant, what: str) -> NoReturn:
        raise InvariantBroken(invariant, what)

    def broken_later(self, invariant: Invariant, what: str) -> None:
        """From a broker's thread, which would catch the exception."""
        self.cluster.runtime.after(0, partial(self.broken, invariant, what))

    def now_ms(self) -> int:
        return (self.cluster.runtime.now_ns + self.cluster.runtime.wall_offset_ns) // 1_000_000

    # -- topics and logs -----------------------------------------------------------------------------------------------

    def topic_id(self, topic: str) -> bytes | None:
        node = self.cluster.zookeeper.nodes.get(paths.topic(topic))
        return None if node is None else decode_topic(topic, node.data).topic_id

    def exists(self, tree: Tree) -> bool:
        """A topic that is marked for deletion does not."""
        is_marked = f"{paths.DELETE_TOPICS}/{tree.place.topic}" in self.cluster.zookeeper.nodes
        return not is_marked and self.topic_id(tree.place.topic) == tree.place.topic_id

    def config(self, topic: str) -> dict[str, str]:
        node = self.cluster.zookeeper.nodes.get(f"/config/topics/{topic}")
        return {} if node is None else decode_config(node.data)

    def tree_of(self, broker: SimBroker, log: PartitionLog) -> Tree | None:
        topic, partition = log.topic_partition
        if topic not in self.configs or log.topic_id is None:
            return None
        if (log.topic_id, partition) not in self.trees:
            place = Place(broker.server.context.cluster_id, topic, log.topic_id, partition)
            tree = Tree(place, self.configs[topic])
            self.trees[log.topic_id, partition] = self._by_manifest_key[place.manifest_key] = tree
        return self.trees[log.topic_id, partition]

    def replicas(self, broker: SimBroker) -> Iterator[tuple[Tree, PartitionLog, int | None]]:
        """The logs of a broker, each with the leader epoch in which it believes that it leads."""
        if (
            broker.up
            and broker.server is not None
            and (manager := getattr(broker.server.context, "replica_manager", 0))
        ):
            for partition in manager.partitions.online():
                log = partition.log
                if log is not None and not log.offline and (tree := self.tree_of(broker, log)) is not None:
                    yield tree, log, partition.leader_epoch if partition.leader_log() is log else None

    def tip_of(self, tree: Tree, broker: SimBroker, epoch: int) -> Node | None:
        """The last batch of the leader of an epoch, as of now if it still leads."""
        for each, log, led_in in self.replicas(broker):
            if each is tree and led_in == epoch:
                tree.tips[epoch] = tree.tip(log)
        return tree.tips.get(epoch)

    def _appending(self, local: LocalLog, data: Any) -> None:
        broker = self.cluster.runtime.current.process.broker
        for tree, log, _ in self.replicas(broker):
            if log.local is local:
                for batch in iter_batches(memoryview(data)):
                    tree.append(log, batch)

    def asked(self, process: Process, request: Any) -> None:
        if request.header.api_key == ApiKey.DELETE_RECORDS:
            [topic] = request.message.topics
            [wanted] = topic.partitions
            for tree, log, epoch in self.replicas(process.broker):
                if epoch is not None and log.topic_partition == (topic.name, wanted.partition_index):
                    for node in path(tree.tip(log)):
                        node.is_released |= node.base < wanted.offset

    # -- replicas ------------------------------------------------------------------------------------------------------

    def _look(self) -> None:
        self.check_replicas()
        self.cluster.runtime.after(LOOK_MS, self._look)

    def check_replicas(self) -> None:
        for broker in self.cluster.brokers.values():
            for tree, log, epoch in self.replicas(broker):
                if log.lock._is_owned():
                    continue  # a thread is in the middle of a change
                revision = None if tree.manifest is None else tree.manifest.revision
                start, local_start = log.log_start_offset, log.local_log_start_offset
                state = start, local_start, log.local.truncations, epoch, revision, log.config, broker.process
                if state != self._seen.get((broker.id, tree)) and self.exists(tree):
                    self._seen[broker.id, tree] = state
                    earlier_start = self._highest_starts.get((broker.id, tree), 0)
                    self._highest_starts[broker.id, tree] = max(start, earlier_start)
                    self._check_replica(f"{tree.place} on {broker.host}", tree, log, epoch, earlier_start)

    def _check_replica(self, name: str, tree: Tree, log: PartitionLog, epoch: int | None, earlier_start: int) -> None:
        start, local_start, now_ms = log.log_start_offset, log.local_log_start_offset, self.now_ms()
        tip = tree.tip(log)
        if epoch is not None:
            tree.tips[epoch] = tip
        if not log.config.remote_storage_enable or self._is_disabled(tree):
            tree.release_uploaded()
        tree.highest_log_start = max(tree.highest_log_start, start)
        is_new_leader = self.is_lossy and epoch is not None and log not in self._led
        if is_new_leader and self.may_cut:
            tree.follow_joins(log)
        nodes = path(tip)
        if is_new_leader:
            self._led.add(log)
            local = set(local_nodes(tree, log))
            for node in nodes:  # a power cut can leave a gap between segments, which a leader keeps
                is_missing = node.base >= local_start and node not in local
                node.is_lost |= is_missing and (self.may_cut or node not in tree.stored)
        for node in nodes:
            # As in Kafka, a replica keeps its log start offset when an unclean election gives it another history.
            node.is_released |= self.is_lossy and len(self.cluster.brokers) > 1 and node.end <= earlier_start
            if node.end <= start:
                if not tree.is_deletable(node, now_ms):
                    self.broken(
                        Invariant.JUSTIFIED_START, f"{name} starts at {start}, and nothing allows it for {node}"
                    )
            elif node.end <= local_start and node not in tree.stored and not tree.may_be_missing(node, now_ms):
                self.broken(
                    Invariant.REMOTE_COVERAGE,
                    f"{name} starts at {start} and locally at {local_start}, but the store lacks {node}",
                )
        if log.losses.gap_offset is None and not any(node.is_lost for node in nodes):
            self._check_producers(name, log, [node for node in nodes if node.base >= tree.highest_log_start])

    def _check_producers(self, name: str, log: PartitionLog, nodes: list[Node]) -> None:
        for producer, node in {node.batch.producer_id: node for node in nodes}.items():
            entry = log.producers.last_entry(producer)
            if node.batch.is_control:
                is_right = entry is None or entry.current_txn_first_offset is None
            else:
                is_right = entry is not None and entry.last_data_offset == node.end - 1
                is_right = is_right and (entry.current_txn_first_offset is not None) == node.batch.is_transactional
            if not is_right:
                self.broken(Invariant.PRODUCER_STATE, f"{name}: producer {producer} last wrote {node}, but has {entry}")

    def _is_disabled(self, tree: Tree) -> bool:
        return self.exists(tree) and self.config(tree.place.topic).get("remote.storage.enable") != "true"

    # -- the store -----------------------------------------------------------------------------------------------------

    def requested(self, task: Task, operation: str, key: str) -> Callable[[], None]:
        """See `Observer`. What the writer knew counts as of now, however late its request arrives."""
        broker: SimBroker = task.process.broker
        is_disabled = False
        for tree, log, epoch in self.replicas(broker):
            if epoch is not None:
                tree.tips[epoch] = tree.tip(log)
            if key == tree.place.manifest_key:
                was_disabled = operation != "get" and self._saw_disabled.get((task, tree), False)
                is_disabled = self._saw_disabled[task, tree] = not log.config.remote_storage_enable
                is_disabled |= was_disabled
            if log.lock._is_owned():
                self.broken_later(Invariant.STORE_WAITS, f"{task.name} holds a lock of {tree.place} during {operation}")
        if not task.name.startswith(("remote-", "replica-repair")) and not key.startswith(_PROBES):
            self.broken_later(Invariant.STORE_WAITS, f"the thread {task.name} waits for {operation} of {key}")
        if operation == "put" and key.endswith(SNAPSHOT_FILE):
            self._uploaders[key.split("/")[-2]] = broker.process
        if operation == "delete":
            return partial(self._deleted, broker.host, key.split())
        tree = self._by_manifest_key.get(key)
        if tree is None or operation not in ("put", "replace"):
            return lambda: None
        return partial(self._manifest_written, broker.process, tree, dict(tree.tips), is_disabled)

    def named_by(self, tree: Tree) -> set[str]:
        place, manifest = tree.place, tree.manifest
        if manifest is None:
            return set()
        keys = {key for segment in manifest.segments for key in self._segments[segment.name][1]}
        return {place.manifest_key, *keys, *(place.key(page.name, LIST_FILE) for page in manifest.pages)}

    def _deleted(self, host: str, keys: list[str]) -> None:
        self.counts["objects deleted"] += len(keys)
        for tree in self.trees.values():
            gone = sorted(self.named_by(tree).intersection(keys))
            if gone and self.exists(tree):
                self.broken(Invariant.MANIFEST_OBJECTS, f"{host} has deleted {gone[0]}, which {tree.place} needs")

    def _manifest_written(self, writer: Process, tree: Tree, tips: dict[int, Node | None], is_disabled: bool) -> None:
        host, self._committer = writer.name, writer
        if not self.exists(tree):
            return
        self.check_replicas()
        place, before = tree.place, tree.manifest
        try:
            manifest = load(self._store, place).manifest
            stored = dict.fromkeys(node for each in manifest.segments for node in self._nodes_of(tree, each))
        except StoreError as error:
            self.broken(Invariant.MANIFEST_OBJECTS, f"{host} has written a manifest that cannot be read: {error}")
        name = f"revision {manifest.revision} of {place} by {host} in epoch {manifest.leader_epoch}"
        self.cluster.note(f"{name}: offsets {manifest.log_start_offset} to {manifest.end_offset}")
        if before is not None and (manifest.revision <= before.revision or manifest.leader_epoch < before.leader_epoch):
            self.broken(
                Invariant.MANIFEST_ORDER, f"{name} replaces revision {before.revision} of epoch {before.leader_epoch}"
            )
        tree.manifest = manifest
        if missing := sorted(self.named_by(tree) - self._objects.keys()):
            self.broken(Invariant.MANIFEST_OBJECTS, f"{name} names {missing[0]}, which does not exist")
        start = max(manifest.log_start_offset, 0 if before is None else before.log_start_offset)
        self._check_change(name, tree, stored, start, set(path(tips.get(manifest.leader_epoch))), is_disabled)
        tree.stored = stored
        tree.highest_remote_start = max(tree.highest_remote_start, manifest.log_start_offset)
        if is_disabled or self._is_disabled(tree):
            tree.release_uploaded()
        self._check_transactions(name, tree, manifest)
        self.check_replicas()

    def _nodes_of(self, tree: Tree, segment: Segment) -> list[Node]:
        if segment.name not in self._segments:
            place, reader = tree.place, self._reader
            reader.snapshot(place, segment)
            batches = [bytes(batch.view) for part in reader.parts(place, segment) for batch in iter_batches(part)]
            if not all(each in tree.nodes for each in batches):
                self.broken(Invariant.REMOTE_HISTORY, f"{segment.name} of {place} has a batch that nobody appended")
            parts = {part_file(chunk.part) for chunk in reader.index(place, segment).chunks}
            keys = [place.key(segment.name, file) for file in (INDEX_FILE, SNAPSHOT_FILE, *parts)]
            self._segments[segment.name] = [tree.nodes[each] for each in batches], keys
            self.counts["segments" if batches else "empty segments"] += 1
        return self._segments[segment.name][0]

    def _check_change(
        self, name: str, tree: Tree, stored: dict[Node, None], start: int, history: set[Node], is_disabled: bool
    ) -> None:
        """`start` is the higher log start offset of the two manifests, and `history` is the writer's."""
        now_ms = self.now_ms()
        is_cut = False
        for node in tree.stored:
            if node in stored or (node.end <= start and tree.is_deletable(node, now_ms)):
                continue
            # An upload beside DeleteRecords has no epochs for the deleted offsets, so a cut cannot match them.
            if not (is_disabled or (self.may_cut and (node.is_lost or node.is_released or node not in history))):
                invariant = Invariant.JUSTIFIED_START if node.end <= start else Invariant.REMOTE_HISTORY
                self.broken(invariant, f"{name} drops {node} without a reason")
            node.is_lost = is_cut = True
        self.counts["disablings" if is_disabled else "cuts"] += is_cut
        for node in stored:
            if node not in tree.stored:
                if node not in history and not (self.is_lossy and node in self._segments_of_others(tree)):
                    self.broken(Invariant.REMOTE_HISTORY, f"{name} adds {node}, which is not of its writer's history")
                node.was_uploaded, node.is_lost = True, False
        for one, following in pairwise(stored):
            between = path(following.parent, one.base)
            is_gap = between[:1] == [one] and all(tree.may_be_missing(each, now_ms) for each in between[1:])
            if not (following.follows(one) or is_gap):
                self.broken(Invariant.REMOTE_HISTORY, f"{name} has {following} after {one}")

    def _segments_of_others(self, tree: Tree) -> list[Node]:
        """A claim commits the finished upload of an earlier leader, also one whose records its own log has lost."""
        last = tree.manifest.segments[-1]
        return self._segments[last.name][0] if self._uploaders[last.name] is not self._committer else []

    def _check_transactions(self, name: str, tree: Tree, manifest: Manifest) -> None:
        """A `read_committed` read of the store alone, as Spark does it."""
        has_gap = not all(following.follows(one) for one, following in pairwise(tree.stored))
        if has_gap or any(segment.size == 0 for segment in manifest.segments):
            return  # markers may be lost
        start, end = manifest.log_start_offset, manifest.stable_offset
        aborted = [
            (txn.first_offset, txn.producer_id) for txn in self._reader.aborted(tree.place, manifest, start, end)
        ]
        nodes = [node for node in tree.stored if node.end > max(start, tree.highest_log_start)]
        markers = markers_of(nodes)
        for node, is_shown in shown((node for node in tree.stored if start < node.end <= end), aborted):
            if node.base >= tree.highest_log_start and (node not in markers or is_shown == markers[node].is_abort):
                self.broken(
                    Invariant.ISOLATION,
                    f"{name} {'shows' if is_shown else 'hides'} {node}, whose marker is at {markers.get(node)}",
                )

    def leftovers(self) -> list[str]:
        """The objects that no manifest of an existing topic names. A late probe's stays until the next start."""
        needed = set().union(*(self.named_by(tree) for tree in self.trees.values() if self.exists(tree)))
        needed |= {tree.place.intent_key for tree in self.trees.values() if self.exists(tree)}
        return sorted(key for key in self._objects.keys() - needed if not key.startswith((_PROBES, "presence/")))

    def current(self, partition: TopicPartition) -> Tree | None:
        return self.trees.get((self.topic_id(partition.topic), partition.partition))
