"""FastStream: the square of each amount, at least once. Argument: the brokers."""

import asyncio
import sys

from faststream import AckPolicy, Context, FastStream
from faststream.kafka import KafkaBroker, KafkaResponse

broker = KafkaBroker(sys.argv[1].split(","), enable_idempotence=True)


@broker.subscriber("orders", group_id="squares", auto_offset_reset="earliest", ack_policy=AckPolicy.NACK_ON_ERROR)
@broker.publisher("results")
async def square(amount: int, key: bytes = Context("message.raw_message.key")):
    return KafkaResponse(amount * amount, key=key)


asyncio.run(FastStream(broker).run())
