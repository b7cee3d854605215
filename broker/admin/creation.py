"""Checks and places new topics one after another, and writes them together."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Final

from odradek.broker.admin.default_replication import FLUSH, MIN_ISR, DefaultReplication
from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.config.tiering import refuse_internal
from odradek.controller.zk.read_ahead import PORTION
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfigs, CreatableTopicResult
from odradek.network.protocol.uuids import ZERO_UUID

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.controller.topics.admin import AdminZkClient, Assignment, NewTopic

logger = logging.getLogger("broker.admin.creation")

DEFAULT: Final = -1
_PARTITIONS: Final = 10_000
"""A portion ends once it has so many, which bounds the memory of its assignments."""


def portions_of(topics: Sequence[CreatableTopic]) -> Iterator[list[CreatableTopic]]:
    """Divide a request's topics, in their order. Names that may collide never share a portion.

    So the later of two such names is checked against what has become of the earlier one.
    """
    portion: dict[str, CreatableTopic] = {}
    partitions = 0
    for topic in topics:
        unified = topic.name.lower().replace(".", "_")
        if unified in portion or len(portion) == PORTION or partitions >= _PARTITIONS:
            yield list(portion.values())
            portion, partitions = {}, 0
        portion[unified] = topic
        partitions += max(topic.num_partitions, len(topic.assignments))
    if portion:
        yield list(portion.values())


class Creation:
    """Creates one portion of topics. It waits for ZooKeeper. `charge` gets the partitions of each valid topic."""

    def __init__(
        self,
        config: KafkaConfig,
        zk_admin: AdminZkClient,
        metadata_cache: MetadataCache,
        defaults: DefaultReplication,
        charge: Callable[[int], None],
    ) -> None:
        self._config = config
        self._zk_admin = zk_admin
        self._metadata_cache = metadata_cache
        self._defaults = defaults
        self._charge = charge
        self._brokers = {broker.id: broker.rack for broker in metadata_cache.snapshot.brokers.values()}

    def run(
        self, topics: Sequence[CreatableTopic], *, validate_only: bool = False
    ) -> dict[str, CreatableTopicResult | Exception]:
        """Return the result or the error of each topic."""
        reader = self._zk_admin.for_names(it.name for it in topics if not self._metadata_cache.contains_topic(it.name))
        outcomes: dict[str, CreatableTopicResult | Exception] = {}
        accepted: list[NewTopic] = []
        for topic in topics:
            try:
                new = self._check(topic, reader)
                outcomes[topic.name] = self._result(new, is_written=not validate_only)
                if not validate_only:
                    self._charge(len(new.znode.assignment))
                    accepted.append(new)
            except Exception as error:
                outcomes[topic.name] = error
        errors = self._zk_admin.create_topics(accepted)
        for new in (each for each in accepted if each.name not in errors):
            replicas = {number: list(each.replicas) for number, each in new.znode.assignment.items()}
            logger.info("created topic %s with %d partitions: %s", new.name, len(replicas), replicas)
        return outcomes | errors

    def _check(self, topic: CreatableTopic, reader: AdminZkClient) -> NewTopic:
        """Check everything, and place the replicas. Raises `ApiError`."""
        name, configs = topic.name, {entry.name: entry.value for entry in topic.configs}
        if self._metadata_cache.contains_topic(name):
            raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{name}' already exists.")
        overrides = {key: value for key, value in configs.items() if value is not None}
        if nulls := [key for key in configs if key not in overrides]:
            raise ApiError(ErrorCode.INVALID_CONFIG, f"Null value not supported for topic configs: {','.join(nulls)}")
        refuse_internal(name, overrides)
        if topic.assignments and (topic.num_partitions != DEFAULT or topic.replication_factor != DEFAULT):
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                "Both numPartitions or replicationFactor and replicasAssignments were set. Both cannot be used at "
                "the same time.",
            )
        given: Assignment = {entry.partition_index: entry.broker_ids for entry in topic.assignments}
        assignment = given or self._place(topic, reader)
        reader.validate_new_topic(name, assignment, overrides)
        is_default = not given and topic.replication_factor == DEFAULT
        may_widen = is_default and self._defaults.may_widen(name, len(assignment[0]))
        return reader.new_topic(name, assignment, overrides, may_widen=may_widen)

    @cached_property
    def _absent(self) -> list[list[int]]:
        return self._defaults.absent(self._brokers)

    def _place(self, topic: CreatableTopic, reader: AdminZkClient) -> Mapping[int, Sequence[int]]:
        partitions, factor, absent = topic.num_partitions, topic.replication_factor, []
        if partitions == DEFAULT:
            partitions = self._config.get_int("num.partitions")
        if factor == DEFAULT:
            factor, absent = self._defaults.factor(self._brokers, self._absent), self._absent
        try:
            return reader.place(self._brokers, partitions, factor, absent=absent)
        except ApiError:
            # Where brokers are missing in what this one has been told, the topic may be too.
            if reader.topic_exists(topic.name):
                raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{topic.name}' already exists.") from None
            raise

    def _result(self, topic: NewTopic, *, is_written: bool) -> CreatableTopicResult:
        """The `configs` of the result are the defaults that depend on the topic's replicas."""
        assignment = topic.znode.assignment
        defaults = {MIN_ISR: self._defaults.min_isr_of(assignment.values())}
        defaults |= {FLUSH: 1} if self._defaults.syncs else {}
        return CreatableTopicResult(
            name=topic.name,
            error_message=None,
            topic_id=(is_written and topic.znode.topic_id) or ZERO_UUID,
            num_partitions=len(assignment),
            replication_factor=len(assignment[0].replicas),
            configs=[CreatableTopicConfigs(name=name, value=str(value)) for name, value in defaults.items()],
        )
