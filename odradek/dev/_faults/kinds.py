"""The faults of chaos: what any Kafka cluster does now and then, and what a correct application does about it."""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from odradek.dev._faults.rules import Rule


class Kind(NamedTuple):
    """`name` is for the summary of a run. `event` takes the topic, group or id that was hit. Only a rebalance has no
    rule, and a rule's API is that of the request."""

    name: str
    event: str
    advice: str
    rule: Rule | None = None


class Family(NamedTuple):
    """The faults for one thing that clients do. Seeds take turns through `kinds`, in which None spares the request.
    There are five, so any five consecutive seeds give each to a test's first request. Of the requests for one topic,
    group or id, one is drawn from each of the `stretches`. Faults that cost seconds have few near the start."""

    name: str
    kinds: tuple[Kind | None, Kind | None, Kind | None, Kind | None, Kind | None]
    stretches: tuple[range, ...]


def _error(name: str, *, applied: bool = False) -> Rule:
    return Rule("", name, applied=applied)


_FIRST, _SOON, _LATER, _MIDDLE, _FAR = range(1), range(1, 3), range(4, 10), range(15, 60), range(100, 500)
_LOADING: Final = _error("COORDINATOR_LOAD_IN_PROGRESS")
_REQUEST_LOST: Final = Rule("", disconnect=True)
_RESPONSE_LOST: Final = Rule("", disconnect=True, applied=True)
_SLOW: Final = Rule("", delay=0.3)
_RETRY: Final = "Leave the producer's retries on, use acks=all, and check every delivery report."
_IDEMPOTENCE: Final = "Set enable.idempotence=true, or the retry stores it twice."
_CLIENT_RETRIES: Final = "The client retries; keep polling, and do not take an empty poll for the end of the topic."
_REPEATS: Final = "The records since the last commit are delivered again, so make their processing safe to repeat."

_WRITE_UNANSWERED: Final = Kind(
    "lost response to a write",
    "A write to topic {} was stored, but its response was lost.",
    _IDEMPOTENCE,
    _RESPONSE_LOST,
)
_WRITE_TIMED_OUT: Final = Kind(
    "write that timed out",
    "A write to topic {} was stored, but answered with REQUEST_TIMED_OUT.",
    _IDEMPOTENCE,
    _error("REQUEST_TIMED_OUT", applied=True),
)
_WRITE_REFUSED: Final = Kind(
    "refused write",
    "A write to topic {} was refused with NOT_ENOUGH_REPLICAS.",
    f"{_RETRY} Without enable.idempotence=true, a retry can change the order.",
    _error("NOT_ENOUGH_REPLICAS"),
)
_WRITE_MISDIRECTED: Final = _WRITE_REFUSED._replace(
    event="A write to topic {} was refused with NOT_LEADER_OR_FOLLOWER.", rule=_error("NOT_LEADER_OR_FOLLOWER")
)
_WRITE_LOST: Final = Kind(
    "lost write", "The connection broke before a write to topic {} was stored.", _RETRY, _REQUEST_LOST
)
_WRITE_SLOW: Final = Kind(
    "slow write",
    "A write to topic {} took a second.",
    "Wait until flush() has no records left, or until the delivery is reported.",
    Rule("", delay=1),
)
WRITES: Final = Family(
    "writes",
    (_WRITE_UNANSWERED, _WRITE_REFUSED, _WRITE_SLOW, _WRITE_TIMED_OUT, _WRITE_MISDIRECTED),
    (_FIRST, _SOON, _LATER, _MIDDLE, _FAR),
)

_FETCH_FAILED: Final = Kind(
    "failed fetch",
    "A fetch of client {} got NOT_LEADER_OR_FOLLOWER.",
    _CLIENT_RETRIES,
    _error("NOT_LEADER_OR_FOLLOWER"),
)
_FETCH_LOST: Final = _FETCH_FAILED._replace(event="The connection of client {} broke in a fetch.", rule=_REQUEST_LOST)
_FETCH_SLOW: Final = Kind("slow fetch", "A fetch of client {} took 0.3 s longer.", _CLIENT_RETRIES, _SLOW)
FETCHES: Final = Family("fetches", (_FETCH_FAILED, None, _FETCH_LOST, None, _FETCH_SLOW), (_FIRST, _SOON, _LATER))

PAUSE: Final = Kind(
    "pause in a stream",
    "The consumers of topic {} got some of its records, and the rest only seconds later.",
    "Poll until the expected records have arrived; an empty poll is not the end of the topic.",
)
REBALANCE: Final = Kind(
    "rebalance",
    "Group {} was rebalanced after it had received records: its partitions were revoked and assigned again.",
    "Reading resumes at the committed offsets. Commit records after their processing, never before, and commit or "
    "drop unfinished work in the revocation callback. Without a commit, auto.offset.reset decides.",
)
DELIVERIES: Final = Family("rebalances", (PAUSE, PAUSE, None, PAUSE, PAUSE), (_FIRST, _LATER, _FAR))

_COMMIT_REJECTED: Final = Kind(
    "rejected commit",
    "A commit of group {} failed with UNKNOWN_MEMBER_ID: the consumer had been removed, as after a long pause.",
    f"Catch the commit's error and keep polling. {_REPEATS}",
    _error("UNKNOWN_MEMBER_ID"),
)
_COMMIT_POSTPONED: Final = Kind(
    "commit to a loading coordinator",
    "A commit of group {} got COORDINATOR_LOAD_IN_PROGRESS.",
    "Most clients retry a synchronous commit, but not an asynchronous one. Commit synchronously before closing.",
    _LOADING,
)
_COMMIT_SLOW: Final = Kind(
    "slow commit", "A commit of group {} took 0.3 s longer.", "Wait for the last commit before closing.", _SLOW
)
COMMITS: Final = Family(
    "commits", (_COMMIT_REJECTED, _COMMIT_POSTPONED, _COMMIT_REJECTED, _COMMIT_SLOW, None), (_FIRST, _SOON, _MIDDLE)
)

_OFFSETS_REJECTED: Final = Kind(
    "rejected offsets of a transaction",
    "The offsets of group {} in a transaction failed with UNKNOWN_MEMBER_ID: the consumer had been removed.",
    "Abort the transaction, return to the committed offsets, and keep polling. Readers need "
    "isolation.level=read_committed.",
    _error("UNKNOWN_MEMBER_ID"),
)
TRANSACTIONAL_COMMITS: Final = Family(
    "offsets in transactions",
    (_OFFSETS_REJECTED, None, _OFFSETS_REJECTED, _COMMIT_POSTPONED, None),
    (_FIRST, _SOON, _MIDDLE),
)

_END_POSTPONED: Final = Kind(
    "postponed end of a transaction",
    "The end of a transaction of {} got COORDINATOR_LOAD_IN_PROGRESS.",
    "Repeat the call after a retriable error.",
    _LOADING,
)
_END_UNANSWERED: Final = Kind(
    "lost response to the end of a transaction",
    "A transaction of {} ended, but the response was lost.",
    "Repeat the call after a retriable error; do not send the records again.",
    _RESPONSE_LOST,
)
TRANSACTIONS: Final = Family(
    "transactions", (_END_POSTPONED, _END_UNANSWERED, None, _END_UNANSWERED, None), (_FIRST, _SOON, _MIDDLE)
)

_JOIN_POSTPONED: Final = Kind(
    "postponed join",
    "The coordinator of group {} was loading when a consumer joined.",
    "The client retries; wait for the assignment, not for a fixed time.",
    _LOADING,
)
JOINS: Final = Family("joins", (_JOIN_POSTPONED, None, None, None, None), (_FIRST,))

_ACKNOWLEDGEMENT_LOST: Final = Kind(
    "lost acknowledgement",
    "The connection broke before acknowledgements of share group {} arrived.",
    "The records are delivered again, so make their processing safe to repeat.",
    _REQUEST_LOST,
)
ACKNOWLEDGEMENTS: Final = Family(
    "share acknowledgements", (_ACKNOWLEDGEMENT_LOST, None, _ACKNOWLEDGEMENT_LOST, None, None), (_FIRST, _MIDDLE)
)

FAMILIES: Final = (WRITES, FETCHES, JOINS, DELIVERIES, COMMITS, TRANSACTIONAL_COMMITS, TRANSACTIONS, ACKNOWLEDGEMENTS)


def for_idempotent_producer(kind: Kind, *, is_first_batch: bool, is_transactional: bool) -> Kind | None:
    """Leaves out the faults that no application can get over.

    A broker accepts any sequence number from a producer that it does not know, so refusing only the first batch would
    let the next one overtake it. And librdkafka's `abort_transaction` hangs while a write waits for its retry.
    """
    if is_transactional:
        return kind if kind is _WRITE_SLOW else None
    if is_first_batch and kind.name == _WRITE_REFUSED.name:
        return _WRITE_LOST
    if kind.advice == _IDEMPOTENCE:
        return kind._replace(advice="This producer is idempotent, so its retry is harmless.")
    return kind


def for_non_member(kind: Kind) -> Kind:
    """A consumer that assigns partitions to itself cannot be removed from a group."""
    return _COMMIT_POSTPONED if kind in (_COMMIT_REJECTED, _OFFSETS_REJECTED) else kind


def rule_for(kind: Kind, api: str) -> Rule:
    assert kind.rule is not None
    return replace(kind.rule, api=api)
