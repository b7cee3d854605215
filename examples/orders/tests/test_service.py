import pytest

from orders import service
from orders.producer import BAD, SAMPLES, send

ORDERS = [order.to_json() for order in SAMPLES[:3]]


def stored(kafka, topic, count):
    kafka.consume(topic, count, timeout=60)  # A transaction's records become visible just after its commit.
    return sorted(record.value for record in kafka.consume(topic))


def test_bad_orders_become_dead_letters(kafka, topics):
    send(topics, ORDERS + BAD)
    with service.running(topics):
        kafka.wait_for_commit(topics.group, topics.placed, timeout=60)
    assert stored(kafka, topics.accepted, len(ORDERS)) == sorted(ORDERS)
    assert stored(kafka, topics.dead_letters, len(BAD)) == sorted(BAD)


def test_a_failed_transaction_loses_and_repeats_nothing(kafka, topics):
    kafka.produce(topics.placed, *ORDERS)
    fault = kafka.inject("TxnOffsetCommit", group=topics.group, error="GROUP_AUTHORIZATION_FAILED")
    with fault, service.running(topics):  # The test also fails if the fault never fires.
        kafka.wait_for_commit(topics.group, topics.placed, timeout=60)
    assert stored(kafka, topics.accepted, len(ORDERS)) == sorted(ORDERS)


@pytest.mark.kafka(security="SASL_PLAINTEXT", cluster_file=["orders/topics.yaml", "orders/users.yaml"])
def test_the_service_has_the_rights_that_it_needs(kafka, topics):
    topics.client_config |= kafka.client_config_of("service")
    kafka.produce(topics.placed, *ORDERS, *BAD)
    with service.running(topics):
        kafka.wait_for_commit(topics.group, topics.placed, timeout=60)
    assert stored(kafka, topics.accepted, len(ORDERS)) == sorted(ORDERS)
