"""JoinGroup: who may enter a group, as whom, and whether that starts a rebalance.

Checks are made in the order in which Kafka makes them; the first that fails decides.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from copy import copy

from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.classic.member import Member
from odradek.broker.coordinators.groups.classic.rebalance import Rebalancer
from odradek.broker.coordinators.groups.classic.requests import JoinCallback, JoinRequest, JoinResult
from odradek.broker.coordinators.groups.classic.states import Event, GroupState
from odradek.broker.coordinators.groups.classic.stored import group_value
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager
from odradek.broker.coordinators.groups.records.writer import GroupWriter
from odradek.network.protocol.errors import ErrorCode

logger = logging.getLogger("broker.coordinators.groups.classic.joining")


class Joining:
    """The part of the coordinator that handles JoinGroup. Callbacks run under the group's lock."""

    def __init__(
        self,
        owned: GroupMetadataManager,
        writer: GroupWriter,
        config: GroupConfig,
        rebalancer: Rebalancer,
        new_id: Callable[[], str],
    ) -> None:
        self._owned = owned
        self._writer = writer
        self._config = config
        self._rebalancer = rebalancer
        self._new_id = new_id

    def join_group(self, request: JoinRequest, callback: JoinCallback) -> None:
        """Handle a JoinGroup, and create the group for a new member if it does not exist.

        The caller has checked that this broker coordinates the group, and that the session timeout is allowed.
        """
        group = self._owned.find_as(request.group_id, ClassicGroup)
        if group is None:
            if request.member_id:
                callback(JoinResult(ErrorCode.UNKNOWN_MEMBER_ID, request.member_id))
                return
            group = self._owned.ensure_as(request.group_id, ClassicGroup)
            if group is None:
                # A member of the consumer protocol was faster: the next try finds its group.
                is_there = self._owned.find(request.group_id) is not None
                error = ErrorCode.REBALANCE_IN_PROGRESS if is_there else ErrorCode.NOT_COORDINATOR
                callback(JoinResult(error, request.member_id))
                return
        with group.lock:
            self._join(group, request, callback)
            self._rebalancer.fire(group, Event.COUNT_CHANGED)

    def _join(self, group: ClassicGroup, request: JoinRequest, callback: JoinCallback) -> None:
        if not self._accepts(group, request.member_id):
            group_member = group.members.get(request.member_id)
            if request.member_id in group.pending_members:
                self._rebalancer.drop_pending(group, request.member_id)
            if group_member is not None:
                self._rebalancer.drop_member(group, group_member)
            callback(JoinResult(ErrorCode.GROUP_MAX_SIZE_REACHED))
        elif group.is_in(GroupState.DEAD):
            callback(JoinResult(ErrorCode.COORDINATOR_NOT_AVAILABLE, request.member_id))
        elif not group.supports_protocols(request.protocol_type, [name for name, _ in request.protocols]):
            callback(JoinResult(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, request.member_id))
        elif not request.member_id:
            self._join_new(group, request, callback)
        elif request.member_id in group.pending_members:
            if request.group_instance_id is not None:
                callback(JoinResult(ErrorCode.UNKNOWN_SERVER_ERROR, request.member_id))
                return
            self._add_and_rebalance(group, request, request.member_id, callback)
        else:
            error = group.member_error(request.member_id, request.group_instance_id)
            if error is not ErrorCode.NONE:
                callback(JoinResult(error, request.member_id))
            else:
                self._join_known(group, group.members[request.member_id], request, callback)

    def _accepts(self, group: ClassicGroup, member_id: str) -> bool:
        """Whether the group has room; ids that were handed out take none."""
        if group.is_in(GroupState.EMPTY, GroupState.DEAD):
            return True
        member = group.members.get(member_id)
        if group.is_in(GroupState.PREPARING_REBALANCE):
            return (member is not None and member.is_awaiting_join) or group.awaiting_join < self._config.max_size
        return member is not None or group.size < self._config.max_size

    def _join_new(self, group: ClassicGroup, request: JoinRequest, callback: JoinCallback) -> None:
        instance_id = request.group_instance_id
        new_id = f"{request.client_id if instance_id is None else instance_id}-{self._new_id()}"
        if instance_id is not None:
            old_id = group.static_members.get(instance_id)
            if old_id is None:
                self._add_and_rebalance(group, request, new_id, callback)
            else:
                self._replace_static(group, instance_id, old_id, new_id, request, callback)
        elif request.require_known_member_id:
            group.pending_members.add(new_id)
            if request.on_admitted is not None:
                request.on_admitted(new_id)
            self._rebalancer.start_pending_session(group, new_id, request.session_timeout_ms)
            callback(JoinResult(ErrorCode.MEMBER_ID_REQUIRED, new_id))
        else:
            self._add_and_rebalance(group, request, new_id, callback)

    def _join_known(self, group: ClassicGroup, member: Member, request: JoinRequest, callback: JoinCallback) -> None:
        # A leader that joins a stable group again may have seen new metadata.
        is_settled = group.is_in(GroupState.COMPLETING_REBALANCE) or (
            group.is_in(GroupState.STABLE) and not group.is_leader(member.member_id)
        )
        if is_settled and member.protocols == request.protocols:
            # The answer was lost: give it again.
            callback(self._rebalancer.join_result(group, member))
        else:
            self._update(group, member, request, callback)
            self._rebalancer.rebalance(group, f"member {member.member_id} rejoined: {request.reason or 'not provided'}")

    def _add_and_rebalance(
        self, group: ClassicGroup, request: JoinRequest, member_id: str, callback: JoinCallback
    ) -> None:
        member = Member(
            member_id,
            request.group_instance_id,
            request.client_id,
            request.client_host,
            request.rebalance_timeout_ms,
            request.session_timeout_ms,
            request.protocol_type,
            request.protocols,
        )
        member.is_new = True
        if group.is_in(GroupState.PREPARING_REBALANCE) and group.generation_id == 0:
            group.new_member_added = True
        group.add(member, callback)
        if request.on_admitted is not None:
            request.on_admitted(member_id)
        # No heartbeats come before the first answer, so this bounds how long a lost client stays.
        self._rebalancer.start_new_member_session(group, member)
        self._rebalancer.rebalance(group, f"member {member_id} joined: {request.reason or 'not provided'}")

    @staticmethod
    def _update(group: ClassicGroup, member: Member, request: JoinRequest, callback: JoinCallback) -> None:
        group.update_member(
            member, request.protocols, request.rebalance_timeout_ms, request.session_timeout_ms, callback
        )

    def _replace_static(
        self,
        group: ClassicGroup,
        instance_id: str,
        old_id: str,
        new_id: str,
        request: JoinRequest,
        callback: JoinCallback,
    ) -> None:
        """Give a returning static member its new id (KIP-345).

        A stable group does not rebalance if it still elects the same protocol.
        """
        before, old_leader = copy(group.members[old_id]), group.leader_id or ""
        member = group.replace_static_member(instance_id, old_id, new_id)
        logger.info("static member %s of group %s: %s replaces %s", instance_id, group.group_id, new_id, old_id)
        self._update(group, member, request, callback)
        self._rebalancer.restart_session(group, member)
        if group.is_in(GroupState.COMPLETING_REBALANCE):
            self._rebalancer.rebalance(group, f"static member {instance_id} rejoined")
        elif group.is_in(GroupState.STABLE):
            if group.select_protocol() != group.protocol_name:
                self._rebalancer.rebalance(group, f"static member {instance_id} changed the group's protocol")
                return

            def stored(error: ErrorCode) -> None:
                with group.lock:
                    if error is not ErrorCode.NONE:
                        self._undo_replacement(group, member, before, old_leader, error)
                    else:
                        self._answer_replacement(group, member, old_leader, request.skips_assignment)

            value = group_value(group, group.current_assignment())
            self._writer.store_group(group.group_id, value, stored)

    def _answer_replacement(self, group: ClassicGroup, member: Member, old_leader: str, skips_assignment: bool) -> None:
        result = self._rebalancer.join_result(group, member)
        if skips_assignment:
            result = result._replace(skip_assignment=group.is_leader(member.member_id))
        else:
            # Older clients would assign if they saw themselves as leader: show the leader of before (KIP-814).
            result = result._replace(leader_id=old_leader, members=())
        group.answer_join(member, result)

    def _undo_replacement(
        self, group: ClassicGroup, member: Member, before: Member, old_leader: str, error: ErrorCode
    ) -> None:
        """Give a static member its old id back, and answer its join with `error`.

        `before` is a copy of the member under its old id.
        """
        callback = member.join_callback
        if group.members.get(member.member_id) is not member or callback is None:
            return
        assert member.group_instance_id is not None
        group.update_member(member, before.protocols, before.rebalance_timeout_ms, before.session_timeout_ms, None)
        group.replace_static_member(member.group_instance_id, member.member_id, before.member_id)
        self._rebalancer.restart_session(group, member)
        callback(JoinResult(error, "", group.generation_id, group.protocol_type, group.protocol_name, old_leader))
