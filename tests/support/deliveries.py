"""One record through confluent-kafka."""

from confluent_kafka import KafkaException


def delivery_error(producer, topic, value, timeout_s=40):
    """None if the record was written. If a refusal of the topic's metadata comes first, `produce` itself raises it."""
    errors = []
    try:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    except KafkaException as refusal:
        return refusal.args[0]
    assert producer.flush(timeout_s) == 0
    return errors[0]
