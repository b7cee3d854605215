"""Topics and partitions that appear in or vanish from ZooKeeper, and requests to delete topics."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.term import ChangeWatches
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.topics.backlog import Backlog, Portioning
from odradek.controller.topics.deletion import TopicDeletion
from odradek.controller.topics.untold import note_absences
from odradek.controller.topics.young import claim_young
from odradek.controller.zk.session import SessionExpiredError, ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import TopicZnode
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.uuids import new_uuid

logger = logging.getLogger("controller.topics.changes")


class TopicChanges:
    """Handles the events that concern topics. It runs on the event thread; its watch handlers only enqueue."""

    def __init__(self, core: ControllerCore, on_topics: Callable[[], None], on_deletions: Callable[[], None]) -> None:
        """The callbacks enqueue the events that call `topics_changed` and `deletion_requested`."""
        self._core = core
        self._creations, self._deletions = Backlog(on_topics), Backlog(on_deletions)
        self._portioning = Portioning(core, [self._creations, self._deletions])
        self._watches = ChangeWatches(core, ControllerState.TOPIC_CHANGE)

    # -- watches of the topics' znodes ---------------------------------------------------------------------------------

    def watch(self, topics: Iterable[str]) -> None:
        for topic in topics:
            self._watches.add(
                paths.topic(topic), f"PartitionModifications({topic})", partial(self.partitions_changed, topic)
            )

    def unwatch(self, topic: str) -> None:
        self._watches.remove(paths.topic(topic))

    def stop_watching(self) -> None:
        self._watches.clear()
        self._portioning.reset()

    # -- at failover ---------------------------------------------------------------------------------------------------

    def load(self) -> dict[TopicPartition, int]:
        """Read all topics into the context, arming their watches; the zxid of the last write of each state."""
        context = self._core.context
        context.topics = self._core.zk.topic_names()
        self.watch(sorted(context.topics))
        partitions = self._take_in(self._core.zk.topics(sorted(context.topics)))
        context.reassigning.update(each for each in partitions if context.assignment(each).being_reassigned)
        written = {}
        for partition, (state, zxid) in self._core.zk.partition_states_written(partitions).items():
            context.set_leadership(partition, state)
            written[partition] = zxid
        return written

    # -- events --------------------------------------------------------------------------------------------------------

    def topics_changed(self) -> None:
        """Create the partitions of new topics below `/brokers/topics`, and forget the topics that are gone."""
        context = self._core.context
        current = self._core.zk.topic_names()
        if gone := sorted(context.topics - current):
            logger.info("Deleted topics: %s", gone)
        for topic in gone:
            self.unwatch(topic)
            context.remove_topic(topic)
        with self._portioning.portion(self._creations, current - context.topics, self._core.zk.partition_counts) as new:
            self._add(new)

    def catch_up(self, topics: Collection[str] | None = None) -> None:
        """Create these topics, or all, if they are held back. A request in another znode may concern them."""
        waiting = self._creations.waiting
        wanted = sorted(waiting if topics is None else waiting.keys() & topics)
        for topic in wanted:
            del waiting[topic]
        self._add(wanted)

    def partitions_changed(self, topic: str) -> None:
        """The znode of a topic changed: partitions that are not known yet are new, other differences are ignored."""
        core, context = self._core, self._core.context
        if topic not in context.topics:
            return
        znode = core.zk.topic(topic)
        if znode is None:
            return
        added = sorted(
            TopicPartition(topic, number)
            for number in znode.assignment
            if not context.has_partition(TopicPartition(topic, number))
        )
        if not added:
            return
        if context.is_queued_for_deletion(topic):
            logger.warning("Reverting the addition of partitions %s: topic %s is being deleted", added, topic)
            self._restore_assignment(topic)
            return
        for partition in added:
            context.set_assignment(partition, znode.assignment[partition.partition])
        logger.info("New partitions to be created: %s", [str(item) for item in added])
        self._create_partitions(added)

    def deletion_requested(self, deletion: TopicDeletion) -> None:
        """Start deleting the topics in `/admin/delete_topics`, and remove the requests that cannot be met."""
        core, context = self._core, self._core.context
        asked = core.zk.topics_to_delete()
        self.catch_up(asked)
        unknown = sorted(asked - context.topics)
        if unknown:
            logger.warning("Ignoring the request to delete topics that do not exist: %s", unknown)
            core.zk.delete_topic_markers(unknown, core.fence)
        known = asked & context.topics
        if known and not deletion.enabled:
            logger.info("Removing the deletion requests of %s: delete.topic.enable is false", sorted(known))
            core.zk.delete_topic_markers(sorted(known), core.fence)
            return
        queued = known & context.topics_to_delete
        with self._portioning.portion(self._deletions, known - queued, self._sizes) as new:
            if new:
                logger.info("Starting topic deletion for topics %s", new)
            if begun := queued.union(new):
                context.queue_for_deletion(new)
                moving = {partition.topic for partition in context.reassigning}
                deletion.mark_ineligible(begun & moving, "topic reassignment in progress")
                deletion.enqueue(new)

    # -- helpers -------------------------------------------------------------------------------------------------------

    def _sizes(self, topics: Iterable[str]) -> dict[str, int]:
        return {topic: len(self._core.context.assignments.get(topic, ())) for topic in topics}

    def _add(self, topics: Sequence[str]) -> None:
        if not topics:
            return
        self._core.context.topics.update(topics)
        self.watch(topics)
        added = self._take_in(self._core.zk.topics(topics))
        claim_young(self._core, topics)
        logger.info("New topics: %s", topics)
        self._create_partitions(added)

    def _take_in(self, topics: Mapping[str, TopicZnode]) -> list[TopicPartition]:
        """Put topics into the context, giving ids to those that have none; returns their partitions."""
        context = self._core.context
        partitions: list[TopicPartition] = []
        for topic, znode in self._with_ids(topics).items():
            if znode.topic_id is not None:
                context.add_topic_id(topic, znode.topic_id)
            for number, assignment in sorted(znode.assignment.items()):
                partition = TopicPartition(topic, number)
                context.set_assignment(partition, assignment)
                partitions.append(partition)
        return partitions

    def _with_ids(self, topics: Mapping[str, TopicZnode]) -> Mapping[str, TopicZnode]:
        core, whole = self._core, dict(topics)
        for topic in (name for name, znode in topics.items() if not znode.topic_id):
            topic_id = new_uuid(core.chance)
            try:
                core.zk.update_topic(topic, partial(replace, topic_id=topic_id), core.fence)
            except SessionExpiredError:
                raise
            except ZkError as error:
                logger.error("Could not assign an id to topic %s: %s", topic, error.code.name)
            else:
                whole[topic] = replace(topics[topic], topic_id=topic_id)
        return whole

    def _create_partitions(self, partitions: Sequence[TopicPartition]) -> None:
        core, context = self._core, self._core.context
        if not partitions:
            return
        replicas = [PartitionReplica(item, broker) for item in partitions for broker in context.replicas(item)]
        note_absences(context, core.zk, partitions)
        core.partitions.change(partitions, PartitionStatus.NEW)
        core.replicas.change(replicas, ReplicaStatus.NEW)
        core.partitions.change(partitions, PartitionStatus.ONLINE, core.partitions.offline_rule())
        core.replicas.change(replicas, ReplicaStatus.ONLINE)

    def _restore_assignment(self, topic: str) -> None:
        core, context = self._core, self._core.context
        created = core.zk.partition_numbers(topic)
        kept = {
            number: assignment for number, assignment in context.assignments.get(topic, {}).items() if number in created
        }
        core.zk.set_topic(topic, TopicZnode(context.topic_ids.get(topic), kept), core.fence)
