"""Topics, partition states, deletion markers, and the znodes by which others ask the controller for work."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from odradek.controller.zk.ops import Code, Create, Delete, GetChildren, GetData, Multi, Response, SetData
from odradek.controller.zk.session import RequestTooLargeError, SessionExpiredError, ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import MAX_ATTEMPTS, UNFENCED, ZnodeAccess
from odradek.controller.zk.znodes.eligible import decode_eligibility, eligibility_path, once_written, state_write
from odradek.controller.zk.znodes.log_starts import start_path
from odradek.controller.zk.znodes.origins import origin_path
from odradek.controller.zk.znodes.payloads import (
    PartitionState,
    PayloadError,
    ReplicaAssignment,
    TopicZnode,
    decode_partition_state,
    decode_partitions,
    decode_reassignment,
    decode_topic,
    encode_partition_state,
    encode_reassignment,
    encode_topic,
)
from odradek.log.topic_partition import TopicPartition
from odradek.platform.interning import interned

logger = logging.getLogger("controller.zk.znodes.topics")


class TopicZnodes(ZnodeAccess):
    """Typed access to `/brokers/topics`, `/admin` and the partition states."""

    # -- topics ------------------------------------------------------------------------------------------------------

    def topic_names(self) -> set[str]:
        """All topics. Arms the child watch if a handler is registered."""
        return set(self.children(paths.TOPICS))

    def topic_exists(self, topic: str) -> bool:
        return self.exists(paths.topic(topic))

    def topic(self, topic: str) -> TopicZnode | None:
        found = self.read(paths.topic(topic))
        return None if found is None else decode_topic(topic, found[0])

    def topics(self, names: Iterable[str]) -> dict[str, TopicZnode]:
        """Read the znodes of those topics that exist. Arms the watch of each topic with a registered data handler."""
        ordered = list(names)
        found = self.read_all([paths.topic(name) for name in ordered])
        return {
            name: decode_topic(name, item[0]) for name, item in zip(ordered, found, strict=True) if item is not None
        }

    def create_topic(self, topic: str, topic_id: bytes | None, assignment: Mapping[int, Sequence[int]]) -> None:
        """Create the topic's znode. Raises `ZkError` with `NODE_EXISTS`."""
        znode = TopicZnode(
            topic_id, {partition: ReplicaAssignment(tuple(replicas)) for partition, replicas in assignment.items()}
        )
        self.create_recursive(paths.topic(topic), encode_topic(znode))

    def update_topic(self, topic: str, change: Callable[[TopicZnode], TopicZnode], fence: int = UNFENCED) -> None:
        """Replace a topic's id and assignment by what `change` makes of them, as `update` does.

        Both the controller and CreatePartitions write this znode.
        """
        self.update(paths.topic(topic), lambda data: encode_topic(change(decode_topic(topic, data))), fence)

    def set_topic(self, topic: str, znode: TopicZnode, fence: int = UNFENCED) -> None:
        """Replace a topic's id and assignment; anything that must survive is in `znode`."""
        self._checked_write(SetData(paths.topic(topic), encode_topic(znode)), fence)

    def partition_counts(self, topics: Sequence[str]) -> dict[str, int]:
        """The number of partitions in each topic's znode, which is 0 if that is missing or unreadable."""
        counts = dict.fromkeys(topics, 0)
        for topic, found in zip(
            topics, self._requests.submit([GetData(paths.topic(it)) for it in topics]), strict=True
        ):
            with suppress(PayloadError):
                counts[topic] = len(decode_topic(topic, found.data).assignment)
        return counts

    def delete_topic_trees(self, topics: Sequence[str], fence: int) -> dict[str, ZkError]:
        """Delete each `/brokers/topics/T` from the leaves up. Returns the errors of the topics that remain."""
        listings = self._requests.submit([GetChildren(paths.topic_partitions(it), watch=False) for it in topics])
        partitions = [
            TopicPartition(topic, number)
            for topic, listing in zip(topics, listings, strict=True)
            for number in sorted(map(int, filter(str.isdecimal, listing.children)))
        ]
        # One znode that is missing or still has a child would fail its whole batch.
        optional = [path_of(partition) for partition in partitions for path_of in (eligibility_path, start_path)]
        optional += map(origin_path, topics)
        found = zip(optional, self._requests.submit(list(map(GetData, optional))), strict=True)
        doomed = [path for path, response in found if response.ok]
        doomed += (*map(paths.partition_state, partitions), *map(paths.topic_partition, partitions))
        doomed += (paths.topic_partitions(topic) for topic, each in zip(topics, listings, strict=True) if each.ok)
        doomed += map(paths.topic, topics)
        answers = dict(zip(doomed, self.fenced(list(map(Delete, doomed)), fence), strict=True))
        errors = {}
        for topic in (each for each in topics if not answers[paths.topic(each)].ok):
            try:
                self.delete_recursive(paths.topic(topic), fence)  # with whatever the batches did not know of
            except SessionExpiredError:
                raise
            except ZkError as error:
                errors[topic] = error
        return errors

    def delete_topic_configs(self, topics: Iterable[str], fence: int) -> None:
        self.fenced([Delete(paths.topic_config(topic)) for topic in topics], fence)

    # -- partitions --------------------------------------------------------------------------------------------------

    def partition_numbers(self, topic: str) -> set[int]:
        """The partitions that have been created below `/brokers/topics/T/partitions`."""
        return {int(name) for name in self.children(paths.topic_partitions(topic), watch=False)}

    def partition_states(self, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, PartitionState]:
        """States of those partitions that have a readable one; an unreadable one is logged and left out."""
        return {partition: state for partition, (state, _) in self.partition_states_written(partitions).items()}

    def partition_states_written(
        self, partitions: Sequence[TopicPartition]
    ) -> dict[TopicPartition, tuple[PartitionState, int]]:
        """Return what `partition_states` does, with the zxid of each state's last write."""
        found = self.read_all([paths.partition_state(partition) for partition in partitions])
        states: dict[TopicPartition, tuple[PartitionState, int]] = {}
        parents: list[TopicPartition] = []
        for partition, item in zip(partitions, found, strict=True):
            if item is None:
                continue
            try:
                state = decode_partition_state(item[0], item[1].version)
            except PayloadError:
                logger.exception("The state of partition %s cannot be read", partition)
                continue
            if state is not None:
                states[partition] = state, item[1].mzxid
                if item[1].child_count:
                    parents.append(partition)
        for partition, item in zip(parents, self.read_all([eligibility_path(each) for each in parents]), strict=True):
            if item is not None:
                state, zxid = states[partition]
                states[partition] = interned(replace(state, eligibility=decode_eligibility(item[0], state))), zxid
        return states

    def create_partition_states(
        self, states: Mapping[TopicPartition, PartitionState], fence: int
    ) -> dict[TopicPartition, Code]:
        """Create the partition znodes and their states; the code of each state create."""
        topics = dict.fromkeys(partition.topic for partition in states)
        self.fenced([Create(paths.topic_partitions(topic)) for topic in topics], fence)
        self.fenced([Create(paths.topic_partition(partition)) for partition in states], fence)
        requests = [
            Create(paths.partition_state(partition), encode_partition_state(state))
            for partition, state in states.items()
        ]
        return {item: answer.code for item, answer in zip(states, self.fenced(requests, fence), strict=True)}

    def set_partition_states(
        self, states: Mapping[TopicPartition, PartitionState], fence: int
    ) -> dict[TopicPartition, PartitionState | Code]:
        """Write states conditionally: `partition_epoch` is the expected version.

        Each result is the state with its new partition epoch, or the code (`BAD_VERSION` if someone else wrote).
        """
        answers = self.fenced([state_write(partition, state) for partition, state in states.items()], fence)
        return {
            partition: _written(state, answer)
            for (partition, state), answer in zip(states.items(), answers, strict=True)
        }

    # -- deletion ----------------------------------------------------------------------------------------------------

    def create_delete_topic(self, topic: str) -> None:
        """Ask for the deletion of a topic. Asking again is no error."""
        self.create_recursive(paths.delete_topic(topic), None, fail_if_exists=False)

    def create_delete_topics(self, topics: Sequence[str]) -> dict[str, ZkError]:
        """`create_delete_topic` for those of many topics that exist, in one transaction. Returns the errors.

        If that fails, its answer may have been lost, and some topics may be gone or even recreated by now. So only
        those that are still the same get their markers then.
        """
        before, errors = self._unmarked(topics)
        left = list(before)
        if len(left) > 1:
            with suppress(RequestTooLargeError):
                if self._one(Multi(tuple(Create(paths.delete_topic(each)) for each in left))).ok:
                    return errors
            now, failures = self._unmarked(left)
            errors |= {topic: error for topic, error in failures.items() if error.code is not Code.NO_NODE}
            left = [topic for topic, czxid in now.items() if czxid == before[topic]]
        for topic, response in zip(
            left, self._requests.submit([Create(paths.delete_topic(it)) for it in left]), strict=True
        ):
            if response.code is Code.NO_NODE:
                self.create_delete_topic(topic)  # with its parent
            elif response.code not in (Code.OK, Code.NODE_EXISTS):
                errors[topic] = ZkError(response.code, paths.delete_topic(topic))
        return errors

    def _unmarked(self, topics: Sequence[str]) -> tuple[dict[str, int], dict[str, ZkError]]:
        """The zxid that created each topic that is not marked for deletion, and the errors, such as `NO_NODE`."""
        reads = [GetData(path_of(each)) for path_of in (paths.delete_topic, paths.topic) for each in topics]
        responses, found, errors = self._requests.submit(reads), {}, {}
        for topic, marker, znode in zip(topics, responses, responses[len(topics) :], strict=False):
            if not znode.ok or znode.stat is None:
                errors[topic] = ZkError(znode.code, paths.topic(topic))
            elif not marker.ok:
                found[topic] = znode.stat.czxid
        return found, errors

    def topics_to_delete(self) -> set[str]:
        """Topics queued for deletion. Arms the child watch if a handler is registered."""
        return set(self.children(paths.DELETE_TOPICS))

    def topic_marked_for_deletion(self, topic: str) -> bool:
        return self.exists(paths.delete_topic(topic))

    def delete_topic_markers(self, topics: Iterable[str], fence: int) -> None:
        self.fenced([Delete(paths.delete_topic(topic)) for topic in topics], fence)

    # -- reassignment and preferred election -------------------------------------------------------------------------

    def reassign_partitions(self) -> dict[TopicPartition, tuple[int, ...]]:
        """`/admin/reassign_partitions`; empty if there is none. Raises `PayloadError` if it is invalid."""
        found = self.read(paths.REASSIGN_PARTITIONS)
        return {} if found is None else decode_reassignment(found[0])

    def remove_reassignments(self, unwanted: Callable[[TopicPartition, tuple[int, ...]], bool], fence: int) -> bool:
        """Take entries out of `/admin/reassign_partitions`, keeping those written meanwhile.

        Returns whether the znode went with its last entry. Raises `PayloadError`.
        """
        path = paths.REASSIGN_PARTITIONS
        for _ in range(MAX_ATTEMPTS):
            if (found := self.read(path)) is None:
                return False
            entries, version = decode_reassignment(found[0]), found[1].version
            left = {item: replicas for item, replicas in entries.items() if not unwanted(item, replicas)}
            if left and left == entries:
                return False
            write = SetData(path, encode_reassignment(left), version) if left else Delete(path, version)
            code = self._checked_write(write, fence, Code.NO_NODE, Code.BAD_VERSION).code
            if code is not Code.BAD_VERSION:
                return code is Code.NO_NODE or not left
        raise ZkError(Code.BAD_VERSION, path)

    def preferred_election(self) -> list[TopicPartition]:
        """Partitions in `/admin/preferred_replica_election`; empty if there is none."""
        found = self.read(paths.PREFERRED_ELECTION)
        return [] if found is None else decode_partitions(found[0])

    def delete_preferred_election(self, fence: int) -> None:
        self.fenced([Delete(paths.PREFERRED_ELECTION)], fence)


def _written(state: PartitionState, answer: Response) -> PartitionState | Code:
    if answer.code is Code.NODE_EXISTS or (answer.code is Code.NO_NODE and state.eligibility.is_stored):
        return Code.BAD_VERSION  # the znode of the eligible replicas is not as it was read
    return once_written(state) if answer.ok else answer.code
