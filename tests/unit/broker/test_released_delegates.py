"""Released names of the broker that the product does not call give the results of the code that it does call."""

import pytest

from odradek.broker.admin.configs import APPEND, GROUP_RESOURCE, SET
from odradek.broker.api import produce
from odradek.broker.config.group_keys import group_defaults
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.fetching.fetch_session import result_of
from odradek.broker.fetching.standby import Standby
from odradek.broker.groups.consumer import assigning
from odradek.broker.groups.consumer.changes import SetTargetEpoch
from odradek.broker.groups.consumer.update import Update
from odradek.broker.groups.offsets.committer import Committer
from odradek.broker.groups.offsets.group_offsets import CommittedOffset, GroupOffsets, OffsetAndMetadata
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.share.selection import is_acquirable
from odradek.broker.share.window import Run
from odradek.broker.turns import produce as produce_groups
from odradek.broker.turns.calls import call_of
from odradek.controller.zk import paths
from odradek.log.partition.appends import Append
from odradek.log.records.validation import AppendOrigin
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.produce import PartitionProduceData
from tests.support.consumer_groups import CONFIG, Client, consumer_coordinator, group_of
from tests.support.groups import Answer, partition
from tests.support.offset_stores import Store
from tests.support.wire import produce_request
from tests.unit.broker.fetching.test_released_sessions import Sessions, answer, key
from tests.unit.broker.groups.share.harness import Shares
from tests.unit.broker.harness import TP, LeadingBroker
from tests.unit.broker.turns.driven import driven_broker
from tests.unit.log.harness import batch

T0 = partition("t-0")


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("delegates")) as running:
        yield running


class TestGroups:
    def test_commit(self):
        store, results = Store(), Answer()
        store.running.offsets.commit(Committer("g"), {T0: OffsetAndMetadata(5)}, results)
        assert (results.value, store.offset()) == ({T0: E.NONE}, 5)

    def test_appended(self):
        offsets, value = GroupOffsets("g"), OffsetAndMetadata(5)
        offsets.prepare({T0: value})
        offsets.appended(T0, CommittedOffset(11, value))
        assert offsets.committed == {T0: CommittedOffset(11, value)}

    def test_on_transaction_completed(self):
        store, done = Store(), []
        store.commit(5, producer_id=7)
        store.running.core.on_transaction_completed(7, [store.number], True, lambda: done.append(store.offset()))
        store.running.scheduler.tick()
        assert done == [5]

    def test_complete_transaction(self):
        store = Store()
        store.commit(5, producer_id=7)
        store.running.core._commits.complete_transaction(7, {store.number}, True)
        assert store.offset() == 5

    def test_remove_partitions_and_expire(self):
        store = Store()
        store.commit(5)
        store.recreate(0)
        store.running.core.removal.remove_partitions([T0])
        assert (store.running.owned.find("g").offsets.is_empty, store.running.state()) == (True, "Empty")
        store.running.core.removal.expire()
        assert store.running.state() == "Dead"

    def test_find_served(self):
        store = Store()
        store.commit(5)
        assert list(store.running.owned.find_served(["g", "absent"])) == ["g"]

    def test_assign(self):
        coordinator = consumer_coordinator()
        Client(coordinator, "m", "t").join()
        group = group_of(coordinator)
        update = Update(group)
        update.make(SetTargetEpoch(group.epoch - 1))
        assigning.assign(update, CONFIG.assignors)
        assert group.target_epoch == group.epoch

    def test_on_topics_deleted(self):
        shares = Shares()
        assert shares.assigned()
        shares.services.deleted_topics.add(shares.topics.topic_ids["t"])
        shares.topics.set("t", 0)
        shares.share.on_topics_deleted()
        shares.run()
        assert shares.starts == {}

    def test_group_defaults(self):
        config = KafkaConfig({"zookeeper.connect": "none", "group.consumer.session.timeout.ms": "50000"})
        assert group_defaults(config) == {"consumer.session.timeout.ms": 50_000, "consumer.heartbeat.interval.ms": 5000}

    def test_is_acquirable(self):
        assert [is_acquirable(Run(0, 1, change=2), stored) for stored in (1, 2)] == [False, True]


class TestFetchSessions:
    def test_finish_returns_the_answers_that_are_news(self):
        sessions = Sessions()
        session_id = sessions.open(key(0), key(1))
        answers = [(key(0), answer(0)), (key(1), answer(1, high_watermark=11))]
        assert sessions.context(session_id, 1).finish(answers) == (E.NONE, session_id, answers[1:])

    def test_maybe_update_remembers_only_if_it_is_told_to(self):
        sessions = Sessions()
        cached = sessions.context(sessions.open(key(0)), 1).cached_of(key(0))
        news = answer(0, high_watermark=11)
        assert [cached.maybe_update(news, update=update) for update in (False, True, True)] == [True, True, False]

    def test_is_known(self):
        sessions = Sessions()
        context = sessions.context(sessions.open(key(0)), 1)
        known = [context.is_known(key(0), result_of(answer(0, high_watermark=end))) for end in (11, 10)]
        assert known == [False, True]


class TestReplicas:
    @pytest.fixture
    def broker(self, tmp_path):
        made = LeadingBroker(tmp_path, min_isr=2)
        made.lead([1])
        return made

    def test_append_as_leader(self, broker):
        info, _ = broker.partition.append_as_leader(batch(b"a", b"b"), AppendOrigin.CLIENT, 1)
        assert (info.first_offset, info.last_offset, info.last_leader_epoch) == (0, 1, 1)
        with pytest.raises(ApiError) as raised:
            broker.partition.append_as_leader(batch(b"c"), AppendOrigin.CLIENT, -1)
        assert raised.value.code is E.NOT_ENOUGH_REPLICAS

    def test_the_appender_gives_each_append_its_result(self, broker):
        appender, group = broker.manager.appender, [Append(batch(b"a", b"b"), False), Append(batch(b"c"), True)]
        assert appender.append(TP, group, AppendOrigin.CLIENT) == (False, 0)
        results = [appender.result(TP, each, 0) for each in group]
        assert [(each.error, each.base_offset, each.last_offset, each.log_start_offset) for each in results] == [
            (E.NONE, 0, 1, 0),
            (E.NOT_ENOUGH_REPLICAS, -1, -1, -1),
        ]

    def test_let_rest(self, broker, monkeypatch):
        sessions, resting = Sessions(), []
        monkeypatch.setattr(Standby, "let_rest", lambda _, cached, *others: resting.append((cached.key, *others)))
        session_id = sessions.open(key(0), privileged=True)
        context = sessions.manager.context(12, session_id, 1, True, [], [], sessions.names.get, 2)
        context.let_rest(key(0), None)
        context.let_rest(key(0), broker.partition)
        assert resting == [(key(0), broker.partition, 2)]

    def test_sent_and_received_are_counted(self, broker):
        broker.traffic.sent(TP, 2, 100)
        broker.traffic.received(TP, broker.partition, 30)
        names = ("ReplicationBytesOutPerSec", "ReplicationBytesInPerSec")
        assert [broker.metrics.value("kafka.server", "BrokerTopicMetrics", name) for name in names] == [100, 30]


class TestHandlers:
    def test_check_partitions_and_respond(self, broker, monkeypatch):
        broker.create_topic("t")
        requests, client, message = [], broker.client(), produce_request("t", batch(b"v"))
        message.topic_data[0].partition_data.append(PartitionProduceData(index=1, records=batch(b"w")))

        def keep(_broker, _routes, request, *_):
            requests.append(request)
            raise RuntimeError("the test responds")

        monkeypatch.setattr(produce_groups, "admit", keep)
        monkeypatch.setattr(produce_groups, "fail_request", lambda *_: None)
        client.send(message, 11)
        broker.turn(client)
        call = call_of(requests[0], broker.context)
        entries, failed, transactional = produce.check_partitions(call)
        assert ({tp: bytes(records) for tp, records in entries.items()}, transactional) == ({T0: batch(b"v")}, [])
        produce.respond(call, failed, {T0: PartitionAppendResult(E.NONE, 7, 7, -1, 0)})
        results = client.response().responses[0].partition_responses
        assert {each.index: (each.error_code, each.base_offset) for each in results} == {
            0: (E.NONE, 7),
            1: (E.UNKNOWN_TOPIC_OR_PARTITION, -1),
        }

    def test_apply_plain(self, broker):
        admin, name = broker.context.config_admin, "consumer.session.timeout.ms"
        assert admin.apply_plain(GROUP_RESOURCE, "g", [(name, SET, "50000")]) == {name: "50000"}
        with pytest.raises(ApiError, match="not LIST"):
            admin.apply_plain(GROUP_RESOURCE, "g", [(name, APPEND, "1")])

    def test_last_broker_epoch(self, broker):
        zk = broker.context.zk
        assert (zk.last_broker_epoch(1), zk.last_broker_epoch(99)) == (zk.read(paths.broker_id(1))[1].czxid, None)
