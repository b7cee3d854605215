"""Changing topics and configs through ZooKeeper: what the API handlers do. The controller reacts to the watches."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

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


def _accept(_config: Mapping[str, str]) -> None:
    return None


class AdminZkClient:
    """Topics and configs by znode. Errors that a client can cause are `ApiError`s with Kafka's codes."""

    def __init__(
        self,
        client: ZkClient,
        *,
        chance: Chance,
        use_topic_ids: bool = True,
        validate_topic_config: Callable[[Mapping[str, str]], None] = _accept,
        may_share_machines: bool = False,
    ) -> None:
        """Wrap a ZooKeeper client.

        `use_topic_ids` applies from `inter.broker.protocol.version` 2.8-IV0. The validator raises `ApiError`.
        """
        self._client = client
        self._chance = chance
        self._may_share_machines = may_share_machines
        self._use_topic_ids = use_topic_ids
        self._validate_topic_config = validate_topic_config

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
    ) -> bytes | None:
        """Create a topic with this assignment (partition to brokers, preferred leader first); returns its id.

        The topic and its configs are written in one transaction, so a refused request leaves nothing. With
        `may_widen`, the controller adds replicas if further machines start soon.
        """
        overrides = dict(config or {})
        self.validate_new_topic(topic, assignment, overrides)
        topic_id = new_uuid(self._chance) if self._use_topic_ids else None
        znode = TopicZnode(topic_id, {number: ReplicaAssignment(tuple(ids)) for number, ids in assignment.items()})
        data = encode_topic(znode)
        notes = [Create(f"{YOUNG}/{topic_id.hex()}")] if may_widen and topic_id is not None else []
        try:
            self._client.create_with_config(
                [Create(paths.topic(topic), data), *notes], f"{paths.TOPIC_CONFIG}/{topic}", overrides
            )
        except RequestTooLargeError as error:
            if len(encode_config(overrides)) > len(data):
                raise
            raise _too_many_partitions(len(assignment), error) from error
        except ZkError as error:
            if error.code is not Code.NODE_EXISTS:
                raise
            if not self._is_stored(topic, znode, overrides):
                raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{topic}' already exists.") from error
        return topic_id

    def _is_stored(self, topic: str, znode: TopicZnode, overrides: Mapping[str, str]) -> bool:
        """Whether the existing topic is this one, whose answer was lost. Without an id, its content tells."""
        stored = self._client.topic(topic)
        if znode.topic_id is not None:
            return stored is not None and stored.topic_id == znode.topic_id
        return stored == znode and self._client.topic_config(topic) == overrides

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
        if not self._client.topic_exists(topic):
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Topic '{topic}' to delete does not exist.")
        self._client.create_delete_topic(topic)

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

    def edit_configs(self) -> ConfigEdit:
        """Begin a change of configs that depends on the stored overrides."""
        return ConfigEdit(self._client, self.change_configs)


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
