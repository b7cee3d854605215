"""No batch overtakes its producer's refused first batch."""

import pytest

from odradek.broker.requests.produce.overtaking import MAX_REFUSALS
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.produce import PartitionProduceData
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.real import test_full_disks
from tests.simulation.real.brokers import PORT
from tests.simulation.real.full_disks import ROOMY
from tests.simulation.real.scripted_site import TP
from tests.simulation.real.test_full_disks import FULL, PREFERRED
from tests.support import wire

CLOSED = "closed"
site = test_full_disks.site


def numbered(sequence, topic=TP.topic, value=b"v", producer_id=7):
    return wire.produce_request(
        topic, wire.batch([value], producer_id=producer_id, producer_epoch=0, base_sequence=sequence)
    )


class Link:
    """One connection to broker 1."""

    def __init__(self, site):
        host = site.cluster.brokers[1].host
        self.site, self.connection = site, site.run(lambda client: Connection(host, PORT, "link", client.clock))

    def send(self, *requests):
        """All are in flight together. Returns their errors, up to the end of the connection."""

        def exchange(_):
            codes = []
            for request in requests:
                self.connection.send_request(request, 9)
            try:
                for _ in requests:
                    codes.append(self.connection.receive_response().responses[0].partition_responses[0].error_code)
            except ConnectionFailed:
                codes.append(CLOSED)
            return codes

        return self.site.run(exchange)


def delete(site, topic):
    assert site.ask(4, DeleteTopicsRequest(topic_names=[topic], timeout_ms=3_000), 3).responses[0].error_code == 0
    site.cluster.runtime.run_for(1_000)


def create(site, topic):
    site.create_topic(topic_name=topic)
    site.cluster.runtime.run_for(500)


# Each of these begins a refusal, yields its topic and its error, and ends it.


def small_isr(site):
    site.stop(2, 3)
    site.settle(1)
    yield TP.topic, E.NOT_ENOUGH_REPLICAS
    site.start(2, 3)
    site.settle(1, 2, 3)


def full_disks(site):
    site.leave(FULL, 1, 2, 3)
    yield TP.topic, E.NOT_ENOUGH_REPLICAS
    site.leave(ROOMY, 1, 2, 3)


def new_topic(site):
    yield "new", E.UNKNOWN_TOPIC_OR_PARTITION
    create(site, "new")


def recreated_topic(site):
    delete(site, TP.topic)
    yield TP.topic, E.UNKNOWN_TOPIC_OR_PARTITION
    create(site, TP.topic)


def other_leader(site):
    site.stop(1)
    site.start(1)
    site.settle(1, 2, 3)
    yield TP.topic, E.NOT_LEADER_OR_FOLLOWER
    site.elect(PREFERRED)
    site.settle(1, 2, 3)


def refusing(cause, site, *sequences):
    """Returns a connection on which these batches were refused, and their topic, which takes batches again."""
    for topic, error in cause(site):
        link = Link(site)
        assert link.send(*(numbered(each, topic) for each in sequences)) == [error] * len(sequences)
    return link, topic


@pytest.mark.parametrize("cause", [small_isr, full_disks, new_topic, recreated_topic, other_leader])
def test_the_connection_closes_in_place_of_the_append(site, cause):
    link, topic = refusing(cause, site, 0, 1)
    assert link.send(numbered(0, topic, producer_id=8)) == [E.NONE]
    assert link.send(numbered(2, topic)) == [CLOSED]
    assert Link(site).send(*(numbered(each, topic) for each in range(3))) == [E.NONE] * 3


def test_a_producer_that_repeats_its_batches_keeps_its_connection(site):
    link, _ = refusing(small_isr, site, 0, 1)
    assert link.send(*map(numbered, range(3))) == [E.NONE] * 3


def test_so_does_one_that_has_repeated_them_on_another_connection(site):
    link, _ = refusing(other_leader, site, 0)
    assert Link(site).send(numbered(0)) == link.send(numbered(1)) == [E.NONE]


def test_a_producer_that_gives_its_first_batch_up_goes_on_after_one_reconnect(site):
    link, _ = refusing(small_isr, site, 0)
    assert link.send(numbered(1)) == [CLOSED]
    assert Link(site).send(numbered(1), numbered(2)) == [E.NONE] * 2


def test_a_running_producers_first_batch_to_a_recreated_topic_has_any_number(site):
    assert Link(site).send(numbered(0), numbered(1)) == [E.NONE] * 2
    link, _ = refusing(recreated_topic, site, 2)
    assert link.send(numbered(3)) == [CLOSED]
    assert Link(site).send(numbered(2), numbered(3)) == [E.NONE] * 2


def test_a_connection_remembers_a_limited_number_of_refusals_and_still_lets_none_be_overtaken(site):
    request = numbered(0, "new")
    (first,) = request.topic_data[0].partition_data
    indexes = reversed(range(MAX_REFUSALS + 10))
    request.topic_data[0].partition_data = [PartitionProduceData(index=at, records=first.records) for at in indexes]
    link = Link(site)
    assert link.send(request) == [E.UNKNOWN_TOPIC_OR_PARTITION]
    create(site, "new")
    assert link.send(numbered(0), numbered(1)) == [E.NONE] * 2
    assert link.send(numbered(1, "new")) == [CLOSED]
