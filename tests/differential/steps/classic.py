"""The classic group protocol.

A JoinGroup may get no response until a later step. It counts as received once DescribeGroups shows its effect. A
request whose arrival nothing shows (a further join during a rebalance, a follower's sync) is sent only together with
those that complete the phase.
"""

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import consumer_protocol_assignment as assigned
from odradek.network.protocol.messages import consumer_protocol_subscription as subscribed
from odradek.network.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.network.protocol.messages.heartbeat import HeartbeatRequest
from odradek.network.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.network.protocol.messages.leave_group import LeaveGroupRequest, MemberIdentity
from odradek.network.protocol.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from tests.differential.brokers import MAX_MEMBERS, TIMEOUT_MS
from tests.differential.session import WAIT_S
from tests.support.polling import eventually, is_readable

PREPARING, COMPLETING = "PreparingRebalance", "CompletingRebalance"


def describe(session):
    (session.classic,) = session.admin(DescribeGroupsRequest(groups=[session.group]), 5).groups
    return session.classic


def _ids(description):
    return {member.member_id for member in description.members}


def classic_join(session, slot, topics, instance=None, protocols="range", version=9, kind="consumer"):
    """A new client starts in the slot. Its predecessor does not leave."""
    group = session.classic
    is_returning = instance is not None and any(each.group_instance_id == instance for each in group.members)
    if group.group_state == PREPARING and len(group.members) >= MAX_MEMBERS and not is_returning:
        return  # It would be admitted, and the order of the others' joins would decide who is dropped.
    member = session.start_client(slot, instance=instance, topics=topics, protocols=protocols, protocol_type=kind)
    if instance is None and version >= 4:
        response = session.ask(_join_request(session, member), version, member.client)
        if response.error_code != ErrorCode.MEMBER_ID_REQUIRED:
            return
        # Consumer groups accept any id. The client's name in front fixes the order of the range assignor.
        member.id = f"{member.client}-{response.member_id.removeprefix(f'{member.client}-')}"
        session.label("member", member.id, session.label("member", response.member_id))
        describe(session)
    _join(session, member, version)


def classic_rejoin(session, slot, topics=None, protocols=None, revokes=True):
    """The client joins again. During a rebalance, all other members that have not joined do so too."""
    member, group = session.member(slot), session.classic
    if member.id in session.waiting:
        return
    member.topics = member.topics if topics is None else topics
    if not member.id:
        classic_join(session, slot, member.topics, member.instance)
        return
    if group.group_state == PREPARING and member.id in _ids(group):
        rebalance(session)
        return
    # Whether an unchanged join starts a rebalance depends on who leads.
    user_data = b"" if session.founder else str(session.requests).encode()
    before, member.protocols = member.protocols, protocols or member.protocols
    if not _join(session, member, 9, user_data, revokes):
        member.protocols = before


def rebalance(session):
    """All members that the group is waiting for join."""
    if session.classic.group_state != PREPARING:
        return
    members = [each for each in session.clients if each.id in _ids(session.classic) - session.waiting.keys()]
    for member, connection in [(m, session.send(_join_request(session, m), 9, m.client)) for m in members]:
        _take_join(session, member, session.receive(connection))


def _join_request(session, member, user_data=b"", revokes=True):
    member.reported = member.owned if revokes else member.reported
    owned = {name: each for name, each in member.reported.items() if isinstance(name, str)}
    metadata = subscribed.ConsumerProtocolSubscription(
        topics=session.names(member.topics),
        user_data=user_data or None,
        owned_partitions=[subscribed.TopicPartition(topic=name, partitions=each) for name, each in owned.items()],
    ).encode_versioned(1)
    return JoinGroupRequest(
        group_id=session.group,
        session_timeout_ms=TIMEOUT_MS,
        rebalance_timeout_ms=TIMEOUT_MS,
        member_id=member.id,
        group_instance_id=member.instance,
        protocol_type=member.protocol_type,
        protocols=[JoinGroupRequestProtocol(name=name, metadata=metadata) for name in member.protocols.split()],
    )


def _join(session, member, version, user_data=b"", revokes=True):
    """False if the join is refused at once."""
    before = session.classic
    connection = session.send(_join_request(session, member, user_data, revokes), version, member.client)

    def has_effect():
        after = describe(session)
        return (after.group_state, _ids(after)) != (before.group_state, _ids(before))

    if before.members:
        eventually(lambda: is_readable(connection, 0.002) or has_effect(), "the effect of a join", WAIT_S)
        if has_effect():
            (member.id,) = _ids(session.classic) - _ids(before) or [member.id]
            session.waiting[member.id] = connection
            return True
    return _take_join(session, member, session.receive(connection))


def collect_joins(session):
    """Take the responses that are due: all if the join phase is over, else those of members that were removed."""
    if not session.waiting:
        return
    group = describe(session)
    is_over = group.group_state != PREPARING or _ids(group) <= session.waiting.keys()
    for member_id in [each for each in session.waiting if is_over or each not in _ids(group)]:
        _take_join(session, session.member_by_id(member_id), session.receive(session.waiting.pop(member_id)))


def _take_join(session, member, response):
    seen = session.plain(response)
    if not response.error_code:
        member.id, member.protocol = response.member_id, response.protocol_name
        member.advance(response.generation_id)
        if all(each.id != member.id for each in session.clients):
            session.clients.append(member)  # A consumer group admits strangers, for whom a rebalance then waits.
        session.leader = response.leader
        if len(response.members) == 1:
            session.founder = member.instance or member.client
        if response.leader and session.founder is None:
            for key in ("leader", "members", "skip_assignment"):
                seen.pop(key, None)
            seen["only_the_leader_gets_members"] = bool(response.members) == (response.leader == member.id)
    session.seen.append({member.client: seen})
    return not response.error_code


def classic_sync(session, slot, generations_ago=0, protocol=None):
    """The client asks for its assignment. If the group is waiting for the leader's, all members ask."""
    member = session.member(slot)
    members, assignments = [member], []
    is_valid = member.id in _ids(session.classic) and not generations_ago and not protocol
    if session.classic.group_state == COMPLETING and is_valid:
        members = [each for each in session.clients if each.id in _ids(session.classic)]
        assignments = _assign(session, members)
    connections = {}
    for each in sorted(members, key=lambda each: each.id == session.leader):
        request = SyncGroupRequest(
            group_id=session.group,
            generation_id=each.epoch - generations_ago,
            member_id=each.id,
            group_instance_id=each.instance,
            protocol_type=each.protocol_type,
            protocol_name=protocol or each.protocol or "range",
            assignments=assignments if each.id == session.leader else [],
        )
        connections[each.client] = session.send(request, 5, each.client)
    for each in members:
        response = session.receive(connections[each.client])
        session.note({each.client: response})
        if response.assignment:
            content = assigned.ConsumerProtocolAssignment.decode_versioned(bytes(response.assignment))
            each.owned = {topic.topic: topic.partitions for topic in content.assigned_partitions}


def _assign(session, members):
    """Round robin over each topic's subscribers."""
    given = {member.id: [] for member in members}
    for topic, count in sorted(session.partitions.items()):
        readers = [member for member in members if topic in member.topics]
        for rank, member in enumerate(readers[:count]):
            numbers = list(range(rank, count, len(readers)))
            given[member.id].append(assigned.TopicPartition(topic=session.name(topic), partitions=numbers))
    return [
        SyncGroupRequestAssignment(
            member_id=member_id,
            assignment=assigned.ConsumerProtocolAssignment(assigned_partitions=topics).encode_versioned(1),
        )
        for member_id, topics in given.items()
    ]


def classic_heartbeat(session, slot, generations_ago=0):
    member = session.member(slot)
    request = HeartbeatRequest(
        group_id=session.group,
        generation_id=member.epoch - generations_ago,
        member_id=member.id,
        group_instance_id=member.instance,
    )
    session.ask(request, 4, member.client)


def remove(session, slots, by="both", version=5):
    """LeaveGroup for members of any protocol, named by "id", "instance" or "both"."""
    members = [session.member(slot) for slot in slots]
    named = [
        MemberIdentity(member_id="" if by == "instance" else m.id, group_instance_id=None if by == "id" else m.instance)
        for m in members
    ]
    fields = {"members": named} if version >= 3 else {"member_id": members[0].id}
    session.ask(LeaveGroupRequest(group_id=session.group, **fields), version)
    if session.founder not in {each.group_instance_id or each.client_id for each in describe(session).members}:
        session.founder = None
