"""Brokers that come, die, bounce, change their registration, shut down, or lose a log directory."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial

from odradek.controller.brokers.departures import take_offline
from odradek.controller.events.core import ControllerCore
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.portions import are_many
from odradek.controller.events.survey import Survey
from odradek.controller.events.term import ChangeWatches, enqueue_in_term
from odradek.controller.partitions.reassignment import Reassignment
from odradek.controller.partitions.replica_reports import take_reports
from odradek.controller.partitions.widening import Widening
from odradek.controller.states import PartitionReplica, ReplicaStatus
from odradek.controller.topics.deletion import TopicDeletion
from odradek.controller.topics.untold import end_absences
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.machines import machine_by_broker, read_machines
from odradek.controller.zk.znodes.payloads import BrokerInfo, PayloadError
from odradek.controller.zk.znodes.registrations import Registration, current_registrations, read_registrations
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrResponse
from odradek.network.protocol.replica_tags import Reports, carried

logger = logging.getLogger("controller.brokers.changes")


class BrokerChanges:
    """Handles the events that concern brokers. It runs on the event thread; its watch handlers only enqueue."""

    def __init__(
        self, core: ControllerCore, deletion: TopicDeletion, reassignment: Reassignment, widening: Widening
    ) -> None:
        self._core = core
        self._deletion = deletion
        self._reassignment = reassignment
        self._widening = widening
        self._watches = ChangeWatches(core, ControllerState.BROKER_CHANGE)

    # -- watches of the registrations ----------------------------------------------------------------------------------

    def watch(self, brokers: Iterable[int]) -> None:
        """Watch registrations for changed data; the `exists` arms the watch."""
        for broker in sorted(brokers):
            path = paths.broker_id(broker)
            self._watches.add(path, f"BrokerModifications({broker})", partial(self.registration_changed, broker))
            self._core.zk.exists(path)

    def unwatch(self, brokers: Iterable[int]) -> None:
        for broker in brokers:
            self._watches.remove(paths.broker_id(broker))

    def stop_watching(self) -> None:
        self._watches.clear()

    # -- reading -------------------------------------------------------------------------------------------------------

    def read_all(self) -> dict[int, BrokerInfo]:
        """All usable registrations by id: readable, and supporting every finalized feature at its level."""
        usable: dict[int, BrokerInfo] = {}
        for broker_id, broker in self._core.zk.brokers(skip_unreadable=True).items():
            missing = [
                name
                for name, level in self._core.context.finalized_features.items()
                if not broker.features.get(name, {}).get("min_version", 1)
                <= level
                <= broker.features.get(name, {}).get("max_version", 0)
            ]
            if missing:
                logger.error("Ignoring broker %d: it does not support finalized features %s", broker_id, missing)
            else:
                usable[broker_id] = broker
        return usable

    def take_over(self) -> None:
        """Read the live brokers at a failover, and how the last run of every broker began or ended."""
        core = self._core
        core.context.brokers = self.read_all()
        self._read_machines()
        if registrations := self._registrations(core.context.brokers):
            elected = core.zk.read(paths.CONTROLLER)
            core.context.ballots.take_over(registrations, 0 if elected is None else elected[1].ctime)

    def _read_machines(self) -> None:
        """Read which brokers share a machine.

        A supervisor lists its brokers before they register, so no watch is needed.
        """
        ballots = self._core.context.ballots
        ballots.may_share = self._core.config.odradek_replicas_share_machines
        try:
            ballots.machine_of = machine_by_broker(read_machines(self._core.zk))
        except PayloadError as error:
            logger.error("Brokers on one machine may count as separate copies: %s", error)

    def _registrations(self, live: Mapping[int, BrokerInfo]) -> dict[int, Registration]:
        core = self._core
        return current_registrations(core.zk, live, core.fence)

    # -- events --------------------------------------------------------------------------------------------------------

    def brokers_changed(self, survey: Survey | None = None) -> None:
        """Handle brokers that have registered, died or bounced below `/brokers/ids`.

        If that concerns many partitions, nothing changes yet. The event is repeated with a survey of the busy ones.
        """
        core, context = self._core, self._core.context
        current = self.read_all()
        new = sorted(current.keys() - context.brokers.keys())
        dead = sorted(context.brokers.keys() - current.keys())
        bounced = sorted(
            broker
            for broker in current.keys() & context.brokers.keys()
            if current[broker].epoch > context.brokers[broker].epoch
        )
        partitions = {each for broker in (*dead, *bounced) for each in context.by_broker.get(broker, ())}
        if survey is None and are_many(partitions):
            repeat = partial(self.brokers_changed, survey := Survey(core))
            then = partial(enqueue_in_term, core, "BrokerChange", ControllerState.BROKER_CHANGE, repeat)
            survey.await_activity(context.brokers.keys() - {*dead, *bounced}, partitions, then)
            return
        logger.info("Newly added brokers: %s, deleted brokers: %s, bounced brokers: %s", new, dead, bounced)
        reporting = context.ballots.reporting
        if new or bounced:
            context.ballots.reporting = set(self._registrations(current))
            self._read_machines()
        end_absences(context, core.zk, new)
        for broker in new:
            core.channels.add_broker(current[broker])
        for broker in bounced:
            core.channels.remove_broker(broker)
            core.channels.add_broker(current[broker])
        for broker in dead:
            core.channels.remove_broker(broker)
        if new:
            context.brokers.update({broker: current[broker] for broker in new})
            self._started(new)
        if bounced:
            self._forget(bounced)
            self._failed(bounced, survey)
            context.brokers.update({broker: current[broker] for broker in bounced})
            self._started(bounced)
        if dead:
            self._forget(dead)
            self._failed(dead, survey)
        self._announce_beside(reporting ^ context.ballots.reporting)
        self._widening.look_soon()

    def _announce_beside(self, brokers: Collection[int]) -> None:
        """Tell the other replicas of these brokers' partitions whether reports count now.

        Call it for brokers that have changed their release.
        """
        context = self._core.context
        replicas = [
            PartitionReplica(item.partition, other)
            for item in context.replicas_on(brokers)
            if not context.is_queued_for_deletion(item.partition.topic)
            for other in sorted(
                (context.online_replicas(item.partition) & context.ballots.reporting).difference(brokers)
            )
        ]
        online = [item for item in replicas if context.replica_state(item) is ReplicaStatus.ONLINE]
        self._core.replicas.change(online, ReplicaStatus.ONLINE)

    def registration_changed(self, broker_id: int) -> None:
        """Read a broker's registration again, and tell all brokers if its endpoints or features have changed."""
        core, context = self._core, self._core.context
        try:
            changed = core.zk.broker(broker_id)
        except PayloadError:
            logger.exception("Ignoring the changed registration of broker %d", broker_id)
            return
        known = context.brokers.get(broker_id)
        if changed is None or known is None:
            return
        if changed.endpoints != known.endpoints or changed.features != known.features:
            logger.info("Broker %d is now %s", broker_id, changed)
            context.brokers[broker_id] = changed
            core.send_update_metadata()

    def log_dirs_failed(self) -> None:
        """Ask the brokers that have reported a failed log directory, by LeaderAndIsr, which replicas are gone."""
        core, context = self._core, self._core.context
        names = core.zk.log_dir_event_names()
        try:
            brokers = core.zk.log_dir_event_brokers(names)
            if brokers:
                logger.info("Log directory failed on brokers %s", sorted(brokers))
                core.replicas.change(context.replicas_on(brokers), ReplicaStatus.ONLINE)
        finally:
            core.zk.delete_log_dir_events(names, core.fence)

    def leader_and_isr_answered(self, broker: int, response: LeaderAndIsrResponse) -> None:
        """Handle a LeaderAndIsr response: take failed replicas offline, and process the reports that it carries.

        Partitions answered with KAFKA_STORAGE_ERROR are on a failed directory of that broker.
        """
        context = self._core.context
        if response.error_code != ErrorCode.NONE:
            logger.error("Broker %d refused LeaderAndIsr: %s", broker, ErrorCode.of(response.error_code).name)
            return
        before = context.offline_dirs.get(broker, set())
        now = set(before)
        for partition, code in self._partition_errors(response):
            if code == ErrorCode.KAFKA_STORAGE_ERROR:
                now.add(partition)
            elif code == ErrorCode.NONE:
                now.discard(partition)
        if now or before:
            context.offline_dirs[broker] = now
        newly = sorted(now - before)
        if newly:
            logger.warning("Replicas on broker %d are offline: %s", broker, [str(item) for item in newly])
            self._replicas_offline([PartitionReplica(partition, broker) for partition in newly])
        take_reports(self._core, self._reassignment, broker, carried(response, Reports))

    # -- consequences --------------------------------------------------------------------------------------------------

    def _forget(self, brokers: Collection[int]) -> None:
        for broker in brokers:
            self._core.context.brokers.pop(broker, None)
            self._core.context.ballots.forget_reports(broker)

    def _started(self, brokers: Sequence[int]) -> None:
        """Announce new brokers to all, send them the metadata, and bring their replicas online."""
        core, context = self._core, self._core.context
        logger.info("New broker startup callback for %s", list(brokers))
        for broker in brokers:
            context.offline_dirs.pop(broker, None)
        context.ballots.note_started(brokers)
        arrived = set(brokers)
        core.send_update_metadata(brokers=[item for item in context.registered_ids if item not in arrived])
        core.send_update_metadata(context.partitions_with_leaders(), brokers)
        replicas = context.replicas_on(brokers)
        undeleted = [each for each in replicas if context.replica_state(each) is not ReplicaStatus.DELETION_SUCCESSFUL]
        core.replicas.change(undeleted, ReplicaStatus.ONLINE)
        core.partitions.trigger_online()
        self._reassignment.resume(lambda _, assignment: not arrived.isdisjoint(assignment.target))
        waiting = {item.partition.topic for item in replicas} & context.topics_to_delete
        if waiting:
            logger.info("Some replicas of topics %s, which are being deleted, came back", sorted(waiting))
            self._deletion.resume_for(waiting)
        self.watch(brokers)

    def _failed(self, brokers: Sequence[int], survey: Survey | None) -> None:
        context = self._core.context
        logger.info("Broker failure callback for %s", list(brokers))
        for broker in brokers:
            context.offline_dirs.pop(broker, None)
            context.shutting_down.discard(broker)
        self._replicas_offline(context.replicas_on(brokers), survey)
        # After the elections, which this would delay. Those that need it wait for reports, and these come later.
        last_runs = read_registrations(self._core.zk, context.ballots.reporting.intersection(brokers))
        for broker in brokers:
            context.ballots.note_stopped(broker, last_runs.get(broker))
        self.unwatch(brokers)

    def _replicas_offline(self, replicas: Sequence[PartitionReplica], survey: Survey | None = None) -> None:
        core, context = self._core, self._core.context
        deleting = [item for item in replicas if context.is_queued_for_deletion(item.partition.topic)]
        kept = [item for item in replicas if not context.is_queued_for_deletion(item.partition.topic)]
        if survey is None:
            survey = Survey(core)
            if are_many(kept):  # a log directory has failed; the responses order all portions but the first
                survey.ask_all()
        is_announced = take_offline(core, kept, survey)
        if deleting:
            self._deletion.fail_replicas(deleting)
        if not is_announced:
            # Nothing else carried the new broker list to everyone.
            core.send_update_metadata()

    def _partition_errors(self, response: LeaderAndIsrResponse) -> Iterable[tuple[TopicPartition, int]]:
        for error in response.partition_errors:
            yield TopicPartition(error.topic_name, error.partition_index), error.error_code
        for topic in response.topics:
            name = self._core.context.topic_names.get(topic.topic_id)
            if name is not None:
                for error in topic.partition_errors:
                    yield TopicPartition(name, error.partition_index), error.error_code
