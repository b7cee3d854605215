"""A broker that can have been replaced gives no offset that makes a client go back. Nobody writes in these tests."""

from itertools import count

import pytest

from odradek.broker.replication.leader import isolation
from odradek.controller.topic_names import OFFSETS_TOPIC, TRANSACTION_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.network.protocol.replica_tags import MARK, Isolated, carried
from tests.simulation.isolated.scripted import is_closed
from tests.simulation.real.scripted_site import TP
from tests.simulation.real.test_holds import LATEST
from tests.support import wire

LIMIT_MS = 6_000
SETTINGS = {
    "zookeeper.session.timeout.ms": "18000",
    "offsets.topic.num.partitions": "4",
    "transaction.state.log.num.partitions": "4",
}
ASKED = {
    "OffsetFetch": (lambda site: OffsetFetchRequest(group_id=site.key(0), topics=None), 5, set()),
    "OffsetFetch of several groups": (
        lambda site: OffsetFetchRequest(
            groups=[OffsetFetchRequestGroup(group_id=site.key(0, is_own), topics=None) for is_own in (False, True)]
        ),
        8,
        {E.NOT_COORDINATOR},
    ),
    "FindCoordinator of a group": (lambda site: FindCoordinatorRequest(key=site.key(0)), 3, set()),
    "FindCoordinator of a producer": (
        lambda site: FindCoordinatorRequest(coordinator_keys=[site.key(1)], key_type=1),
        4,
        set(),
    ),
    "Fetch": (lambda site: wire.fetch_request(TP.topic, 5), 12, {E.OFFSET_OUT_OF_RANGE}),
    "Fetch of an old client": (lambda site: wire.fetch_request(TP.topic, 5), 3, {E.OFFSET_OUT_OF_RANGE}),
    "Fetch that opens a session": (
        lambda site: wire.fetch_request(TP.topic, 5, session_epoch=0),
        12,
        {E.OFFSET_OUT_OF_RANGE},
    ),
}
each_request = pytest.mark.parametrize(("make", "version", "codes"), ASKED.values(), ids=ASKED)


@pytest.fixture
def site(start):
    def key(key_type, is_own=True):
        """A group id or a transactional id whose coordinator is broker 1, or is not."""
        for each in (f"key-{number}" for number in count()):
            found = site.answer(site.send(4, FindCoordinatorRequest(key=each, key_type=key_type), 3)).response
            if not found.error_code and (found.node_id == 1) == is_own:
                return each

    site = start(SETTINGS)
    keys = {(kind, is_own): key(kind, is_own) for kind in (0, 1) for is_own in (True, False)}
    site.key = lambda kind, is_own=True: keys[kind, is_own]
    site.pause(1_000)
    for topic in (OFFSETS_TOPIC, TRANSACTION_TOPIC):
        assert len(site.cluster.state_of(TopicPartition(topic, 0)).isr) > 1
    return site


@each_request
def test_it_answers_until_the_limit_and_then_closes_after_a_second(site, make, version, codes):
    site.cut_off(1)
    site.pause(LIMIT_MS - 500)
    assert site.send(1, make(site), version).codes == codes
    site.pause(1_000)
    sent = site.send(1, make(site), version, 700)
    assert (sent.codes, sent.connection.closed) == (None, False)
    site.pause(330)
    assert (is_closed(sent), site.lines) == (True, [])


@each_request
def test_a_sign_within_the_second_brings_the_answer(site, make, version, codes):
    site.cut_off(1)
    site.pause(LIMIT_MS + 600)
    sent = site.send(1, make(site), version, 300)
    assert sent.codes is None
    site.heal()
    assert site.answer(sent).codes == codes


@each_request
def test_a_thawed_broker_needs_no_timer_to_doubt(site, make, version, codes):
    site.patch(isolation.Isolation, "_tick_later", lambda _: None)
    site.pause(500)
    site.cut_off(1)
    site.replace_frozen()
    site.cluster.runtime.resume(site.cluster.brokers[1].process)
    assert site.send(1, make(site), version, 1_000).codes is None


def test_a_consumer_of_the_successors_records_is_sent_there_when_the_broker_returns(site):
    site.isolate()
    site.wait(lambda: site.state.leader != 1)
    assert site.write(b"second", acks=-1, broker=site.state.leader, wait_ms=500).codes == set()
    sent = site.send(1, wire.fetch_request(TP.topic, 2), 12)
    site.heal()
    assert site.answer(sent).codes == {E.NOT_LEADER_OR_FOLLOWER}


def test_all_else_is_served_at_once(site):
    site.create_other([1])
    site.delete_records(1)
    site.isolate()
    served = [
        (FindCoordinatorRequest(key=site.key(0, False)), 3, set()),
        (OffsetFetchRequest(group_id=site.key(0, False), topics=None), 5, {E.NOT_COORDINATOR}),
        (wire.fetch_request(TP.topic, 1), 12, set()),
        (wire.fetch_request(TP.topic, 0), 12, {E.OFFSET_OUT_OF_RANGE}),
        (wire.fetch_request("other", 5), 12, {E.OFFSET_OUT_OF_RANGE}),
        (LATEST, 7, set()),
    ]
    assert [site.send(1, request, version).codes for request, version, _ in served] == [each[2] for each in served]


def test_its_metadata_say_that_it_is_isolated_only_to_our_own_client(site):
    def told(**tags):
        return carried(site.send(1, MetadataRequest(topics=[], **tags), 12).response, Isolated)

    assert told(unknown_tags=MARK) is None
    site.isolate()
    assert (told(unknown_tags=MARK), told()) == (Isolated(broker=1), None)
