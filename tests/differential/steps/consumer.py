"""The consumer group protocol.

The range assignor's result is defined exactly, so whole responses are compared. The uniform assignor's is not: with
`settled`, only the error is compared, and then the properties of the assignment that the members converge to.
"""

from collections import Counter

from odradek.network.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, TopicPartitions
from tests.differential.brokers import MAX_MEMBERS, TIMEOUT_MS
from tests.differential.session import WAIT_S
from tests.support.polling import eventually

REGEX_TOPICS = "xy"


def describe(session):
    return session.admin(ConsumerGroupDescribeRequest(group_ids=[session.group]), 1).groups[0]


def _send(session, member, epoch, settled=False, version=1, **fields):
    fields = {"instance_id": member.instance, **fields}
    request = ConsumerGroupHeartbeatRequest(group_id=session.group, member_id=member.id, member_epoch=epoch, **fields)
    response = session.call(request, version, member.client)
    if settled is not None:
        session.note({"error_code": response.error_code} if settled else response)
    if not response.error_code and epoch >= 0:
        member.id = response.member_id
        member.advance(response.member_epoch)
        session.founder = None
        if response.assignment is not None:
            member.owned = {each.topic_id: each.partitions for each in response.assignment.topic_partitions}
    return response


def _encoded(owned):
    return [TopicPartitions(topic_id=key, partitions=each) for key, each in owned.items() if isinstance(key, bytes)]


def consumer_join(session, slot, topics, instance=None, assignor=None, again=False, settled=False, version=1):
    """A new client starts in the slot, or `again` the same one joins with its id. A predecessor does not leave."""
    group = session.classic
    is_returning = instance is not None and any(each.group_instance_id == instance for each in group.members)
    if session.waiting and len(group.members) >= MAX_MEMBERS and not is_returning:
        return  # Kafka refuses it, but also ends the waiting joins, which no description shows.
    member = session.slots.get(slot) if again else None
    if member is None or len(member.id) > len(member.client):
        member = session.start_client(slot, instance=instance)
        member.id = member.client if version else ""
    member.topics, member.owned, member.reported = topics, {}, {}
    fields = {"rebalance_timeout_ms": TIMEOUT_MS, "topic_partitions": [], "server_assignor": assignor}
    _send(session, member, 0, settled, version, subscribed_topic_names=session.names(topics), **fields)


def consumer_heartbeat(session, slot, owned="assigned", epoch="current", topics=None, assignor=None, settled=False):
    """`owned` is "assigned", "unchanged" since the last report, or "omitted". `epoch` is "current", "previous" or
    "next". With `topics` the request is a full one."""
    member = session.member(slot)
    if len(member.id) > len(member.client) and not settled:
        return  # A classic member's id is not one that a client of this protocol has.
    if owned == "assigned":
        member.reported = member.owned
    fields = {"topic_partitions": None if owned == "omitted" else _encoded(member.reported)}
    if topics is not None:
        fields |= {"subscribed_topic_names": session.names(topics), "rebalance_timeout_ms": TIMEOUT_MS}
    number = {"current": member.epoch, "previous": member.previous_epoch, "next": member.epoch + 1}[epoch]
    _send(session, member, max(number, 1), settled, server_assignor=assignor, **fields)


def consumer_leave(session, slot, temporarily=False, settled=False):
    _send(session, session.member(slot), -2 if temporarily else -1, settled)


def consumer_restart(session, slot, topics, instance, assignor=None, version=1):
    """The slot's member leaves, temporarily if it is the same instance, and a new client joins."""
    member = session.member(slot)
    consumer_leave(session, slot, instance is not None and member.instance == instance, settled=True)
    consumer_join(session, slot, topics, instance, assignor, settled=True, version=version)


def consumer_regex(session, slot, is_set):
    """Add or drop a regex that matches `REGEX_TOPICS`. Kafka matches it in the background."""
    member, before = session.member(slot), describe(session)
    had = any(each.member_id == member.id and each.subscribed_topic_regex for each in before.members)
    regex = f"{session.prefix}[{REGEX_TOPICS}]" if is_set else ""
    response = _send(session, member, max(member.epoch, 1), True, subscribed_topic_regex=regex)
    if not response.error_code and is_set and not had:
        eventually(lambda: settle(session).group_epoch > before.group_epoch, "a resolved regex", WAIT_S)


def settle(session):
    """All members send heartbeats until the group is stable. Returns its description."""

    def stable():
        ids = {each.member_id for each in describe(session).members}
        for member in session.clients:
            if member.id in ids:
                _send(session, member, member.epoch, None, topic_partitions=_encoded(member.owned))
        group = describe(session)
        return group if not group.members or group.group_state == "Stable" else None

    return eventually(stable, "a stable group", WAIT_S)


def properties(session, group):
    """A description in which each member's partitions are replaced by what any assignor must achieve."""
    seen = session.plain(group)
    owners, sizes, subscriptions = Counter(), [], set()
    for member in seen.get("members", ()):
        matched = REGEX_TOPICS if member.get("subscribed_topic_regex") else ""
        topics = {*member.get("subscribed_topic_names", ()), *matched}
        assignment = member.pop("assignment", {})
        held = [(t["topic_name"], n) for t in assignment.get("topic_partitions", ()) for n in t.get("partitions", ())]
        if "member_type" in member:  # Members of share groups have no target.
            member["has_its_target"] = member.pop("target_assignment", {}) == assignment
        member["has_only_its_topics"] = all(topic in topics for topic, _ in held)
        owners.update(held)
        sizes.append(len(held))
        subscriptions.add(frozenset(topics))
    seen["members"] = sorted(seen.get("members", ()), key=lambda member: member["client_id"])
    seen["owners"] = {f"{topic}{number}": count for (topic, number), count in sorted(owners.items())}
    if len(subscriptions) == 1:
        seen["sizes"] = sorted(sizes)
    return seen
