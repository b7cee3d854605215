"""Passes each order on, or makes it a dead letter, exactly once: python -m orders.service ADDRESS"""

import logging
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from threading import Event

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

from orders.model import Order
from orders.topics import Topics

log = logging.getLogger(__name__)


def route(message: Message, producer: Producer, topics: Topics) -> None:
    try:
        order = Order.from_json(message.value() or b"")
    except ValueError as error:
        # A record can be too large to copy, so its dead letter is cut short, and says where the original is.
        value, key = message.value(), message.key()
        headers = {"reason": str(error)[:200], "origin": f"{message.partition()}:{message.offset()}"}
        producer.produce(topics.dead_letters, value and value[:900_000], key and key[:10_000], headers={**headers})
    else:
        producer.produce(topics.accepted, order.to_json(), order.id.encode(errors="replace"))


def process(batch: list[Message], consumer: Consumer, producer: Producer, topics: Topics) -> None:
    """Commit the results and the group's offsets in one transaction. If that fails, read the batch again."""
    offsets: dict[int, list[int]] = {}
    for message in batch:
        offsets.setdefault(message.partition() or 0, []).append(message.offset() or 0)
    producer.begin_transaction()
    try:
        for message in batch:
            route(message, producer, topics)
        ends = [TopicPartition(topics.placed, partition, read[-1] + 1) for partition, read in offsets.items()]
        producer.send_offsets_to_transaction(ends, consumer.consumer_group_metadata())
        producer.commit_transaction()
    except KafkaException as error:
        if error.args[0].fatal():
            raise
        log.warning("Repeating %d orders: %s", len(batch), error)
        producer.abort_transaction()
        for partition, read in offsets.items():
            consumer.seek(TopicPartition(topics.placed, partition, read[0]))


def serve(topics: Topics, stop: Event, instance: int = 0) -> None:
    """Run until `stop` is set. Instances that run side by side need different numbers."""
    # Until one of its connections closes, librdkafka can keep waiting for a group's coordinator that has died.
    transactions = {"transactional.id": f"{topics.group}-{instance}", "connections.max.idle.ms": "10000"}
    producer = Producer({**topics.client_config, **transactions})
    producer.init_transactions()
    settings = {"group.id": topics.group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    batch: list[Message] = []
    with closing(Consumer({**topics.client_config, **settings})) as consumer:
        # After a rebalance, the partitions' new owners read the uncommitted orders again.
        consumer.subscribe([topics.placed], on_revoke=lambda *_: batch.clear())
        while not stop.is_set():
            message = consumer.poll(0 if batch else 0.2)
            if message is not None and (error := message.error()):
                if error.fatal():
                    raise KafkaException(error)
                log.warning("The consumer reports: %s", error)
            elif message is not None:
                batch.append(message)
            if batch and (message is None or len(batch) >= 500):
                process(batch, consumer, producer, topics)
                batch.clear()


@contextmanager
def running(topics: Topics) -> Iterator[Future[None]]:
    """Serve in a thread during a `with` block. The future has the service's error, which the block's end raises."""
    stop = Event()
    with ThreadPoolExecutor() as pool:
        service = pool.submit(serve, topics, stop)
        try:
            yield service
        finally:
            stop.set()
            service.result()


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        serve(Topics.from_command_line(__doc__), Event())
