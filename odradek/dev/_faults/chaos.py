"""Faults that any Kafka cluster has now and then, and that clients or a correct application get over."""

from __future__ import annotations

import zlib
from dataclasses import replace

from odradek.dev._faults.rules import Rule
from odradek.timer.chance import SeededChance

_DELAY_S = 0.3
_LOADING = "COORDINATOR_LOAD_IN_PROGRESS"
_FAULTS = (
    (
        Rule("Produce", "NOT_ENOUGH_REPLICAS"),
        Rule("Produce", "NOT_LEADER_OR_FOLLOWER"),
        Rule("Produce", "REQUEST_TIMED_OUT", applied=True),
        Rule("Produce", disconnect=True, applied=True),
        Rule("Produce", delay=_DELAY_S),
    ),
    (Rule("Fetch", "NOT_LEADER_OR_FOLLOWER"), Rule("Fetch", disconnect=True), Rule("Fetch", delay=_DELAY_S)),
    (Rule("OffsetCommit", _LOADING), Rule("OffsetCommit", delay=_DELAY_S, applied=True)),
    (Rule("FindCoordinator", "COORDINATOR_NOT_AVAILABLE"), Rule("JoinGroup", _LOADING)),
    (Rule("Heartbeat", "REBALANCE_IN_PROGRESS"), Rule("Heartbeat", delay=_DELAY_S)),
    (Rule("EndTxn", _LOADING), Rule("EndTxn", disconnect=True, applied=True)),
)


def draw(seed: str) -> list[Rule]:
    """One fault of each row, for one or two requests. Equal seeds give equal rules."""
    chance = SeededChance(zlib.crc32(seed.encode(errors="replace")))
    return [replace(chance.choice(row), times=chance.randrange(1, 3), is_drawn=True) for row in _FAULTS]
