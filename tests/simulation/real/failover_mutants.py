"""For each rule of the controller and of replication, a mutant that one of the scripts in `failovers` must catch."""

from __future__ import annotations

from dataclasses import replace

from odradek.broker.api import update_metadata
from odradek.broker.replication import become_leader_or_follower
from odradek.broker.replication import partition as partitions
from odradek.broker.replication.follower.fetcher import ReplicaFetcher
from odradek.broker.replication.follower.leader_endpoint import LeaderConnection
from odradek.broker.replication.follower.truncation import alignment
from odradek.broker.replication.follower.truncation.target import OffsetTruncationState
from odradek.broker.replication.isr.machine import IsrEffect, IsrEvent
from odradek.broker.replication.isr.state import CommittedIsr, IsrPhase, PendingExpandIsr, PendingShrinkIsr
from odradek.broker.replication.leader import isr_changes as leader_isr_changes
from odradek.broker.replication.leader import partition_reads
from odradek.broker.replication.partition import Partition
from odradek.broker.requests.produce.state import Produce
from odradek.controller.channel.manager import BrokerChannel
from odradek.controller.context import ControllerContext
from odradek.controller.controller import Controller
from odradek.controller.elections import rules
from odradek.controller.elections.rules import Election
from odradek.controller.partitions import isr_changes
from odradek.controller.partitions.reassignment import Reassignment
from odradek.controller.state_machines import partitions as partition_state_machine
from odradek.controller.state_machines import replicas
from odradek.controller.zk.znodes.access import UNFENCED, ZnodeAccess
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.network.client.peer_check import PeerCheck
from odradek.network.protocol.errors import ErrorCode
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations
from tests.simulation.real import failovers

MUTATIONS = Mutations()
mutation = MUTATIONS.add


def _led_by(state, leader, isr):
    return replace(state, leader=leader, isr=isr, leader_epoch=state.leader_epoch + 1)


# -- elections ---------------------------------------------------------------------------------------------------------


@mutation(Invariant.CLEAN_ELECTION, failovers.the_leader_is_killed_while_the_next_replica_is_behind)
def election_ignores_the_isr(patch):
    def elect(assignment, state, online, **_):
        live = tuple(each for each in assignment.replicas if each in online)
        return Election(_led_by(state, live[0], live), live) if live else Election(None)

    patch.setattr(partition_state_machine, "elect_offline", elect)


@mutation(Invariant.CLEAN_ELECTION, failovers.the_preferred_replica_leads_only_once_it_is_in_sync)
def preferred_election_ignores_the_isr(patch):
    def elect(assignment, state, online):
        first = assignment.replicas[0]
        return Election(_led_by(state, first, (first,)), assignment.replicas) if first in online else Election(None)

    patch.setattr(partition_state_machine, "elect_preferred", elect)


@mutation(Invariant.CLEAN_ELECTION, failovers.the_leader_stops_while_the_next_replica_is_behind)
def controlled_shutdown_ignores_the_isr(patch):
    def elect(assignment, state, registered, leaving):
        recipients = tuple(each for each in assignment.replicas if each in registered)
        staying = [each for each in recipients if each not in leaving]
        return Election(_led_by(state, staying[0], (staying[0],)), recipients) if staying else Election(None)

    patch.setattr(partition_state_machine, "elect_for_controlled_shutdown", elect)


@mutation(Invariant.LEADER_EPOCH, failovers.the_leader_is_killed_while_the_next_replica_is_behind)
def elections_do_not_raise_the_leader_epoch(patch):
    patch.setattr(rules, "_elected", lambda state, leader, isr: replace(state, leader=leader, isr=isr))


@mutation(Invariant.CLEAN_ELECTION, failovers.the_replicas_are_killed_one_after_the_other)
def the_last_isr_member_is_removed(patch):
    def forgetful(state, **changes):
        if isinstance(state, PartitionState) and "isr" in changes and changes.get("leader") == -1:
            changes["isr"] = ()
        return replace(state, **changes)

    patch.setattr(replicas, "replace", forgetful)


@mutation(Invariant.ISR_DEPARTURE, failovers.the_replicas_are_killed_one_after_the_other)
def dead_replicas_stay_in_the_isr(patch):
    def keep(self, partitions):
        return {each: self._context.leadership[each] for each in partitions if each in self._context.leadership}

    patch.setattr(replicas.ReplicaStateMachine, "_remove_from_isr", keep)


@mutation(Invariant.REASSIGNMENT, failovers.a_reassignment_waits_for_its_new_replica)
def reassignment_does_not_wait_for_the_isr(patch):
    patch.setattr(Reassignment, "_is_complete", lambda self, partition, assignment, state: True)
    patch.setattr(Reassignment, "_drops_the_isr", lambda self, partition, assignment: False)


@mutation(Invariant.REPLICAS_RECOVER, failovers.the_preferred_replica_leads_only_once_it_is_in_sync)
def leaders_ignore_that_they_were_replaced(patch):
    real = Partition.make_follower
    patch.setattr(Partition, "make_follower", lambda self, *told: not self.is_leader and real(self, *told))


# -- a change of controller --------------------------------------------------------------------------------------------


@mutation(Invariant.CONTROLLER_FENCING, failovers.a_deposed_controller_is_asked_for_an_election)
def writes_are_not_fenced(patch):
    real = ZnodeAccess.fenced
    patch.setattr(ZnodeAccess, "fenced", lambda self, requests, _: real(self, requests, UNFENCED))


@mutation(Invariant.CONTROLLER_FENCING, failovers.a_controller_gets_a_new_session_after_its_successor)
def the_expired_controller_goes_on(patch):
    """It neither resigns nor is its queue cleared, and it responds from memory."""
    real = Controller._follow_znode
    patch.setattr(Controller, "_expire", lambda self: None)
    patch.setattr(Controller, "_follow_znode", lambda self: None if self.is_active else real(self))
    writes_are_not_fenced(patch)


@mutation(Invariant.REPLICAS_RECOVER, failovers.the_controller_is_killed_with_the_leader)
def failover_does_not_read_the_states(patch):
    real = ControllerContext.set_leadership

    def forget(self, partition, state):
        if state.controller_epoch == self.epoch:
            real(self, partition, state)

    patch.setattr(ControllerContext, "set_leadership", forget)


@mutation(Invariant.CONTROLLER_FENCING, failovers.an_order_of_the_previous_controller_arrives_late)
def brokers_obey_old_controllers(patch):
    for module in (become_leader_or_follower, update_metadata):
        patch.setattr(module, "is_of_older_controller", lambda request, known_epoch: False)


@mutation(Invariant.REPLICAS_RECOVER, failovers.an_order_of_the_previous_leader_epoch_arrives_late)
def brokers_obey_old_leader_epochs(patch):
    real = become_leader_or_follower.RoleChanges._classify

    def classify(self, tp, topic_id, state):
        partition = self._manager.partitions.get(tp)
        if partition is None or state.leader_epoch >= partition.leader_epoch:
            return real(self, tp, topic_id, state)
        partition.partition_epoch = state.partition_epoch
        return become_leader_or_follower._Change(partition, state, topic_id)

    patch.setattr(become_leader_or_follower.RoleChanges, "_classify", classify)


# -- changes of the ISR ------------------------------------------------------------------------------------------------


@mutation(Invariant.LEADER_EPOCH, failovers.a_proposal_arrives_after_the_next_leader_epoch)
def alter_partition_takes_old_leader_epochs(patch):
    real = isr_changes.IsrChanges._check

    def check(self, wish, version):
        if (outcome := real(self, wish, version)) is not ErrorCode.FENCED_LEADER_EPOCH:
            return outcome
        current = self._core.context.leadership[wish.partition]
        object.__setattr__(wish, "state", replace(wish.state, partition_epoch=current.partition_epoch))
        return None

    patch.setattr(isr_changes.IsrChanges, "_check", check)


@mutation(Invariant.ISR_DEPARTURE, failovers.a_follower_is_killed_while_it_is_proposed)
def dead_replicas_may_join_the_isr(patch):
    real = isr_changes.IsrChanges._check

    def check(self, wish, version):
        outcome = real(self, wish, version)
        return None if outcome is ErrorCode.INELIGIBLE_REPLICA else outcome

    patch.setattr(isr_changes.IsrChanges, "_check", check)


@mutation(Invariant.REPLICAS_RECOVER, failovers.zookeeper_loses_its_response_to_a_shrink)
def lost_answers_are_not_recognised(patch):
    def write(context, zk, writes):
        return zk.set_partition_states(writes, context.epoch_zk_version)

    patch.setattr(isr_changes, "write_states", write)


@mutation(Invariant.COMPLETE_ISR, failovers.a_follower_that_is_behind_fetches_in_vain)
def a_follower_that_lags_may_join(patch):
    patch.setattr(leader_isr_changes, "_may_join", lambda partition, replica: partition.is_leader)


@mutation(Invariant.COMPLETE_ISR, failovers.a_leader_does_not_hear_that_a_follower_has_joined)
def a_member_that_is_proposed_does_not_count_yet(patch):
    real = PendingExpandIsr.__init__

    def init(self, *arguments):
        real(self, *arguments)
        self.maximal = frozenset(self.isr)

    patch.setattr(PendingExpandIsr, "__init__", init)


@mutation(Invariant.COMPLETE_ISR, failovers.a_proposal_arrives_after_the_next_leader_epoch)
def a_member_that_is_to_go_does_not_count_any_more(patch):
    real = PendingShrinkIsr.__init__

    def init(self, *arguments):
        real(self, *arguments)
        self.maximal = frozenset(self.isr) - self.out_of_sync

    patch.setattr(PendingShrinkIsr, "__init__", init)


@mutation(Invariant.COMPLETE_ISR, failovers.a_shrink_meets_another_version_of_the_state)
def a_shrink_holds_although_it_was_refused(patch):
    real = partitions.transition

    def transition(state, event, told=None):
        if state.phase is IsrPhase.PENDING_SHRINK and event in (IsrEvent.UNDECIDED, IsrEvent.FAILED):
            return IsrEffect.REVERT, CommittedIsr(state.proposal.isr)
        return real(state, event, told)

    patch.setattr(partitions, "transition", transition)


# -- logs and high watermarks ------------------------------------------------------------------------------------------


@mutation(Invariant.COMPLETE_ISR, failovers.one_follower_has_a_record_before_the_other)
def the_high_watermark_waits_for_nobody(patch):
    def advance(self):
        log = self.leader_log()
        return log is not None and log.offsets.maybe_increment_high_watermark(log.local.end) is not None

    patch.setattr(Partition, "maybe_advance_high_watermark", advance)


@mutation(Invariant.REPLICAS_AGREE, failovers.one_follower_has_a_record_before_the_other)
def a_follower_takes_its_log_end_for_the_high_watermark(patch):
    real = ReplicaFetcher._append

    def append(self, tp, answer, state):
        real(self, tp, answer, state)
        log = self._partitions.get(tp).log
        log.offsets.update_high_watermark(log.log_end_offset)

    patch.setattr(ReplicaFetcher, "_append", append)


@mutation(Invariant.REPLICAS_RECOVER, failovers.a_former_leader_returns_with_an_uncommitted_tail)
def a_follower_keeps_what_its_leader_does_not_have(patch):
    patch.setattr(
        alignment, "truncation_target", lambda log, offset, leader: OffsetTruncationState(log.log_end_offset, True)
    )


@mutation(Invariant.REPLICAS_RECOVER, failovers.a_former_leader_returns_with_an_uncommitted_tail)
def a_follower_takes_only_the_records_of_any_response(patch):
    def apply(self, tp, asked, answer):
        partition, state = self._partitions.get(tp), self._states.get(tp)
        if partition is not None and partition.log is not None:
            if answer.records and asked.fetch_offset == partition.log.log_end_offset:
                partition.append_as_follower(answer.records)
            if state is not None:
                log = partition.log
                epoch = log.latest_epoch if answer.records else state.last_fetched_epoch
                self._states[tp] = state.with_(fetch_offset=log.log_end_offset, last_fetched_epoch=epoch)

    patch.setattr(ReplicaFetcher, "_apply", apply)


@mutation(Invariant.DURABILITY, failovers.a_former_leader_returns_to_a_longer_log)
def a_diverging_fetch_is_answered_with_records(patch):
    patch.setattr(partition_reads, "find_divergence", lambda log, data: None)


@mutation(Invariant.COMPLETE_ISR, failovers.a_former_leader_with_an_uncommitted_tail_fetches_in_vain)
def a_diverging_fetch_counts_as_progress(patch):
    real = partition_reads.read_records

    def read(partition, params, data, *others, **named):
        result = real(partition, params, data, *others, **named)
        if result.diverging_epoch is not None:
            follower, end = partition.remote_replicas[params.replica_id], partition.log.log_end_offset
            now = partition.environment.clock.wall_ms()
            leader_isr_changes.update_follower(
                partition, follower, LogOffsetMetadata(end), 0, now, end, params.replica_epoch
            )
        return result

    patch.setattr(partition_reads, "read_records", read)


@mutation(Invariant.DURABILITY, failovers.the_leader_is_killed_while_a_write_with_acks_1_has_reached_no_follower)
def acks_1_waits_for_no_follower(patch):
    patch.setattr(Produce, "upgrade_acks", lambda _: None)


# -- crossed addresses -------------------------------------------------------------------------------------------------


@mutation(Invariant.KEPT_COPIES, failovers.two_brokers_swap_addresses_and_the_partition_moves_off_one)
def the_controller_does_not_check_its_peers(patch):
    patch.setattr(PeerCheck, "proves", lambda *_: False)


@mutation(Invariant.REPLICAS_RECOVER, failovers.a_follower_reaches_another_broker_than_its_leader)
def a_follower_does_not_check_its_leader(patch):
    patch.setattr(LeaderConnection, "_prepare", LeaderConnection._await_open)


@mutation(Invariant.REPLICAS_RECOVER, failovers.the_controller_reaches_another_broker_that_cannot_tell_who_it_is)
def a_request_whose_broker_epoch_is_refused_counts_as_delivered(patch):
    patch.setattr(BrokerChannel, "_check_epoch", lambda *_: None)
