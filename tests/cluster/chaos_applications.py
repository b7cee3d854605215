"""Thirteen small applications, each with one common bug that `has_bug` turns on, and their tests.

The clients keep their default timeouts and intervals.
"""

import asyncio
import contextlib
import time
from functools import partial

from aiokafka import AIOKafkaConsumer, ConsumerRebalanceListener
from aiokafka.errors import CommitFailedError
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

ORDERS = [b"%d" % number for number in range(6)]
PATIENCE_S = 60


def stored(kafka, topic):
    return [each.value for each in kafka.consume(topic)]


def run_until(step, is_done, state=str):
    deadline = time.monotonic() + PATIENCE_S
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"the application did not finish {state()}")
        step()


def shop(bug, kafka, name, protocol, has_bug):
    """Sends three orders. When librdkafka bootstraps again, it sometimes resends one, whatever `retries` says."""
    settings = {"log_level": 0, "metadata.recovery.strategy": "none"}
    producer = Producer(kafka.client_config | settings | (bug if has_bug else {"enable.idempotence": True}))
    for order in ORDERS[:3]:
        producer.produce(name, order)
        assert producer.flush(PATIENCE_S) == 0
    if has_bug and bug.get("acks") == 0:
        kafka.consume(name, 3, timeout=5)
    assert stored(kafka, name) == ORDERS[:3]


def consumer_of(kafka, name, protocol, **more):
    settings = {"group.id": name, "client.id": name, "group.protocol": protocol, "log_level": 0, **more}
    return Consumer({**kafka.client_config, **settings, "enable.auto.commit": False, "auto.offset.reset": "earliest"})


class Billing:
    """Books orders in batches. It remembers those whose commit has failed, because they will come again."""

    def __init__(self, consumer, topic, batch_size, bug):
        self.consumer, self.batch_size, self.bug = consumer, batch_size, bug
        self.ledger, self.batch, self.uncommitted = [], [], set()
        consumer.subscribe([topic], on_revoke=self.on_revoke, on_lost=self.on_revoke)

    def on_revoke(self, *_):
        if self.bug != "keeps its batch":
            self.batch.clear()

    def step(self):
        message = self.consumer.poll(0.2)
        if message is not None and message.error() is None:
            self.batch.append(message)
            if self.bug == "commits first":
                self.commit()
        if len(self.batch) >= self.batch_size:
            known = set() if self.bug == "books again" else self.uncommitted
            self.ledger += [each.value() for each in self.batch if each.offset() not in known]
            if self.bug != "never commits":
                self.commit()
            self.batch.clear()

    def commit(self):
        try:
            self.consumer.commit(self.batch[-1], asynchronous=False)
        except KafkaException:
            if self.bug == "does not catch":
                raise
            self.uncommitted.update(each.offset() for each in self.batch)


def billing(bug, batch_size, kafka, name, protocol, has_bug):
    kafka.produce(name, *ORDERS)
    with contextlib.closing(consumer_of(kafka, name, protocol)) as consumer:
        application = Billing(consumer, name, batch_size, bug if has_bug else None)

        def has_read_all():
            return ORDERS[-1] in application.ledger + [each.value() for each in application.batch]

        run_until(application.step, lambda: has_read_all() or len(application.ledger) >= len(ORDERS))
    assert application.ledger == ORDERS, (name, application.ledger)


def pricing(bug, kafka, name, protocol, has_bug):
    """Copies each order to another topic exactly once."""
    bug, output, done = bug if has_bug else None, f"{name}-out", []
    kafka.create_topic(output)
    kafka.produce(name, *ORDERS)
    producer = Producer({**kafka.client_config, "transactional.id": name, "log_level": 0})
    producer.init_transactions(PATIENCE_S)

    def step():
        message = consumer.poll(0.2)
        if message is None or message.error() is not None:
            return
        producer.begin_transaction()
        producer.produce(output, message.value())
        try:
            if bug != "commits outside":
                offsets = [TopicPartition(name, 0, message.offset() + 1)]
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), PATIENCE_S)
            producer.commit_transaction(PATIENCE_S)
        except KafkaException as error:
            if bug == "does not abort" or not error.args[0].txn_requires_abort():
                raise
            producer.abort_transaction(PATIENCE_S)
            with contextlib.suppress(KafkaException):  # it has lost the partition
                consumer.seek(TopicPartition(name, 0, message.offset()))
            time.sleep(0.2)
            return
        done.append(message.value())
        if bug == "commits outside":
            with contextlib.suppress(KafkaException):
                consumer.commit(message, asynchronous=False)

    with contextlib.closing(consumer_of(kafka, name, protocol)) as consumer:
        consumer.subscribe([name])
        run_until(step, lambda: ORDERS[-1] in done)
    assert [each.value for each in kafka.consume(output, len(done))] == ORDERS


def relay(kafka, name, protocol, has_bug):
    """Sends the orders of an outbox, and removes those that are sent."""
    outbox = ORDERS[:3]
    producer = Producer({**kafka.client_config, "enable.idempotence": True, "log_level": 0})

    def step():
        errors = []
        producer.produce(name, outbox[0], on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(PATIENCE_S) == 0
        if has_bug or errors[0] is None:
            del outbox[0]

    run_until(step, lambda: not outbox)
    assert stored(kafka, name) == ORDERS[:3]


def checkpoints(kafka, name, protocol, has_bug):
    """Reads two partitions, and stores its positions in both after each order."""
    kafka.create_topic(topic := f"{name}-wide", 2)
    for partition in range(2):
        kafka.produce(topic, *ORDERS[partition::2], partition=partition)
    positions, seen = {}, set()

    def forget(_, partitions):
        for each in () if has_bug else partitions:
            positions.pop(each.partition, None)

    def step():
        if (message := consumer.poll(0.2)) is not None and message.error() is None:
            seen.add(message.value())
            positions[message.partition()] = message.offset() + 1
            for position in positions.items():
                consumer.store_offsets(offsets=[TopicPartition(topic, *position)])

    with contextlib.closing(consumer_of(kafka, name, protocol, **{"enable.auto.offset.store": False})) as consumer:
        consumer.subscribe([topic], on_revoke=forget, on_lost=forget)
        run_until(step, lambda: seen == set(ORDERS), lambda: (seen, consumer.position(consumer.assignment())))


async def stop_aiokafka(consumer):
    """aiokafka 0.15 raises, and leaves its connections open, if `stop` interrupts the pause after a broken fetch."""
    try:
        await consumer.stop()
    except asyncio.CancelledError:
        await consumer._client.close()


async def async_checkpoints(kafka, name, has_bug):
    """The same in a task on aiokafka, which commits its positions."""
    await kafka.aio.create_topic(topic := f"{name}-wide", 2)
    positions, seen = {}, set()

    class Listener(ConsumerRebalanceListener):
        def on_partitions_revoked(self, revoked):
            for each in () if has_bug else revoked:
                positions.pop(each, None)

        def on_partitions_assigned(self, assigned):
            pass

    async def work():
        while seen != set(ORDERS):
            for partition, records in (await consumer.getmany(timeout_ms=200, max_records=1)).items():
                seen.add(records[0].value)
                positions[partition] = records[0].offset + 1
                with contextlib.suppress(CommitFailedError):
                    await consumer.commit(dict(positions))

    settings = {"group_id": name, "client_id": name, "enable_auto_commit": False, "auto_offset_reset": "earliest"}
    consumer = AIOKafkaConsumer(bootstrap_servers=kafka.bootstrap_servers, **settings)
    consumer.subscribe([topic], listener=Listener())
    try:
        await consumer.start()
        task = asyncio.create_task(work())
        await kafka.aio.wait_for_assignment(name)
        for partition in range(2):
            await kafka.aio.produce(topic, *ORDERS[partition::2], partition=partition)
        await asyncio.wait_for(task, PATIENCE_S)
    finally:
        await stop_aiokafka(consumer)


PRODUCERS = {
    "a producer without retries": partial(shop, {"retries": 0}),
    "a producer without idempotence": partial(shop, {"enable.idempotence": False}),
    "a producer without acknowledgements": partial(shop, {"acks": 0}),
}
CONSUMERS = {
    "a consumer that never commits": partial(billing, "never commits", 1),
    "a commit without error handling": partial(billing, "does not catch", 1),
    "processing that is not safe to repeat": partial(billing, "books again", 1),
    "a batch that outlives its partitions": partial(billing, "keeps its batch", len(ORDERS)),
    "a commit before the processing": partial(billing, "commits first", len(ORDERS)),
    "a transaction that is never aborted": partial(pricing, "does not abort"),
    "offsets outside the transaction": partial(pricing, "commits outside"),
    "an offset stored for a lost partition": checkpoints,
}
CASES = {(name, "classic"): each for name, each in PRODUCERS.items()}
CASES |= {(name, protocol): each for name, each in CONSUMERS.items() for protocol in ("classic", "consumer")}
CASES["an offset committed for a lost partition", "classic"] = lambda kafka, name, _, has_bug: asyncio.run(
    async_checkpoints(kafka, name, has_bug)
)
RELAYS = {("a relay that ignores delivery reports", "classic"): relay}
"""They need the kind failed-delivery, which the other applications do not survive."""
