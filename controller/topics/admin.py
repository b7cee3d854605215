"""Changing topics and configs through ZooKeeper: what the API handlers do. The controller reacts to the watches."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import copy
from typing import NamedTuple, Self

from odradek.controller.topic_names import can_collide, check_collision, check_topic_name
from odradek.controller.topics.placement import add_absent, assign_replicas, avoid_full_brokers
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code, Create
from odradek.controller.zk.session import RequestTooLargeError, ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.configs import ANY_VERSION, ConfigEdit
from odradek.controller.zk.znodes.controller_notes import YOUNG
from odradek.controller.zk.znodes.full_brokers import read_full_brokers
from odradek.controller.zk.znodes.machines import machine_by_broker, read_machines
from odradek.controller.zk.znodes.payloads import ReplicaAssignment, TopicZnode, encode_config, encode_topic
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.uuids import new_uuid
from odradek.platform.chance import Chance

Assignment = Mapping[int, Sequence[int]]


class NewTopic(NamedTuple):
    """A topic that has been checked, and is ready to be written."""

    name: str
    znode: TopicZnode
    overrides: Mapping[str, str]
    may_widen: bool


def _accept(_config: Mapping[str, str]) -> None:
    return None


class AdminZkClient:
    """Topics and configs by znode. Errors that a client can cause are `ApiError`s with Kafka's codes."""

    def __init__(
        self,
        client: ZkClient,
        *,
        chance: Chance,
        validate_topic_config: Callable[[Mapping[str, str]], None] = _accept,
        may_share_machines: bool = False,
    ) -> None:
        """Wrap a ZooKeeper client. The validator raises `ApiError`."""
        self._client = client
        self._chance = chance
        self._may_share_machines = may_share_machines
        self._validate_topic_config = validate_topic_config

    def reading_ahead(self, znodes: Iterable[str]) -> Self:
        """An admin for one portion of work, which reads these znodes together and nothing twice."""
        admin = copy(self)
        admin._client = self._client.reading_ahead(znodes)  # noqa: SLF001
        return admin

    def for_names(self, topics: Iterable[str]) -> Self:
        """`reading_ahead` for what tells whether these topics exist. Markers come first, as in `is_deleted`."""
        return self.reading_ahead(path_of(each) for each in topics for path_of in (paths.delete_topic, paths.topic))

    # -- topics ------------------------------------------------------------------------------------------------------

    def topic_exists(self, topic: str) -> bool:
        """Whether ZooKeeper has it, which may be before brokers hear of it."""
        return topic in self._client.topic_names()

    def is_deleted(self, topic: str) -> bool:
        """Whether the topic is marked for deletion or gone. The marker is read first, because it is deleted last."""
        return self._client.topic_marked_for_deletion(topic) or not self._client.topic_exists(topic)

    def assignments(self, topic: str) -> list[ReplicaAssignment]:
        """Return the assignments of a topic's partitions, or none if the topic is gone."""
        znode = self._client.topic(topic)
        return [] if znode is None else list(znode.assignment.values())

    def machine_by_broker(self) -> dict[int, int]:
        """Return the machine of each broker that a supervisor runs."""
        return machine_by_broker(read_machines(self._client))

    def place(
        self,
        brokers: Mapping[int, str | None],
        partitions: int,
        replication_factor: int,
        *,
        fixed_start_index: int | None = None,
        first_partition: int = 0,
        absent: Sequence[Sequence[int]] = (),
    ) -> dict[int, list[int]]:
        """Assign replicas as `assign_replicas` does, given the machines and the full brokers that ZooKeeper lists.

        `brokers` are the live brokers with their racks. `absent` has the brokers of each machine that is down, and gets
        the last replicas if the live machines are too few.
        """
        machines = self.machine_by_broker()
        lacking = replication_factor - len({machines.get(each, each) for each in brokers})
        if not 0 < lacking <= len(absent):
            lacking = 0
        assignment = assign_replicas(
            brokers,
            partitions,
            replication_factor - lacking,
            chance=self._chance,
            fixed_start_index=fixed_start_index,
            first_partition=first_partition,
            machines=machines,
            may_share=self._may_share_machines,
        )
        if full := read_full_brokers(self._client):
            avoid_full_brokers(assignment, brokers, machines, full, self._chance)
        if lacking:
            add_absent(assignment, absent, lacking, self._chance)
        return assignment

    def validate_new_topic(self, topic: str, assignment: Assignment, config: Mapping[str, str]) -> None:
        """Everything that `create_topic` checks, without writing. Broker ids are not checked for being alive."""
        check_topic_name(topic)
        if self._client.topic_marked_for_deletion(topic):
            raise ApiError(
                ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{topic}' is marked for deletion, it will be gone later."
            )
        if self._client.topic_exists(topic):
            raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{topic}' already exists.")
        if can_collide(topic):  # listing thousands of topics is slow
            check_collision(topic, self._client.topic_names())
        _check_assignment(assignment)
        self._validate_topic_config(config)

    def create_topic(
        self, topic: str, assignment: Assignment, config: Mapping[str, str] | None = None, *, may_widen: bool = False
    ) -> bytes:
        """Create a topic with this assignment (partition to brokers, preferred leader first); returns its id.

        The topic and its configs are written in one transaction, so a refused request leaves nothing. With
        `may_widen`, the controller adds replicas if further machines start soon.
        """
        self.validate_new_topic(topic, assignment, config or {})
        new = self.new_topic(topic, assignment, config or {}, may_widen=may_widen)
        for error in self.create_topics([new]).values():
            raise error
        assert new.znode.topic_id is not None
        return new.znode.topic_id

    def new_topic(self, topic: str, assignment: Assignment, config: Mapping[str, str], *, may_widen: bool) -> NewTopic:
        """Give an id to a topic that has passed `validate_new_topic`."""
        topic_id = new_uuid(self._chance)
        znode = TopicZnode(topic_id, {number: ReplicaAssignment(tuple(ids)) for number, ids in assignment.items()})
        return NewTopic(topic, znode, dict(config), may_widen)

    def create_topics(self, topics: Sequence[NewTopic]) -> dict[str, Exception]:
        """Write topics whose names do not collide with each other. Returns the errors of those that failed."""
        failures = self._client.create_with_configs({each.name: (_znodes(each), each.overrides) for each in topics})
        errors: dict[str, Exception] = {}
        for topic in (each for each in topics if each.name in failures):
            try:
                self._explain(topic, failures[topic.name])
            except Exception as error:
                errors[topic.name] = error
        return errors

    def _explain(self, topic: NewTopic, error: Exception) -> None:
        """Raise what a failed write means to the client, unless only its answer was lost."""
        name, znode, overrides, _ = topic
        if isinstance(error, RequestTooLargeError) and len(encode_config(overrides)) <= len(encode_topic(znode)):
            raise _too_many_partitions(len(znode.assignment), error) from error
        if not isinstance(error, ZkError) or error.code is not Code.NODE_EXISTS:
            raise error
        if (stored := self._client.topic(name)) is None or stored.topic_id != znode.topic_id:
            raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{name}' already exists.") from error

    def add_partitions(
        self,
        topic: str,
        count: int,
        brokers: Mapping[int, str | None],
        new_assignment: Sequence[Sequence[int]] | None = None,
        *,
        validate_only: bool = False,
        absent: Sequence[Sequence[int]] = (),
    ) -> dict[int, list[int]]:
        """Grow a topic to `count` partitions; returns the replicas of the new ones.

        `brokers` are the live brokers with their racks. Without `new_assignment` the new partitions are spread on
        from where partition 0 started. See `place` for `absent`.
        """
        added: dict[int, list[int]] = {}

        def grow(znode: TopicZnode) -> TopicZnode:
            # If only the answer was lost, the controller may have written the znode again since.
            if added and all(znode.assignment.get(n) == ReplicaAssignment(tuple(ids)) for n, ids in added.items()):
                return znode
            added.clear()
            added.update(self._added(topic, znode, count, brokers, new_assignment, absent))
            new = {number: ReplicaAssignment(tuple(ids)) for number, ids in added.items()}
            return TopicZnode(znode.topic_id, {**znode.assignment, **new})

        try:
            if not validate_only:
                self._client.update_topic(topic, grow)
            elif (stored := self._client.topic(topic)) is not None:
                grow(stored)
            else:
                raise _unknown(topic)
        except RequestTooLargeError as error:
            raise _too_many_partitions(count, error) from error
        except ZkError as error:
            if error.code is Code.NO_NODE:
                raise _unknown(topic) from error
            raise
        return added

    def _added(
        self,
        topic: str,
        znode: TopicZnode,
        count: int,
        brokers: Mapping[int, str | None],
        new_assignment: Sequence[Sequence[int]] | None,
        absent: Sequence[Sequence[int]],
    ) -> dict[int, list[int]]:
        if any(entry.being_reassigned for entry in znode.assignment.values()):
            raise ApiError(
                ErrorCode.REASSIGNMENT_IN_PROGRESS,
                f"A partition reassignment is in progress for the topic '{topic}'.",
            )
        current = len(znode.assignment)
        if count == current:
            raise ApiError(ErrorCode.INVALID_PARTITIONS, f"Topic already has {current} partitions.")
        if count < current:
            raise ApiError(
                ErrorCode.INVALID_PARTITIONS,
                f"Topic currently has {current} partitions, which is higher than the requested {count}.",
            )
        first = znode.assignment.get(0)
        if first is None:
            raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, f"Partition 0 of topic '{topic}' is missing in ZooKeeper.")
        added = count - current
        if new_assignment is None:
            start = next((index for index, broker in enumerate(sorted(brokers)) if broker >= first.replicas[0]), 0)
            factor = len(first.replicas)
            return self.place(brokers, added, factor, fixed_start_index=start, first_partition=current, absent=absent)
        return _check_added(new_assignment, added, current, len(first.replicas), brokers)

    def delete_topic(self, topic: str) -> None:
        """Ask the controller to delete a topic; asking again is no error."""
        for error in self.delete_topics([topic]).values():
            raise error

    def delete_topics(self, topics: Sequence[str]) -> dict[str, Exception]:
        """`delete_topic` for one portion of topics. Returns the errors."""
        try:
            errors = self._client.create_delete_topics(topics)
        except Exception as error:
            return dict.fromkeys(topics, error)
        return {
            topic: ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Topic '{topic}' to delete does not exist.")
            if error.code is Code.NO_NODE
            else error
            for topic, error in errors.items()
        }

    # -- configs -----------------------------------------------------------------------------------------------------

    def change_configs(self, entity_path: str, config: Mapping[str, str], version: int = ANY_VERSION) -> None:
        """Replace all overrides of an entity such as `topics/t`, `brokers/<default>`, `users/alice/clients/app`.

        All brokers are notified. An empty config of what is nothing but its config removes the znode. Raises
        `ConfigConflictError` if the znode no longer has `version`.
        """
        entity_type, _, name = entity_path.partition("/")
        if entity_type == paths.TOPIC_CONFIG:
            if not self._client.topic_exists(name):
                raise _unknown(name)
            self._validate_topic_config(config)
        try:
            self._client.change_config(entity_path, config, version)
        except ZkError as error:
            if error.code is Code.NO_NODE and entity_type == paths.TOPIC_CONFIG:
                raise _unknown(name) from error
            raise

    def change_topic_configs(self, changes: Mapping[str, tuple[Mapping[str, str], int]]) -> dict[str, Exception]:
        """Write the overrides of many topics, which the caller has validated, each with its `version`.

        Returns the errors that `change_configs` would raise.
        """
        return {
            topic: _unknown(topic) if isinstance(error, ZkError) and error.code is Code.NO_NODE else error
            for topic, error in self._client.change_topic_configs(changes).items()
        }

    def edit_configs(self) -> ConfigEdit:
        """Begin a change of configs that depends on the stored overrides."""
        return ConfigEdit(self._client, self.change_configs)


def _znodes(topic: NewTopic) -> list[Create]:
    topic_id = topic.znode.topic_id
    notes = [Create(f"{YOUNG}/{topic_id.hex()}")] if topic.may_widen and topic_id is not None else []
    return [Create(paths.topic(topic.name), encode_topic(topic.znode)), *notes]


def _unknown(topic: str) -> ApiError:
    return ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{topic}' does not exist.")


def _too_many_partitions(count: int, cause: RequestTooLargeError) -> ApiError:
    return ApiError(
        ErrorCode.INVALID_PARTITIONS,
        f"The assignment of {count} partitions is too large. {cause}. Use fewer partitions, or raise the limit.",
    )


def _check_assignment(assignment: Assignment) -> None:
    def refuse(message: str) -> ApiError:
        return ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, message)

    if not assignment:
        raise refuse("An assignment needs at least one partition.")
    sizes = {len(replicas) for replicas in assignment.values()}
    if len(sizes) != 1 or sizes == {0}:
        raise refuse("All partitions should have the same number of replicas, and at least one.")
    for partition, replicas in assignment.items():
        if len(set(replicas)) != len(replicas):
            raise refuse(f"Duplicate replica assignment found for partition {partition}: {list(replicas)}")
        if any(broker < 0 for broker in replicas):
            raise refuse(f"Negative broker id in the assignment of partition {partition}: {list(replicas)}")
    if set(assignment) != set(range(len(assignment))):
        raise refuse("partitions should be a consecutive 0-based integer sequence")


def _check_added(
    new_assignment: Sequence[Sequence[int]], added: int, current: int, factor: int, brokers: Mapping[int, str | None]
) -> dict[int, list[int]]:
    def refuse(message: str) -> ApiError:
        return ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, message)

    if len(new_assignment) != added:
        raise refuse(f"Increasing the number of partitions by {added} but {len(new_assignment)} assignments provided.")
    result: dict[int, list[int]] = {}
    for number, replicas in enumerate(new_assignment, start=current):
        unknown = sorted(set(replicas) - set(brokers))
        if unknown:
            raise refuse(f"Unknown broker(s) in replica assignment: {', '.join(map(str, unknown))}.")
        if len(set(replicas)) != len(replicas):
            named = ", ".join(map(str, replicas))
            raise refuse(f"Duplicate brokers not allowed in replica assignment: {named} for partition id {number}.")
        if len(replicas) != factor:
            raise refuse(f"Inconsistent replication factor for partition {number}: expected {factor}, {list(replicas)}")
        result[number] = list(replicas)
    return result
