"""The coordinator of groups of the consumer protocol (KIP-848): heartbeats, leaving, and members that fail.

A heartbeat does everything: it enters the group, changes the subscription, asks for a new target assignment where one
is due, and brings the member one step nearer to it. All its records are one batch, and the answer waits for it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from odradek.broker.coordinators.groups.assignment.assigner import Assigner
from odradek.broker.coordinators.groups.assignment.assignors.spec import NO_PARTITIONS, Partitions
from odradek.broker.coordinators.groups.assignment.epoch_group import Done, MemberTimers
from odradek.broker.coordinators.groups.assignment.metadata import TopicsView
from odradek.broker.coordinators.groups.assignment.model import (
    STATIC_LEAVE_EPOCH,
    CurrentAssignment,
    MemberState,
    Subscription,
)
from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.consumer import assigning, membership
from odradek.broker.coordinators.groups.consumer.assigning import MayDescribe, prepare_assignment
from odradek.broker.coordinators.groups.consumer.changes import SetCurrent, SetMember, SetTargetEpoch, Update
from odradek.broker.coordinators.groups.consumer.config import ConsumerGroupConfig, GroupOverrides
from odradek.broker.coordinators.groups.consumer.describe import ConsumerGroupDescription, describe
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.consumer.membership import require_sender
from odradek.broker.coordinators.groups.consumer.migration import Migration
from odradek.broker.coordinators.groups.consumer.reconciliation import reconcile
from odradek.broker.coordinators.groups.consumer.requests import HeartbeatCallback, HeartbeatRequest, HeartbeatResult
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager
from odradek.broker.coordinators.groups.records.writer import GroupWriter
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.coordinators.groups.consumer.coordinator")


_DID_NOT_REVOKE = "did not revoke its partitions in time"


class ConsumerGroupCoordinator:
    """Serves the groups of the consumer protocol.

    Thread-safe: all work on a group is done under its lock. Errors that need no write are raised as ApiError.
    """

    def __init__(
        self,
        owned: GroupMetadataManager,
        writer: GroupWriter,
        config: ConsumerGroupConfig,
        topics: TopicsView,
        purgatory: Purgatory[DelayedOperation],
        clock: Clock,
        migration: Migration,
        new_id: Callable[[], str],
        scheduler: Scheduler | None = None,
    ) -> None:
        self._owned = owned
        self._writer = writer
        self.config = config
        self.overrides = GroupOverrides(config)
        self.topics = topics
        self.timers = MemberTimers(purgatory)
        self._clock = clock
        self._migration = migration
        self._new_id = new_id
        prepare = partial(prepare_assignment, config.assignors)
        self.assigner = Assigner(scheduler, clock.monotonic_ms, self.overrides.pace, prepare, Update, self.write)

    # --- life ---

    def on_loaded(self, group: ConsumerGroup) -> None:
        """Start a full session for each member of a loaded group, and a deadline for those that revoke partitions."""
        with group.lock:
            self._watch_all(group)

    def on_unloaded(self, group: ConsumerGroup) -> None:
        """Mark an unloaded group dead, and cancel its members' timers."""
        with group.lock:
            group.die()
            for member_id in group.members:
                self.timers.end(group, member_id)

    def on_commit(self, group: ConsumerGroup, member_id: str) -> None:
        """Do nothing: in this protocol, only heartbeats extend a member's session."""

    # --- heartbeats ---

    def heartbeat(self, request: HeartbeatRequest, callback: HeartbeatCallback) -> None:
        """Answer a member whose request passed `check`.

        `callback` runs when what changed is stored, under the group's lock, and must not block.
        """
        if request.epoch == 0:
            group = self._owned.ensure_as(request.group_id, ConsumerGroup)
        else:
            group = self._owned.find_as(request.group_id, ConsumerGroup)
        if group is None:
            self._upgrade(request, callback)
            return
        with group.lock:
            if group.is_dead:
                raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
            if request.epoch < 0:
                self._leave(group, request, callback)
            else:
                self._heartbeat(Update(group), request, callback)

    def _upgrade(self, request: HeartbeatRequest, callback: HeartbeatCallback) -> None:
        """Convert a classic group with members for its first consumer-protocol member, and handle that heartbeat.

        Raises ApiError if the group cannot be converted.
        """
        classic = self._owned.find_as(request.group_id, ClassicGroup) if request.epoch == 0 else None
        if classic is not None:
            with classic.lock:
                if self._migration.allows_upgrade(classic):
                    self.require_room(classic, request.member_id, request.instance_id)
                update = self._migration.upgrade(classic)
                if update is not None:
                    self._heartbeat(update, request, callback)
                    self._watch_all(update.group)
                    return
        raise _not_found(request.group_id)

    def _heartbeat(self, update: Update, request: HeartbeatRequest, callback: HeartbeatCallback) -> None:
        group = update.group
        member_id = request.member_id or self._new_id()
        try:
            self.require_room(group, member_id, request.instance_id)
            before = self._identify(group, update, request, member_id)
            subscription = request.updated(group.members.get(member_id))
            self._expire_regexes(group, request.acl_version)
            self.subscribe(update, member_id, subscription, request.may_describe, request.owned)
            self.assigner.advance(update)
            after = self.reconcile(update, member_id, request.owned)
        except Exception:
            self.undo(update)
            raise
        self.restart_session(group, member_id)
        is_told = request.epoch == 0 or request.is_full or before.assigned != after.assigned
        result = HeartbeatResult(
            ErrorCode.NONE,
            member_id,
            after.epoch,
            self.overrides.heartbeat_interval_ms(group.group_id),
            after.assigned if is_told else None,
        )
        self.write(update, _answer(callback, result))

    def require_room(self, group: ConsumerGroup | ClassicGroup, member_id: str, instance_id: str | None) -> None:
        """Raise GROUP_MAX_SIZE_REACHED if the group is full, unless the member or its instance is already in it."""
        limit = self.config.max_size
        if len(group.members) >= limit and member_id not in group.members and instance_id not in group.static_members:
            raise ApiError(
                ErrorCode.GROUP_MAX_SIZE_REACHED, f"the group has reached its maximum size of {limit} members"
            )

    def _expire_regexes(self, group: ConsumerGroup, acl_version: int) -> None:
        """Have the regular expressions matched again after a change of the ACLs, and at the refresh interval."""
        now_ms = self._clock.monotonic_ms()
        if acl_version != group.seen_acls or now_ms >= group.regex_refresh_ms:
            if group.regexes_in_use:
                group.seen_layout = None
            group.seen_acls = acl_version
            group.regex_refresh_ms = now_ms + self.config.regex_refresh_interval_ms

    def _identify(
        self, group: ConsumerGroup, update: Update, request: HeartbeatRequest, member_id: str
    ) -> CurrentAssignment:
        """Checks who sends, and returns what the member had."""
        if request.epoch == 0:
            replaced = membership.enter(group, update, member_id, request.instance_id, request.owned)
            if replaced is not None:
                self.timers.end(group, replaced)
        else:
            require_sender(group, member_id, request.instance_id)
            membership.check_epoch(group.current(member_id), request.epoch, request.owned)
        return group.current(member_id)

    def subscribe(
        self,
        update: Update,
        member_id: str,
        after: Subscription,
        may_describe: MayDescribe | None = None,
        owned: Partitions | None = None,
    ) -> None:
        """Take a member in, or its new subscription, and begin a new epoch where that, the topics or the choice of
        the assignor call for one."""
        group = update.group
        before = group.members.get(member_id)
        if before is None:
            logger.info("group %s: member %s joined", group.group_id, member_id)
            for presence in group.presences.copy().values():
                presence.note_newcomer()
            is_changed = bool(after.topics or after.regex)
        else:
            is_changed = (before.topics, before.regex) != (after.topics, after.regex)
        if before != after:
            default = next(iter(self.config.assignors))
            assignor = group.preferred_assignor(default)
            update.make(SetMember(member_id, after))
            is_changed |= assignor != group.preferred_assignor(default)
        assigning.refresh_epoch(
            update,
            self.topics(),
            self._clock.wall_ms(),
            is_subscription_changed=is_changed,
            may_describe=may_describe,
        )
        if before is not None and (before.topics, before.regex) != (after.topics, after.regex):
            self._revoke_unsubscribed(update, member_id, owned)

    @staticmethod
    def _revoke_unsubscribed(update: Update, member_id: str, owned: Partitions | None) -> None:
        """Add the partitions of topics that a member no longer subscribes to, to those that it is still revoking."""
        group = update.group
        current = group.current(member_id)
        if not current.is_revoking(owned):
            return
        wanted = group.topic_ids_of(member_id)
        if gone := frozenset(each for each in current.assigned if each.topic_id not in wanted):
            update.make(
                SetCurrent(
                    member_id, replace(current, assigned=current.assigned - gone, revoking=current.revoking | gone)
                )
            )

    def reconcile(self, update: Update, member_id: str, owned: Partitions | None) -> CurrentAssignment:
        """Bring a member one step nearer to its target; returns what it has then."""
        group = update.group
        before, target = group.current(member_id), group.target(member_id)
        if group.epoch > group.target_epoch:  # the target may be for an earlier subscription
            wanted = group.topic_ids_of(member_id)
            target = frozenset(each for each in target if each.topic_id in wanted)
        after = reconcile(before, group.target_epoch, target, owned, group.is_free)
        if after is before:
            return before
        update.make(SetCurrent(member_id, after))
        logger.log(
            logging.DEBUG if (after.assigned, after.state) == (before.assigned, before.state) else logging.INFO,
            "group %s: member %s at epoch %d is %s with %d partitions assigned and %d pending revocation",
            group.group_id,
            member_id,
            after.epoch,
            after.state.name,
            len(after.assigned),
            len(after.revoking),
        )
        self.timers.end_deadline(group, member_id)
        if after.state is MemberState.UNREVOKED_PARTITIONS and group.members[member_id].classic is None:
            self.start_deadline(group, member_id, _DID_NOT_REVOKE)
        return after

    def describe(self, group_id: str) -> ConsumerGroupDescription:
        """Describe a consumer group. Raises ApiError(GROUP_ID_NOT_FOUND) for any other group."""
        group = self._owned.find_as(group_id, ConsumerGroup)
        if group is not None:
            with group.lock:
                if not group.is_dead:
                    return describe(group, next(iter(self.config.assignors)))
        raise _not_found(group_id)

    # --- leaving ---

    def _leave(self, group: ConsumerGroup, request: HeartbeatRequest, callback: HeartbeatCallback) -> None:
        member_id = request.member_id
        require_sender(group, member_id, request.instance_id)
        result = _answer(callback, HeartbeatResult(ErrorCode.NONE, member_id, request.epoch))
        if request.epoch == STATIC_LEAVE_EPOCH:
            self._leave_for_a_while(group, member_id, result)
        else:
            self.remove(group, [member_id], "leaves", result)

    def _leave_for_a_while(self, group: ConsumerGroup, member_id: str, done: Done) -> None:
        """Record that a static member has left temporarily. Its partitions stay reserved until its session ends."""
        update = Update(group)
        current = group.current(member_id)
        since = dict.fromkeys(current.assigned, 0)
        away = replace(current, epoch=STATIC_LEAVE_EPOCH, revoking=NO_PARTITIONS, assignment_epochs=since)
        update.make(SetCurrent(member_id, away))
        self.timers.end_deadline(group, member_id)
        logger.info("group %s: static member %s left temporarily", group.group_id, member_id)
        self.write(update, done)

    def remove(self, group: ConsumerGroup, member_ids: Iterable[str], reason: str, done: Done) -> None:
        """Take members out and begin a new epoch; called under the group's lock."""
        update, last_epoch = Update(group), group.epoch
        for member_id in member_ids:
            logger.info("group %s: member %s %s", group.group_id, member_id, reason)
            membership.forget(update, member_id)
            group.forget_presence(member_id)
            self.timers.end(group, member_id)
        assigning.refresh_epoch(update, self.topics(), self._clock.wall_ms(), is_subscription_changed=True)
        if not group.members:
            update.make(SetTargetEpoch(group.epoch))
        self.write(update, done)
        self._migration.downgrade(group, self.timers.end, generation_id=last_epoch)

    def will_downgrade(self, group: ConsumerGroup) -> bool:
        """Whether the group is about to become a classic one; called under the group's lock."""
        return self._migration.allows_downgrade(group)

    def downgrade_replaced(self, group: ConsumerGroup, generation_id: int | None = None) -> None:
        """Convert the group to a classic one if the static member just replaced was its last consumer-protocol member.

        Called under the group's lock.
        """
        self._migration.downgrade(group, self.timers.end, is_replaced=True, generation_id=generation_id)

    # --- timers ---

    def restart_session(self, group: ConsumerGroup, member_id: str) -> None:
        """Restart the member's session timer. A member of the classic protocol has a session timeout of its own."""
        classic = group.members[member_id].classic
        if classic is None:
            timeout_ms = self.overrides.session_timeout_ms(group.group_id)
        else:
            timeout_ms = classic.session_timeout_ms
        self.timers.start_session(group, member_id, timeout_ms, self._on_session_over)

    def _on_session_over(self, group: ConsumerGroup, member_id: str) -> None:
        self._fence(group, member_id, "missed its heartbeats")

    def start_deadline(self, group: ConsumerGroup, member_id: str, failure: str) -> None:
        """Start a timer that removes the member after its rebalance timeout. `failure` is the reason to log."""
        timeout_ms = group.members[member_id].rebalance_timeout_ms
        self.timers.start_deadline(group, member_id, timeout_ms, partial(self._fence, reason=failure))

    def _fence(self, group: ConsumerGroup, member_id: str, reason: str) -> None:
        if member_id in group.members:
            self.remove(group, [member_id], reason, lambda _: None)

    def _watch_all(self, group: ConsumerGroup) -> None:
        """Start the timers that members should have and have not."""
        if group.is_dead:
            return
        for member_id in group.members:
            if member_id not in group.sessions:
                self.restart_session(group, member_id)
            is_revoking = group.current(member_id).state is MemberState.UNREVOKED_PARTITIONS
            if is_revoking and group.members[member_id].classic is None and member_id not in group.deadlines:
                self.start_deadline(group, member_id, _DID_NOT_REVOKE)

    # --- writing ---

    def undo(self, update: Update) -> None:
        """Take back what a request changed before it was refused."""
        if update:
            update.undo()
            self._watch_all(update.group)

    def write(self, update: Update, done: Done) -> None:
        """Write an update; called under the group's lock."""
        group = update.group

        def written(error: ErrorCode) -> None:
            if error is not ErrorCode.NONE:
                # Members that were to go may be back: they have to be watched again.
                self._watch_all(group)
            done(error)

        update.write(self._writer, written)


def _not_found(group_id: str) -> ApiError:
    return ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"consumer group {group_id} does not exist")


def _answer(callback: HeartbeatCallback, result: HeartbeatResult) -> Done:
    return lambda error: callback(result if error is ErrorCode.NONE else HeartbeatResult(error))
