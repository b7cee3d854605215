"""The ACL checks of the versions of Produce and the transaction APIs that need the `kafka4` feature."""

import pytest

from odradek.broker.security.acl.bindings import ALLOW, LITERAL, Binding, Entry, Pattern
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.list_transactions import ListTransactionsRequest
from tests.support.acl_matrix import ASKS, GROUP, MINE, TXN
from tests.support.kafka4 import KAFKA4
from tests.support.raw_transactions import settled
from tests.support.wire import batch, fresh_name, produce_request
from tests.unit.broker.requests.driven import driven_broker

SETTINGS = {
    **KAFKA4,
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
}
WRITE_ID = Operation.WRITE, ResourceType.TRANSACTIONAL_ID, TXN
WRITE_TOPIC = Operation.WRITE, ResourceType.TOPIC, MINE


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("acls"), SETTINGS) as running:
        running.create_topic(MINE)
        running.call(FindCoordinatorRequest(key=TXN, key_type=1), 1)
        settled(lambda: running.call(InitProducerIdRequest(transactional_id=TXN, transaction_timeout_ms=1000), 4))
        yield running


def answers(broker, request, version, *grants):
    """What a new user gets without any permission, and after each further one."""
    for topic in (getattr(request, "topic_data", None) or getattr(request, "topics", []))[:1]:
        topic.topic_id = broker.context.metadata_cache.topic_id(MINE)
    user = fresh_name("User:u")
    client = broker.client(user)
    for grant in (None, *grants):
        if grant is not None:
            operation, resource, name = grant
            binding = Binding(Pattern(resource, name, LITERAL), Entry(user, "*", operation, ALLOW))
            assert broker.context.acls.create_acls([binding]) == [None]
        client.send(request, version)
        broker.turn(client)
        yield client.response()


def request_of(api):
    """The last one of the ACL matrix; that of Produce is transactional."""
    return [ask for ask in ASKS if ask.api is api][-1].make(0)


@pytest.mark.parametrize("version", [12, 13])
def test_produce(broker, version):
    def errors(request, *grants):
        return [
            each.responses[0].partition_responses[0].error_code for each in answers(broker, request, version, *grants)
        ]

    assert errors(produce_request(MINE, batch([b"x"])), WRITE_TOPIC) == [E.TOPIC_AUTHORIZATION_FAILED, E.NONE]
    assert errors(request_of(ApiKey.PRODUCE), WRITE_ID, WRITE_TOPIC) == [
        E.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        E.TOPIC_AUTHORIZATION_FAILED,
        E.UNKNOWN_TOPIC_OR_PARTITION,
    ]


@pytest.mark.parametrize("version", [5, 6])
def test_txn_offset_commit(broker, version):
    grants = WRITE_ID, (Operation.READ, ResourceType.GROUP, GROUP), (Operation.READ, ResourceType.TOPIC, MINE)
    found = answers(broker, request_of(ApiKey.TXN_OFFSET_COMMIT), version, *grants)
    assert [each.topics[0].partitions[0].error_code for each in found] == [
        E.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        E.GROUP_AUTHORIZATION_FAILED,
        E.TOPIC_AUTHORIZATION_FAILED,
        E.UNKNOWN_TOPIC_OR_PARTITION,
    ]


def test_end_txn(broker):
    found = [each.error_code for each in answers(broker, request_of(ApiKey.END_TXN), 5, WRITE_ID)]
    assert found == [E.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, E.INVALID_PRODUCER_ID_MAPPING]


def test_write_txn_markers(broker):
    grant = Operation.CLUSTER_ACTION, ResourceType.CLUSTER, "kafka-cluster"
    found = answers(broker, request_of(ApiKey.WRITE_TXN_MARKERS), 2, grant)
    errors = [each.markers[0].topics[0].partitions[0].error_code for each in found]
    assert errors == [E.CLUSTER_AUTHORIZATION_FAILED, E.UNKNOWN_TOPIC_OR_PARTITION]


def test_list_transactions(broker):
    found = answers(broker, ListTransactionsRequest(transactional_id_pattern="t."), 2, WRITE_ID)
    assert [[state.transactional_id for state in each.transaction_states] for each in found] == [[], [TXN]]
