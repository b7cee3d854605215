"""Deleting topics: what is queued, what has to wait, and what happens when brokers answer.

A topic waits (is ineligible) while one of its replicas is offline, or the deletion of a replica failed. It is tried
again when the broker comes back, or when a reassignment has taken the replica off that broker. A replica that has
never had a log is not waited for.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial

from odradek.controller.events.core import ControllerCore
from odradek.controller.feature_levels import TIERED_STORAGE
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.topics.untold import untold_among
from odradek.controller.topics.young import end_youth
from odradek.controller.zk.ops import Create, Multi
from odradek.controller.zk.znodes.paths import DELETED_TOPIC_IDS

logger = logging.getLogger("controller.topics.deletion")


class TopicDeletion:
    """Drives deletions on the event thread; the state itself is in the context.

    While deletion is disabled, `init` and `enqueue` queue no topic, so the other methods find nothing to do.
    """

    def __init__(self, core: ControllerCore, stop_watching_topic: Callable[[str], None]) -> None:
        self._core = core
        self._stop_watching_topic = stop_watching_topic

    @property
    def enabled(self) -> bool:
        return self._core.config.delete_topic_enable

    def init(self, topics: Collection[str], ineligible: Collection[str]) -> None:
        """At failover: take over what is queued, or throw it away if deletion is disabled."""
        if self.enabled:
            self._core.context.queue_for_deletion(topics)
            self._core.context.topics_ineligible |= set(topics) & set(ineligible)
        elif topics:
            logger.info("Removing the deletion requests of %s: delete.topic.enable is false", sorted(topics))
            self._core.zk.delete_topic_markers(sorted(topics), self._core.fence)

    def resume(self) -> None:
        """Advance whatever can be advanced."""
        context = self._core.context
        retry: set[str] = set()
        start: set[str] = set()
        done: list[str] = []
        for topic in sorted(context.topics_to_delete):
            states = {context.replica_state(item) for item in context.replicas_of_topic(topic)}
            if states <= {ReplicaStatus.DELETION_SUCCESSFUL}:
                done.append(topic)
                continue
            if ReplicaStatus.DELETION_STARTED in states:
                continue
            if ReplicaStatus.DELETION_INELIGIBLE in states:
                retry.add(topic)
            if topic not in context.topics_ineligible:
                start.add(topic)
        if done:
            self._complete(done)
        for topic in sorted(retry):
            failed = context.replicas_in_state(topic, ReplicaStatus.DELETION_INELIGIBLE)
            self._core.replicas.change(failed, ReplicaStatus.OFFLINE)
        if start:
            self._start(start)

    def enqueue(self, topics: Iterable[str]) -> None:
        if self.enabled:
            self._core.context.queue_for_deletion(topics)
            self.resume()

    def resume_for(self, topics: Iterable[str]) -> None:
        """Resume the deletion of these topics, because what made them wait is over."""
        context = self._core.context
        waiting = set(topics) & context.topics_to_delete
        if waiting:
            context.topics_ineligible -= waiting
            self.resume()

    def mark_ineligible(self, topics: Iterable[str], reason: str) -> None:
        context = self._core.context
        waiting = set(topics) & context.topics_to_delete
        if waiting:
            context.topics_ineligible |= waiting
            logger.info("Deletion of %s is postponed: %s", sorted(waiting), reason)

    def fail_replicas(self, replicas: Iterable[PartitionReplica]) -> None:
        """Postpone the deletion of replicas that could not be deleted, or that went offline meanwhile."""
        context = self._core.context
        failed = [item for item in replicas if context.is_queued_for_deletion(item.partition.topic)]
        if failed:
            topics = {item.partition.topic for item in failed}
            logger.debug("Deletion failed for replicas %s", failed)
            self._postpone(failed)
            self.mark_ineligible(topics, "replica deletion failed")
            self.resume()

    def complete_replicas(self, replicas: Iterable[PartitionReplica]) -> None:
        """Record that brokers have confirmed the deletion of these replicas, and resume."""
        context = self._core.context
        deleted = [item for item in replicas if context.is_queued_for_deletion(item.partition.topic)]
        self._core.replicas.change(deleted, ReplicaStatus.DELETION_SUCCESSFUL)
        self.resume()

    def _start(self, topics: Collection[str]) -> None:
        core, context = self._core, self._core.context
        first_time = sorted(set(topics) - context.topics_deletion_started)
        partitions = [partition for topic in first_time for partition in context.partitions_of(topic)]
        core.partitions.change(partitions, PartitionStatus.OFFLINE)
        core.partitions.change(partitions, PartitionStatus.NON_EXISTENT)
        context.topics_deletion_started.update(first_time)
        # With leader -2: brokers forget the topic before its logs go.
        core.send_update_metadata(partition for topic in sorted(topics) for partition in context.partitions_of(topic))
        self._stop_replicas(topics)

    def _stop_replicas(self, topics: Collection[str]) -> None:
        context, machine = self._core.context, self._core.replicas
        replicas = (each for topic in sorted(topics) for each in context.replicas_of_topic(topic))
        left = [each for each in replicas if context.replica_state(each) is not ReplicaStatus.DELETION_SUCCESSFUL]
        untold = untold_among(context, self._core.zk, left)
        dead: list[PartitionReplica] = []
        stop: list[PartitionReplica] = []
        for replica in left:
            is_deletable = replica in untold or context.is_replica_online(replica.replica, replica.partition)
            (stop if is_deletable else dead).append(replica)
        self._postpone(dead)
        machine.change(stop, ReplicaStatus.OFFLINE)
        machine.change(stop, ReplicaStatus.DELETION_STARTED)
        self.mark_ineligible({each.partition.topic for each in dead}, "offline replicas")
        if untold:
            self.complete_replicas(sorted(untold))

    def _postpone(self, replicas: list[PartitionReplica]) -> None:
        """Mark replicas as ineligible for deletion, after taking them offline.

        Those of a stopping broker are still online if its stop has yet to come to them.
        """
        context, machine = self._core.context, self._core.replicas
        machine.change(
            [each for each in replicas if context.replica_state(each) is ReplicaStatus.ONLINE], ReplicaStatus.OFFLINE
        )
        machine.change(replicas, ReplicaStatus.DELETION_INELIGIBLE)

    def _complete(self, topics: Sequence[str]) -> None:
        """All replicas are gone: remove the topics from ZooKeeper, the requests for them last.

        Wherever this stops, the next controller ends it, for it finds a topic and its request as long as anything is
        there. Kafka deletes the configuration after the topic, and it stays for good if it stops in between.
        """
        core, context = self._core, self._core.context
        for topic in topics:
            self._stop_watching_topic(topic)
        end_youth(core, topics)
        deleted = [each for it in topics for each in context.replicas_in_state(it, ReplicaStatus.DELETION_SUCCESSFUL)]
        core.replicas.change(deleted, ReplicaStatus.NON_EXISTENT)
        if TIERED_STORAGE in context.finalized_features:
            self._record_ids([context.topic_ids[topic] for topic in topics if topic in context.topic_ids])
        core.zk.delete_topic_configs(topics, core.fence)
        errors = core.zk.delete_topic_trees(topics, core.fence)
        for topic, error in errors.items():
            logger.error("Could not remove topic %s from ZooKeeper: %s", topic, error)
        gone = [topic for topic in topics if topic not in errors]
        core.zk.delete_topic_markers(gone, core.fence)
        for topic in gone:
            context.remove_topic(topic)
            logger.info("Deletion of topic %s successfully completed", topic)

    def _record_ids(self, topic_ids: Iterable[bytes]) -> None:
        """Record that these topics are deleted. Only that lets a broker remove their objects from the remote store."""
        zk, records = self._core.zk, [f"{DELETED_TOPIC_IDS}/{each.hex()}" for each in topic_ids]
        writes = {path: Multi((Create(path),)) for path in records}
        for error in zk.write_together(writes, partial(zk.create_recursive, fail_if_exists=False)).values():
            raise error
