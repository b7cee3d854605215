"""Share groups. Members fetch partition 0 of topic x. Their assignments are compared by their properties."""

from odradek.network.protocol.messages import alter_share_group_offsets as alter
from odradek.network.protocol.messages import delete_share_group_offsets as delete
from odradek.network.protocol.messages import describe_share_group_offsets as describing
from odradek.network.protocol.messages import incremental_alter_configs as configs
from odradek.network.protocol.messages import share_acknowledge, share_fetch
from odradek.network.protocol.messages.share_group_describe import ShareGroupDescribeRequest
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from tests.differential.session import WAIT_S, error_codes
from tests.differential.steps import cluster, consumer
from tests.differential.steps.offsets import by_topic
from tests.support import wire
from tests.support.polling import eventually
from tests.support.share_member import GROUP_RESOURCE, RELEASE, RENEW


def describe(session):
    return session.admin(ShareGroupDescribeRequest(group_ids=[session.group]), 1).groups[0]


def offsets_request(session, partitions=None):
    kind = describing.DescribeShareGroupOffsetsRequestTopic
    topics = partitions and [kind(topic_name=session.name(t), partitions=each) for t, each in by_topic(partitions)]
    group = describing.DescribeShareGroupOffsetsRequestGroup(group_id=session.group, topics=topics)
    return describing.DescribeShareGroupOffsetsRequest(groups=[group])


def start_at_earliest(session):
    change = configs.AlterableConfig(name="share.auto.offset.reset", value="earliest")
    resource = configs.AlterConfigsResource(resource_type=GROUP_RESOURCE, resource_name=session.group, configs=[change])
    session.note(session.admin(configs.IncrementalAlterConfigsRequest(resources=[resource]), 1))
    cluster.await_metadata(session)
    cluster.await_metadata(session)


def share_join(session, slot, topics):
    member = session.start_client(slot)
    member.id = member.client
    _heartbeat(session, member, 0, topics)


def share_heartbeat(session, slot, topics=None, epoch="current"):
    member = session.member(slot)
    number = {"current": member.epoch, "previous": member.previous_epoch, "next": member.epoch + 1}[epoch]
    _heartbeat(session, member, max(number, 1), topics)


def share_leave(session, slot):
    """The member releases its records, closes its share session and leaves."""
    member = session.member(slot)
    if member.session_epoch:
        acknowledge(session, slot, [RELEASE], len(member.acquired), closes=True)
    _heartbeat(session, member, -1, None)


def _heartbeat(session, member, epoch, topics):
    request = ShareGroupHeartbeatRequest(
        group_id=session.group, member_id=member.id, member_epoch=epoch, subscribed_topic_names=session.names(topics)
    )
    response = session.call(request, 1, member.client)
    seen = session.plain(response)
    seen.pop("assignment", None)
    if topics is not None and response.assignment is not None:
        seen["has_partitions"] = bool(response.assignment.topic_partitions)
    session.seen.append(seen)
    if not response.error_code and epoch >= 0:
        member.advance(response.member_epoch)
        _await_state(session)


def change_topics(session, change, options):
    """A step of `cluster`, and a heartbeat: Kafka initializes new partitions only then, Odradek at any time."""
    getattr(cluster, change)(session, **options)
    if members := sorted(each.member_id for each in describe(session).members):
        member = session.member_by_id(members[0])
        request = ShareGroupHeartbeatRequest(group_id=session.group, member_id=member.id, member_epoch=member.epoch)
        for _ in range(2):
            member.advance(session.admin(request, 1).member_epoch)
            request.member_epoch = member.epoch
            _await_state(session)


def _await_state(session):
    """A heartbeat initializes the state of subscribed partitions in the background."""
    topics = {name[-1] for member in describe(session).members for name in member.subscribed_topic_names}
    wanted = {(session.topic_id(t), number) for t in topics for number in range(session.partitions.get(t, 0))}

    def is_initialized():
        (group,) = session.admin(offsets_request(session), 1).groups
        return wanted <= {(topic.topic_id, each.partition_index) for topic in group.topics for each in topic.partitions}

    eventually(is_initialized, "the state of the share-partitions", WAIT_S)


def _is_reader(session, member):
    members = describe(session).members
    topics = [t for each in members if each.member_id == member.id for t in each.assignment.topic_partitions]
    subscribes = any(
        each.member_id == member.id and session.name("x") in each.subscribed_topic_names for each in members
    )
    return bool(topics) and subscribes


def share_fetch_records(session, slot, produced, max_records, exactly=False):
    """Produce a batch, so that there is something to acquire, and fetch. `exactly` is the record-limit mode."""
    member = session.member(slot)
    if not _is_reader(session, member):
        return
    session.admin(wire.produce_request(session.name("x"), wire.batch([b"job"] * produced)), 11)
    request = share_fetch.ShareFetchRequest(
        group_id=session.group,
        member_id=member.id,
        share_session_epoch=member.session_epoch,
        max_wait_ms=WAIT_S * 500,
        min_bytes=1,
        max_records=max_records,
        batch_size=max_records,
        share_acquire_mode=int(exactly),
        topics=[share_fetch.FetchTopic(topic_id=session.topic_id("x"), partitions=[share_fetch.FetchPartition()])],
    )
    response = session.ask(request, 2, member.client)
    if not response.error_code:
        member.session_epoch += 1
    for partition in [each for topic in response.responses for each in topic.partitions]:
        member.acquired += [
            n for each in partition.acquired_records for n in range(each.first_offset, each.last_offset + 1)
        ]


def acknowledge(session, slot, types, count, foreign=False, epochs_ago=0, closes=False):
    """Acknowledge the member's first `count` records with the types in turn, or a `foreign` record: offset 0."""
    member = session.member(slot)
    offsets = [0] if foreign else sorted(member.acquired)[:count]
    batches = [
        share_acknowledge.AcknowledgementBatch(first_offset=n, last_offset=n, acknowledge_types=[types[n % len(types)]])
        for n in offsets
    ]
    partition = share_acknowledge.AcknowledgePartition(acknowledgement_batches=batches)
    topic = share_acknowledge.AcknowledgeTopic(topic_id=session.topic_id("x"), partitions=[partition])
    request = share_acknowledge.ShareAcknowledgeRequest(
        group_id=session.group,
        member_id=member.id,
        share_session_epoch=-1 if closes else max(member.session_epoch - epochs_ago, 0),
        is_renew_ack=RENEW in types,
        topics=[topic] if batches else [],
    )
    response = session.ask(request, 2, member.client)
    if not response.error_code:
        member.session_epoch = 0 if closes else member.session_epoch + 1
    if not any(error_codes(response)) and RENEW not in types:
        member.acquired = [each for each in member.acquired if each not in offsets]


def describe_share_group(session, partitions=None):
    """The user's view of the offsets, and whether the user may describe the group."""
    session.ask(offsets_request(session, partitions), 1)
    request = ShareGroupDescribeRequest(group_ids=[session.group], include_authorized_operations=True)
    (group,) = session.call(request, 1).groups
    session.note({"error_code": group.error_code, "operations": group.authorized_operations})


def alter_share_offsets(session, partitions):
    """Rewind to offset 0."""
    kind = alter.AlterShareGroupOffsetsRequestPartition
    topics = [
        alter.AlterShareGroupOffsetsRequestTopic(
            topic_name=session.name(topic), partitions=[kind(partition_index=n, start_offset=0) for n in numbers]
        )
        for topic, numbers in by_topic(partitions)
    ]
    session.ask(alter.AlterShareGroupOffsetsRequest(group_id=session.group, topics=topics), 0)


def delete_share_offsets(session, topics):
    wanted = [delete.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in session.names(topics)]
    session.ask(delete.DeleteShareGroupOffsetsRequest(group_id=session.group, topics=wanted), 0)


def properties(session):
    """The group's description. Once all members have their targets, it says which partitions have a reader."""
    group = describe(session)
    seen = consumer.properties(session, group)
    owners = seen.pop("owners")
    seen.pop("sizes", None)
    if all(member.member_epoch == group.group_epoch for member in group.members):
        seen["assigned"] = list(owners)
    return seen
