"""The defaults that are not Kafka's: a topic's replicas and minimum ISR, which follow the machines, and its syncs."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.config.dynamic.view import ConfigEntry, Source
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.controller.elections.quorum import DEFAULT_REPLICAS, default_min_isr, settled_machines
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.controller.topics.admin import AdminZkClient
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import ReplicaAssignment
from odradek.timer.scheduler import Scheduler

FACTOR, MIN_ISR = "default.replication.factor", "min.insync.replicas"
FLUSH, _BROKER_FLUSH = "flush.messages", "log.flush.interval.messages"
_LOOK_UP_MS = 5_000


class DefaultReplication:
    """Derives the default replication factor and minimum ISR from the cluster's machines.

    It is thread-safe. The methods may wait for ZooKeeper, and raise `ZkError`.
    """

    def __init__(self, config: KafkaConfig, zk_admin: AdminZkClient, metadata_cache: MetadataCache) -> None:
        self._config = config
        self._zk_admin = zk_admin
        self._metadata_cache = metadata_cache
        self._known: dict[int, int] = {}  # lock-free: it is replaced as a whole, and a lost entry is read again

    def machine_of(self, brokers: Collection[int]) -> Mapping[int, int]:
        """Return the machine of each known broker, including these.

        Each is looked up once, since it is listed before it registers and never moves.
        """
        known = self._known
        if not known.keys() >= set(brokers):
            listed = self._zk_admin.machine_by_broker()
            known = self._known = {each: listed.get(each, each) for each in (*known, *listed, *brokers)}
        return known

    def start(self, scheduler: Scheduler) -> None:
        """Looks up brokers as they join, so that this broker's configs can be described during a ZooKeeper outage."""

        def look_up() -> None:
            if not self._known.keys() >= (live := self._metadata_cache.snapshot.brokers.keys()):
                with suppress(ZkError):
                    self.machine_of(self._with_partners(live))

        if not self._config.originals.keys() >= {FACTOR, MIN_ISR}:
            scheduler.schedule("look-up-machines", look_up, _LOOK_UP_MS, _LOOK_UP_MS)

    def absent(self, live: Collection[int]) -> list[list[int]]:
        """The brokers that share a partition with a live one, for each machine that is down.

        It is empty unless a default topic needs them. Any other absent broker may be an earlier id of a live one.
        """
        if self._config.is_set(FACTOR) or len(running := self._machines(live)) >= DEFAULT_REPLICAS:
            return []
        holders = self._with_partners(live)
        machine_of, found = self.machine_of(holders), dict[int, list[int]]()
        for broker in sorted(holders):
            if machine_of[broker] not in running:
                found.setdefault(machine_of[broker], []).append(broker)
        return list(found.values())

    def factor(self, live: Collection[int], absent: Sequence[object]) -> int:
        if self._config.is_set(FACTOR):
            return self._config.get_int(FACTOR)
        return max(1, min(DEFAULT_REPLICAS, len(self._machines(live)) + len(absent)))

    def may_widen(self, topic: str, factor: int) -> bool:
        """Whether a new topic with this default `factor` is to get more replicas if further machines start soon."""
        return factor < DEFAULT_REPLICAS and not self._config.is_set(FACTOR) and topic not in INTERNAL_TOPICS

    def of_broker(self, entry: ConfigEntry) -> ConfigEntry:
        """Return a broker's config entry with the default that a new topic gets."""
        if entry.source is not Source.DEFAULT or entry.name not in (FACTOR, MIN_ISR, _BROKER_FLUSH):
            return entry
        if entry.name == _BROKER_FLUSH:
            return _with_default(entry, 1) if self.syncs else entry
        live = self._metadata_cache.snapshot.brokers
        factor = self.factor(live, self.absent(live))
        if entry.name == FACTOR:
            return _with_default(entry, factor)
        machines = min(factor, len(self._machines(self._with_partners(live))))
        return _with_default(entry, default_min_isr(machines))

    def of_topics(self, topics: Iterable[str]) -> Callable[[str, ConfigEntry], ConfigEntry]:
        """Return what gives the config entries of these topics the defaults that are in effect.

        The assignments are read from ZooKeeper, since the metadata does not tell which replicas are being added.
        """
        known = self._metadata_cache.snapshot.topics
        wide = {
            it for it in topics if any(len(each.replicas) >= DEFAULT_REPLICAS for each in known.get(it, {}).values())
        }
        reader = self._zk_admin.reading_ahead(map(paths.topic, sorted(wide)))

        def in_effect(topic: str, entry: ConfigEntry) -> ConfigEntry:
            if entry.name not in (MIN_ISR, FLUSH) or entry.source is not Source.DEFAULT:
                return entry
            if entry.name == FLUSH:
                return _with_default(entry, 1) if self.syncs else entry
            return _with_default(entry, self.min_isr_of(reader.assignments(topic))) if topic in wide else entry

        return in_effect

    def min_isr_of(self, assignments: Iterable[ReplicaAssignment]) -> int:
        """The highest default among a topic's partitions."""
        if self._config.is_set(MIN_ISR):
            return self._config.get_int(MIN_ISR)
        wide = (each for each in assignments if len(each.replicas) >= DEFAULT_REPLICAS)
        counts = (settled_machines(each.replicas, each.adding, self.machine_of(each.replicas)) for each in wide)
        return default_min_isr(max(counts, default=0))

    @property
    def syncs(self) -> bool:
        """Whether replicas wait for their disks by default, which is described as `flush.messages=1`."""
        return self._config.get_bool("odradek.default.sync.enable") and not self._config.is_set(_BROKER_FLUSH)

    def _with_partners(self, live: Collection[int]) -> set[int]:
        """These brokers, and all that share a partition with one of them."""
        topics = self._metadata_cache.snapshot.topics.values()
        found, assigned = set(live), {each.replicas for partitions in topics for each in partitions.values()}
        return found.union(*(each for each in assigned if not found.isdisjoint(each)))

    def _machines(self, brokers: Collection[int]) -> set[int]:
        return set(map(self.machine_of(brokers).__getitem__, brokers))


def _with_default(entry: ConfigEntry, value: int) -> ConfigEntry:
    return replace(entry, value=str(value), synonyms=[replace(each, value=str(value)) for each in entry.synonyms])
