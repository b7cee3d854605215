"""Keeps new producer ids apart from those in any log, also after ZooKeeper is restored from a backup.

A log would take the first batches of a new producer with a known id for duplicates, and acknowledge them unstored.
A restore cannot be detected, and the log that knows an id may be on a broker that is away. So every broker that joins a
cluster with data moves the next id up to a value taken from the clock, which is above every id issued before. The znode
keeps Kafka's format, so this holds under any controller.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes.notifications import PRODUCER_ID_BLOCK_SIZE, ProducerIdsExhaustedError
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.log.partition.partition_log import PartitionLog
from odradek.platform.chance import Chance
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.coordinators.transactions.used_ids")

_IDS_PER_MS: Final = PRODUCER_ID_BLOCK_SIZE
"""More than a cluster can issue. The ids stay below 2**53, exact in JSON readers, until the year 2255."""
_FORGED_FROM: Final = 2**62
"""A client can write any id, and must not be able to use up the rest."""
_MOST_SKIPPED_BLOCKS: Final = 2**20


def skip_used_ids(zk: ZkClient, broker_id: int, logs: Sequence[PartitionLog], clock: Clock, chance: Chance) -> None:
    """Move the next block of producer ids past the ids in these logs, and past a floor that follows the clock.

    Call before each registration of the broker. Raises `ZkError`.
    """
    if not logs and not zk.topic_names():
        return  # a new cluster begins at 0
    known = (each for log in logs for each in log.producers.scan(lambda entry: entry.producer_id, log.lock))
    highest = max((each for each in known if each < _FORGED_FROM), default=-1)
    by_clock = clock.wall_ms() * _IDS_PER_MS
    try:
        block = zk.allocate_producer_id_block(broker_id, max(by_clock, highest + 1))
        if block.first > by_clock:
            # The ids are ahead of this clock. A random step makes it unlikely that the same ones are reached twice.
            step = chance.randrange(_MOST_SKIPPED_BLOCKS) * PRODUCER_ID_BLOCK_SIZE
            zk.allocate_producer_id_block(broker_id, block.last + step)
    except (PayloadError, ProducerIdsExhaustedError) as error:
        logger.error("no producer ids can be issued: %s", error)
