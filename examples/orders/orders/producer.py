"""Writes sample orders: python -m orders.producer ADDRESS"""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

from confluent_kafka import KafkaError, KafkaException, Producer

from orders.model import Order
from orders.topics import Topics

# The samples span less time than the job's watermark allows, so none is late, in whichever order they arrive.
START = datetime(2026, 1, 1, 12, tzinfo=UTC)
SAMPLES = [
    Order(f"order-{n}", START + timedelta(seconds=n / 2), ("CZ", "DE")[n % 2], 100 + n * 7919 % 9900)
    for n in range(360)
]
BAD = [b"not JSON", b'{"id": "incomplete"}', Order("refund", START, "CZ", -500).to_json()]
# This order moves the watermark past the samples, which closes their windows. Its own window stays open.
FINAL = Order("final", START + timedelta(hours=1), "CZ", 100)


def send(topics: Topics, values: Iterable[bytes]) -> None:
    """Return once every value is stored, or raise KafkaException."""
    # With idempotence, a retry cannot store an order twice. Without stickiness, even a few orders use all partitions.
    producer = Producer({**topics.client_config, "enable.idempotence": True, "sticky.partitioning.linger.ms": 0})
    reports: list[KafkaError | None] = []
    for value in values:
        while True:
            try:
                producer.produce(topics.placed, value, on_delivery=lambda error, _: reports.append(error))
                break
            except BufferError:  # The queue is full until `poll` has served some reports.
                producer.poll(1)
    producer.flush()  # This also returns if deliveries have failed. Only the reports tell.
    if errors := [error for error in reports if error is not None]:
        raise KafkaException(errors[0])


if __name__ == "__main__":
    topics = Topics.from_command_line(__doc__)
    send(topics, [*(order.to_json() for order in SAMPLES), *BAD])
    print(f"Sent {len(SAMPLES)} orders and {len(BAD)} bad ones.")
    input("Once the service and the job are running, press Enter to send the order that closes their windows. ")
    send(topics, [FINAL.to_json()])
