"""The application of docs/start/faults.md with aiokafka. `RUNNING` has the clients that a test has left open."""

import asyncio
import contextlib

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, errors

LOOP = asyncio.new_event_loop()
RUNNING = []


def run(awaitable):
    return asyncio.run_coroutine_threadsafe(awaitable, LOOP).result(60)


async def started(kind, config, **settings):
    client = kind(bootstrap_servers=config["bootstrap.servers"], **settings)
    RUNNING.append(client)
    await client.start()
    return client


class Orders:
    def __init__(self, config, topic, transactional_id=None):
        self.topic = topic
        safety = {"enable_idempotence": True}
        self.producer = run(started(AIOKafkaProducer, config, transactional_id=transactional_id, **safety))
        if transactional_id:
            run(self.producer.begin_transaction())

    def place(self, order, partition=0, timeout=30):
        async def send():
            delivery = await self.producer.send(self.topic, order, partition=partition)
            _, left = await asyncio.wait([delivery], timeout=timeout)
            if left:
                raise TimeoutError("the order may or may not be stored")
            if delivery.done() and delivery.exception():
                raise RuntimeError("the order was rejected")

        run(send())

    def commit(self):
        try:
            run(self.producer.commit_transaction())
        except errors.KafkaError as error:
            raise RuntimeError("another instance has taken over") from error


class Billing(ConsumerRebalanceListener):
    def __init__(self, config, topic, ledger):
        self.ledger, self.pending, self.dead_letters, self.assignments = ledger, [], [], 0
        settings = {"group_id": topic, "enable_auto_commit": False, "heartbeat_interval_ms": 100}
        self.consumer = run(started(AIOKafkaConsumer, config, **settings, auto_offset_reset="earliest"))

        async def subscribe():
            self.consumer.subscribe([topic], listener=self)

        run(subscribe())

    def on_partitions_revoked(self, revoked):
        pass

    def on_partitions_assigned(self, assigned):
        self.assignments += 1
        self.pending.clear()

    def poll(self):
        with contextlib.suppress(errors.TopicAuthorizationFailedError):
            for messages in run(self.consumer.getmany(timeout_ms=100)).values():
                self.pending += [(each.offset, each.value) for each in messages]

    def book(self, decode=int):
        for offset, value in self.pending:
            try:
                if offset not in dict(self.ledger):
                    self.ledger.append((offset, decode(value)))
            except ValueError:
                self.dead_letters.append(value)
        self.pending.clear()
        with contextlib.suppress(errors.KafkaError):
            run(self.consumer.commit())

    def close(self):
        run(self.consumer.stop())
