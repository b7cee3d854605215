"""Share group histories with one violation planted in each: the checker names it, and nothing else."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.campaign.share_checker import Delivery, Fetch, RecordId, ShareHistory, check_shares, count_shares

ACCEPTED, REJECTED, EXHAUSTED, BY_CONFLUENT = (RecordId(0, offset) for offset in range(4))


def raw(record, began, action="accept", outcome="confirmed", count=1, broker=1, epoch=5, kept=True):
    """Received 1 ns after it began, held until 5 ns after, and answered after 6."""
    fetch = Fetch(began, broker, epoch, began + 5, kept)
    return Delivery(f"raw-{began}", record, count, began + 1, action, outcome, began + 6, fetch)


def sound():
    deliveries = [
        raw(ACCEPTED, 20, count=2),
        raw(ACCEPTED, 10, "release"),
        raw(REJECTED, 10, "reject"),
        raw(EXHAUSTED, 10, "release"),
        raw(EXHAUSTED, 20, "release", count=2),
        Delivery("confluent", BY_CONFLUENT, 1, 21, "accept", "confirmed", 26),
    ]
    return ShareHistory(2, deliveries, {0: 4}, {0: 4}, {0: 5}, {REJECTED: 1, EXHAUSTED: 2})


def adding(*deliveries):
    return lambda history: history.deliveries.extend(deliveries)


def changing_the_accept(**changes):
    def plant(history):
        history.deliveries[0] = replace(history.deliveries[0], **changes)

    return plant


def skip(history):
    history.ends[0] = history.starts[0] = 5


AGAIN = "delivered after its accept"
PLANTED = {
    "never delivered": (skip, "unfinished"),
    "only released": (changing_the_accept(action="release", count=1), "unfinished"),
    "accept refused": (changing_the_accept(outcome="refused", count=1), "unfinished"),
    "start offset behind": (lambda history: history.starts.update({0: 3}), "stuck"),
    "no start offset": (lambda history: history.starts.clear(), "stuck"),
    "reject lost": (lambda history: history.dead_letters.pop(REJECTED), "rejected without a dead letter"),
    "exhausted lost": (lambda history: history.dead_letters.pop(EXHAUSTED), "exhausted without a dead letter"),
    "early dead letter": (lambda history: history.dead_letters.update({EXHAUSTED: 1}), "given up early"),
    "one attempt too many": (adding(raw(EXHAUSTED, 30, "release", count=3)), "beyond the limit"),
    "two holders": (adding(raw(REJECTED, 12, "reject")), "held twice"),
    "by the same leader": (adding(raw(ACCEPTED, 30, outcome="unknown", kept=False)), AGAIN),
    "by a later leader": (adding(raw(ACCEPTED, 30, outcome="unknown", broker=2, epoch=6, kept=False)), AGAIN),
    "by the same broker": (adding(raw(ACCEPTED, 30, outcome="unknown", epoch=4)), AGAIN),
    "by an old leader that is not fenced": (adding(raw(ACCEPTED, 30, broker=2, epoch=4)), AGAIN),
    "by a leader without a successor": (adding(raw(BY_CONFLUENT, 30, outcome="unknown")), AGAIN),
    "by a leader that stores": (adding(raw(BY_CONFLUENT, 30, epoch=4, kept=False)), AGAIN),
}
ALLOWED = {
    "sound": adding(),
    "accept unanswered": changing_the_accept(outcome="unknown"),
    "held under two leaders": adding(raw(REJECTED, 12, "reject", broker=2, epoch=4)),
    "fetched before the confirmation": adding(raw(ACCEPTED, 25, count=2)),
    "last attempt not received": lambda history: history.deliveries.pop(4),
}


@pytest.mark.parametrize("name", PLANTED)
def test_a_planted_violation_is_named(name):
    plant, expected = PLANTED[name]
    history = sound()
    plant(history)
    problems = check_shares(history)
    assert len(problems) == 1, problems
    assert problems[0].startswith(expected)
    assert count_shares(history)["from deposed leaders"] == 0


@pytest.mark.parametrize("name", ALLOWED)
def test_what_the_guarantees_allow_is_no_violation(name):
    history = sound()
    ALLOWED[name](history)
    assert check_shares(history) == []


@pytest.mark.parametrize("record", [ACCEPTED, BY_CONFLUENT])
def test_a_delivery_by_a_deposed_leader_is_counted(record):
    history = sound()
    history.deliveries.append(raw(record, 30, outcome="unknown", broker=2, epoch=4))
    assert check_shares(history) == []
    assert count_shares(history)["from deposed leaders"] == 1


def test_a_repeat_whose_fetch_is_unknown_is_counted():
    history = sound()
    history.deliveries.append(Delivery("confluent", ACCEPTED, 1, 30, "accept", "unknown", 36))
    assert check_shares(history) == []
    assert count_shares(history)["repeats of unknown origin"] == 1
