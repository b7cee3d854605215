"""Held requests on simulated brokers, whose events and time the tests decide. Broker 4 is the controller."""

import logging
from types import SimpleNamespace

import pytest

from odradek.broker.coordinators.groups import loader
from odradek.broker.requests import parking
from odradek.network.protocol.api import API
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from odradek.network.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import Client
from tests.simulation.real.history import History
from tests.simulation.real.scripted_site import CONFIG, TP, Site
from tests.simulation.tiered.run import import_tiering
from tests.support import wire
from tests.support.cluster import KAFKA4

BOUND_MS, AT_ONCE_MS = 1_000, 100
SETTINGS = {
    "auto.create.topics.enable": "true",
    "replica.fetch.backoff.ms": "1000",
    "replica.fetch.wait.max.ms": "500",
    "replica.lag.time.max.ms": "30000",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
}
INIT = InitProducerIdRequest(transactional_id="id", transaction_timeout_ms=60_000)
LATEST = ListOffsetsRequest(
    replica_id=-1, topics=[ListOffsetsTopic(name=TP.topic, partitions=[ListOffsetsPartition(timestamp=-1)])]
)


class Holding(Site):
    def send(self, broker, request, version, wait_ms=AT_ONCE_MS):
        """Returns after `wait_ms`. The result gets its `codes` and `ms` with the response; nothing is retried."""
        client, sent = Client(self.cluster, "client", History(self.cluster.note)), SimpleNamespace(codes=None)

        def work():
            began, sent.connection = client.clock.monotonic_ms(), client.connection(broker)
            try:
                sent.response = client.ask(broker, request, version)
            except ConnectionFailed:
                return
            sent.ms = client.clock.monotonic_ms() - began
            sent.codes = set(API[request.API_KEY].error_codes(sent.response)) - {E.NONE}

        client.work = work
        client.start()
        self.cluster.runtime.run_for(wait_ms)
        return sent

    def answer(self, sent):
        self.wait(lambda: sent.codes is not None)
        return sent

    def once(self, *arguments):
        return self.answer(self.send(*arguments))

    def tell_the_leader_last(self):
        self.cluster.cut("broker-4", "broker-1")
        self.create_topic()

    def delete_topic(self):
        self.once(4, DeleteTopicsRequest(topic_names=[TP.topic], timeout_ms=AT_ONCE_MS), 5)

    def end_without_markers(self):
        """A transaction is committed, and a follower keeps its marker from being replicated."""
        self.create_topic()
        self.once(4, FindCoordinatorRequest(key="group"), 3)
        self.coordinator = self.once(4, FindCoordinatorRequest(key="id", key_type=1), 3).response.node_id
        given = self.once(self.coordinator, INIT, 4).response
        ids = {"transactional_id": "id", "producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
        added = ids | {"topics": [AddPartitionsToTxnTopic(name=TP.topic, partitions=[0])]}
        self.requests = {
            "add": AddPartitionsToTxnRequest(**{f"v3_and_below_{name}": value for name, value in added.items()}),
            "offsets": AddOffsetsToTxnRequest(**ids, group_id="group"),
            "end": EndTxnRequest(**ids, committed=True),
            "init": INIT,
        }
        assert not self.answer(self.transact("add")).codes
        self.cluster.cut(f"broker-{2 if self.coordinator == 3 else 3}", "broker-1")
        assert not self.answer(self.transact("end")).codes

    def transact(self, name):
        return self.send(self.coordinator, self.requests[name], 3)

    def final_transaction(self):
        self.cluster.heal()
        self.cluster.runtime.run_for(BOUND_MS)
        return self.cluster.brokers[self.coordinator].server.context.txn_coordinator.store.lookup("id")[1]


@pytest.fixture
def site(request, tmp_path, caplog):
    import_tiering()
    caplog.set_level(logging.CRITICAL)
    with Cluster(0, tmp_path, 4, CONFIG | SETTINGS | getattr(request, "param", {})) as cluster:
        site = Holding(cluster, cluster.patch)
        site.start(4, 1, 2, 3)
        cluster.runtime.run_for(AT_ONCE_MS)
        yield site


def metadata(name):
    return MetadataRequest(topics=[MetadataRequestTopic(name=name)], allow_auto_topic_creation=True)


def first_batch(sequence=0):
    return wire.produce_request(TP.topic, wire.batch([b"a"], producer_id=7, producer_epoch=0, base_sequence=sequence))


@pytest.mark.parametrize("name", ["add", "offsets", "init"])
def test_the_next_transaction_waits_for_the_markers(site, name):
    site.end_without_markers()
    held = site.transact(name)
    assert held.codes is None
    site.cluster.heal()
    assert (site.answer(held).codes, held.ms < BOUND_MS) == (set(), True)


def test_only_one_request_waits_for_markers_that_stay_away(site):
    site.end_without_markers()
    answers = [site.answer(site.transact(name)) for name in ("add", "add", "init", "init")]
    assert all(each.codes == {E.CONCURRENT_TRANSACTIONS} for each in answers)
    assert [each.ms // AT_ONCE_MS for each in answers] == [10, 0, 0, 0]


def test_a_later_end_txn_keeps_a_held_request_from_opening_a_transaction(site):
    site.end_without_markers()
    held, _ = site.transact("add"), site.transact("end")
    assert held.codes == {E.CONCURRENT_TRANSACTIONS}
    assert site.final_transaction().state.name == "COMPLETE_COMMIT"


def test_a_held_init_does_not_fence_its_successor(site):
    site.end_without_markers()
    stale, successor = site.transact("init"), site.transact("init")
    assert stale.codes == {E.CONCURRENT_TRANSACTIONS}
    assert site.final_transaction().producer_epoch == successor.response.producer_epoch == 1


@pytest.mark.parametrize("name", ["add", "init"])
def test_a_held_request_ends_with_its_connection(site, name):
    site.end_without_markers()
    site.transact(name).connection.close()
    site.cluster.runtime.run_for(AT_ONCE_MS)
    assert site.final_transaction().state.name == "COMPLETE_COMMIT"


def test_first_requests_to_a_new_cluster_get_no_error(site):
    assert not site.once(1, metadata("new"), 9).codes
    assert not site.once(2, InitProducerIdRequest(transactional_id=None), 4).codes
    assert not site.once(3, FindCoordinatorRequest(key="group"), 3).codes


def test_a_request_waits_for_its_coordinators_load(site):
    def load(*arguments, real=loader.load):
        site.cluster.runtime.sleep(300)
        return real(*arguments)

    site.patch(loader, "load", load)
    coordinator = site.once(3, FindCoordinatorRequest(key="group"), 3).response.node_id
    fetched = site.once(coordinator, OffsetFetchRequest(group_id="group", topics=None), 7)
    assert (fetched.codes, AT_ONCE_MS < fetched.ms < BOUND_MS) == (set(), True)
    elsewhere = site.send(coordinator % 4 + 1, OffsetFetchRequest(group_id="group", topics=None), 7)
    assert elsewhere.codes == {E.NOT_COORDINATOR}


def test_only_one_creation_waits_while_the_controller_is_silent(site):
    site.cluster.cut("broker-4", "broker-1")
    answers = [site.once(1, metadata(name), 9) for name in ("one", "two", "one")]
    assert all(each.codes == {E.LEADER_NOT_AVAILABLE} for each in answers)
    assert [each.ms // AT_ONCE_MS for each in answers] == [10, 0, 0]
    site.cluster.heal()
    site.cluster.runtime.run_for(BOUND_MS)
    assert not site.once(1, metadata("three"), 9).codes


def test_a_leader_that_is_told_last_holds_every_request_for_the_topic(site):
    site.tell_the_leader_last()
    plain = wire.produce_request(TP.topic, wire.batch([b"a"]), acks=1)
    held = [site.send(1, each, 7) for each in (first_batch(5), plain, LATEST, metadata(TP.topic))]
    site.cluster.heal()
    assert [site.answer(each).codes for each in held] == [set()] * 4
    assert held[0].ms < BOUND_MS, "the followers have not backed off"


def test_clients_that_ask_for_a_missing_topic_together_all_get_it(site):
    sent = [site.send(broker, metadata("new"), 9, wait_ms=0) for broker in (1, 1, 1, 1, 2)]
    assert not any(site.answer(each).codes for each in sent)


def test_metadata_never_waits_for_a_deletion(site):
    site.create_topic()
    site.cluster.cut("broker-4", "broker-3")
    site.delete_topic()
    sent = [site.send(broker, metadata(TP.topic), 9, wait_ms=0) for broker in (1, 1, 1, 1, 2)]
    assert all(site.answer(each).codes and each.ms < AT_ONCE_MS for each in sent)


def test_only_a_writer_waits_for_a_deleted_name_and_only_once(site):
    site.create_topic()
    site.delete_topic()
    answers = [site.once(1, each, 7) for each in (LATEST, first_batch(5), first_batch(5))]
    assert all(each.codes == {E.UNKNOWN_TOPIC_OR_PARTITION} for each in answers)
    assert [each.ms // AT_ONCE_MS for each in answers] == [0, 10, 0]


def test_a_writer_that_has_waited_in_vain_costs_no_other_its_first_batch(site):
    plain = wire.produce_request(TP.topic, wire.batch([b"a"]), acks=1)

    def write_thrice(client):
        began = client.clock.monotonic_ms()
        for _ in range(3):
            client.ask(1, plain, 9)
        return (client.clock.monotonic_ms() - began) // BOUND_MS

    assert site.run(write_thrice) == 1
    site.tell_the_leader_last()
    held = [site.send(1, each, 9) for each in (first_batch(), plain)]
    site.cluster.heal()
    assert [site.answer(each).codes for each in held] == [set(), set()]


@pytest.mark.parametrize("site", [KAFKA4], indirect=True)
@pytest.mark.parametrize("is_recreated", [False, True])
def test_nothing_waits_for_a_deleted_id(site, is_recreated):
    site.create_topic()
    request = first_batch()
    request.topic_data[0].topic_id = site.once(4, metadata(TP.topic), 12).response.topics[0].topic_id
    site.delete_topic()
    if is_recreated:
        site.create_topic()
    assert site.send(1, request, 13).codes == {E.UNKNOWN_TOPIC_ID}


def write_unacknowledged(connection, *topics):
    for topic in topics:
        connection.send_request(wire.produce_request(topic, wire.batch([b"a"]), acks=0), 9, answered=False)


def test_an_unacknowledged_writer_learns_of_a_deletion_at_once_also_after_it_reconnects(site):
    def outcome(client):
        connection, began = client.connection(1), client.clock.monotonic_ms()
        write_unacknowledged(connection, TP.topic)
        client.pause(AT_ONCE_MS)
        try:
            connection.call(LATEST, 7)
        except ConnectionFailed:
            return "closed", (client.clock.monotonic_ms() - began) // AT_ONCE_MS
        return "open"

    def work(client):
        client.ask(1, LATEST, 7)
        client.ask(4, DeleteTopicsRequest(topic_names=[TP.topic], timeout_ms=BOUND_MS), 5)
        client.pause(AT_ONCE_MS)
        return [outcome(client) for _ in range(3)]

    site.create_topic()
    assert site.run(work) == [("closed", 1)] * 3


def test_a_new_connection_waits_for_a_deleted_name_to_return(site):
    site.create_topic()
    site.delete_topic()
    site.tell_the_leader_last()
    site.run(lambda client: write_unacknowledged(client.connection(1), TP.topic) or client.pause(AT_ONCE_MS) or True)
    site.cluster.heal()
    site.cluster.runtime.run_for(BOUND_MS)
    assert site.log(1).log_end_offset == 1


def test_writers_to_a_missing_topic_wait_once(site):
    answers = [site.once(1, *each) for each in [(LATEST, 7), (first_batch(), 9)] * 2]
    assert all(each.codes == {E.UNKNOWN_TOPIC_OR_PARTITION} for each in answers)
    assert [each.ms // AT_ONCE_MS for each in answers] == [10, 10, 0, 0]


def test_no_write_waits_for_an_illegal_name(site):
    for name in ("a b", "..", "", "x" * 250):
        assert site.send(1, wire.produce_request(name, wire.batch([b"a"])), 9).codes == {E.UNKNOWN_TOPIC_OR_PARTITION}


def test_a_connection_waits_for_only_three_missing_topics(site):
    def work(client):
        began = client.clock.monotonic_ms()
        for number in range(10):
            request = first_batch()
            request.topic_data[0].name = f"missing-{number}"
            client.ask(1, request, 9)
        return (client.clock.monotonic_ms() - began) // BOUND_MS

    assert site.run(work) == 3


def test_unacknowledged_writes_behind_an_expired_hold_are_stored(site):
    def work(client):
        connection = client.connection(1)
        write_unacknowledged(connection, *["missing", TP.topic] * 20)
        client.pause(3 * BOUND_MS)
        with pytest.raises(ConnectionFailed):
            connection.call(LATEST, 7)
        return True

    site.create_topic()
    site.run(work)
    assert site.log(1).log_end_offset == 20


def test_consumers_that_start_together_all_find_their_coordinator(site):
    sent = [site.send(broker, FindCoordinatorRequest(key="group"), 3, wait_ms=0) for broker in (1, 1, 1, 1, 2)]
    assert not any(site.answer(each).codes for each in sent)


@pytest.mark.parametrize(("limit", "value"), [("REQUEST_BYTES", 40 << 20), ("MAX_BYTES", 150)])
def test_a_request_beyond_a_limit_is_not_held(site, limit, value):
    site.patch(parking, limit, value)
    first, second = site.send(1, first_batch(), 9), site.send(1, first_batch(), 9)
    assert (first.codes, second.codes) == (None, {E.UNKNOWN_TOPIC_OR_PARTITION})
    site.answer(first)
    assert not site.once(1, metadata("new"), 9).codes


def test_a_denied_request_never_waits(site):
    denies = SimpleNamespace(allows_everything=False, authorize=lambda *_, **__: False)
    site.cluster.brokers[1].server.context.authorizer = denies
    for request, version in ((first_batch(), 9), (LATEST, 7), (metadata("new"), 9)):
        assert site.send(1, request, version).codes == {E.TOPIC_AUTHORIZATION_FAILED}
    assert site.send(1, FindCoordinatorRequest(key="group"), 3).codes == {E.GROUP_AUTHORIZATION_FAILED}


def test_only_one_change_waits_for_a_listener_that_hangs(site):
    site.create_topic()
    logs, runtime = site.cluster.brokers[4].server.log_manager, site.cluster.runtime
    logs.update_topic_config = lambda *_: runtime.sleep(10_000)
    resource = AlterConfigsResource(
        resource_type=2, resource_name=TP.topic, configs=[AlterableConfig(name="segment.ms", value="99999")]
    )
    answers = [site.once(4, IncrementalAlterConfigsRequest(resources=[resource]), 1) for _ in range(2)]
    assert [(each.codes, each.ms // AT_ONCE_MS) for each in answers] == [(set(), 10), (set(), 0)]


@pytest.mark.parametrize("site", [{"odradek.request.hold.max.ms": "0"}], indirect=True)
def test_a_bound_of_zero_gives_kafkas_responses(site):
    assert site.send(1, first_batch(), 9).codes == {E.UNKNOWN_TOPIC_OR_PARTITION}
    assert site.send(1, metadata("new"), 9).codes == {E.LEADER_NOT_AVAILABLE}
    assert site.send(1, FindCoordinatorRequest(key="group"), 3).codes == {E.COORDINATOR_NOT_AVAILABLE}
