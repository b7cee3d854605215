"""The faults of chaos: what any Kafka cluster does now and then, and what a correct application does about it."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple

from odradek.dev.faults.rules import Rule


class Kind(NamedTuple):
    """Describes one kind of fault that chaos can draw.

    Users choose and spare faults by `name`, which similar kinds share. `cause` groups the failures in a run's summary.
    `event` is unique, and takes the topic, group or id that was hit. The API of `rule` is that of the request. `milder`
    is a kind that this one includes. A report gives each sentence of `advice` once.
    """

    name: str
    cause: str
    event: str
    advice: str
    rule: Rule
    milder: Kind | None = None

    @property
    def is_retried(self) -> bool:
        """Whether clients usually send the request again."""
        return bool(self.rule.error or self.rule.disconnect) and self is not DELIVERY_FAILED


class Family(NamedTuple):
    """The faults for one thing that clients do. In `kinds`, None spares the request. Of the requests for one subject,
    which `inject` selects by `selector`, one is drawn from each of the `stretches`. Faults that cost seconds have few
    near the start."""

    name: str
    selector: str
    kinds: tuple[Kind | None, ...]
    stretches: tuple[range, ...]

    def turns(self, chosen: Collection[str]) -> list[Kind | None]:
        """What seeds take turns through: at most five, so that five consecutive seeds give each to a first request."""
        names = names_in(chosen)
        return [each for each in self.kinds if (each.name in names if each else DEFAULT in chosen)][:5] or [None]


def _error(name: str, *, applied: bool = False) -> Rule:
    return Rule("", name, applied=applied)


_FIRST, _SOON, _LATER, _MIDDLE, _FAR = range(1), range(1, 3), range(4, 10), range(15, 60), range(100, 500)
_LOADING: Final = _error("COORDINATOR_LOAD_IN_PROGRESS")
_REQUEST_LOST: Final = Rule("", disconnect=True)
_RESPONSE_LOST: Final = Rule("", disconnect=True, applied=True)
_RETRY: Final = "Leave the producer's retries on, use acks=all, and check every delivery report."
_IDEMPOTENCE: Final = "Set enable.idempotence=true, or the retry stores it twice."
_TWICE: Final = "a write was stored twice"
_CLIENT_RETRIES: Final = "The client retries; keep polling, and do not take an empty poll for the end of the topic."
_REPEATS: Final = "The records since the last commit are delivered again, so make their processing safe to repeat."
_ASSIGNED_AGAIN: Final = (
    "on_assign runs again, so a seek or other setup in it must be safe to repeat. A pause() ends with the assignment "
    "in some clients, such as aiokafka, so pause again in on_assign. Without a commit, auto.offset.reset=latest skips "
    "every record that has not been read yet; use earliest, or commit the starting position."
)

_WRITE_UNANSWERED: Final = Kind(
    "lost-response",
    _TWICE,
    "A write to topic {} was stored, but its response was lost.",
    _IDEMPOTENCE,
    _RESPONSE_LOST,
)
_WRITE_TIMED_OUT: Final = Kind(
    "lost-response",
    _TWICE,
    "A write to topic {} was stored, but answered with REQUEST_TIMED_OUT.",
    _IDEMPOTENCE,
    _error("REQUEST_TIMED_OUT", applied=True),
)
_WRITE_REFUSED: Final = Kind(
    "refused-write",
    "a write had to be sent again",
    "A write to topic {} was refused with NOT_ENOUGH_REPLICAS.",
    f"{_RETRY} Without enable.idempotence=true, a retry can change the order.",
    _error("NOT_ENOUGH_REPLICAS"),
)
_WRITE_MISDIRECTED: Final = _WRITE_REFUSED._replace(
    event="A write to topic {} was refused with NOT_LEADER_OR_FOLLOWER.", rule=_error("NOT_LEADER_OR_FOLLOWER")
)
_WRITE_LOST: Final = _WRITE_REFUSED._replace(
    event="The connection broke before a write to topic {} was stored.", advice=_RETRY, rule=_REQUEST_LOST
)
DELIVERY_FAILED: Final = Kind(
    "failed-delivery",
    "a delivery failed for good",
    "A write to topic {} failed with UNKNOWN_SERVER_ERROR, which no client retries.",
    "Check every delivery report, or await every send, and treat a record as sent only after its success. "
    "flush() also returns after a failure.",
    _error("UNKNOWN_SERVER_ERROR"),
)
_WRITE_SLOW: Final = Kind(
    "slow-write",
    "a write was slow",
    "A write to topic {} took a second.",
    "Wait until flush() has no records left, or until the delivery is reported.",
    Rule("", delay=1),
)
WRITES: Final = Family(
    "writes",
    "topic",
    (_WRITE_UNANSWERED, _WRITE_REFUSED, _WRITE_SLOW, _WRITE_TIMED_OUT, DELIVERY_FAILED, _WRITE_MISDIRECTED),
    (_FIRST, _SOON, _LATER, _MIDDLE, _FAR),
)

_FETCH_FAILED: Final = Kind(
    "failed-fetch",
    "a fetch failed",
    "A fetch of client {} got NOT_LEADER_OR_FOLLOWER.",
    _CLIENT_RETRIES,
    _error("NOT_LEADER_OR_FOLLOWER"),
)
_FETCH_LOST: Final = _FETCH_FAILED._replace(event="The connection of client {} broke in a fetch.", rule=_REQUEST_LOST)
_FETCH_SLOW: Final = Kind(
    "slow-fetch", "a fetch was slow", "A fetch of client {} took 0.3 s longer.", _CLIENT_RETRIES, Rule("", delay=0.3)
)
FETCHES: Final = Family(
    "fetches", "client_id", (_FETCH_FAILED, None, _FETCH_LOST, None, _FETCH_SLOW), (_FIRST, _SOON, _LATER)
)

PAUSE: Final = Kind(
    "pause",
    "a stream paused",
    "The consumers of topic {} got some of its records, and the rest only seconds later.",
    "Poll until the expected records have arrived; an empty poll is not the end of the topic.",
    Rule("", event="pause"),
)
_REBALANCE: Final = Kind(
    "rebalance",
    "a group was rebalanced",
    "The consumers of topic {} were rebalanced in mid-stream: their partitions were revoked and assigned again.",
    "Reading resumes at the committed offsets. Commit records after their processing, never before, and commit or "
    f"drop unfinished work in the revocation callback. {_ASSIGNED_AGAIN}",
    Rule("", event="rebalance"),
    PAUSE,
)
_HANDOVER: Final = Kind(
    "handover",
    "a consumer lost a partition",
    "A consumer of topic {} lost a partition in mid-stream, and got it back only seconds later.",
    "Forget a partition's offsets and unfinished work in the revocation callback. Store and commit offsets only for "
    f"partitions that are still assigned. {_ASSIGNED_AGAIN}",
    Rule("", event="handover"),
    _REBALANCE,
)
DELIVERIES: Final = Family(
    "rebalances", "topic", (_REBALANCE, _HANDOVER, None, _REBALANCE, _HANDOVER, PAUSE), (_FIRST, _LATER, _FAR)
)

_COMMIT_REJECTED: Final = Kind(
    "rejected-commit",
    "a commit was rejected",
    "A commit of group {} failed with UNKNOWN_MEMBER_ID: the consumer had been removed, as after a long pause.",
    f"Commit after the processing, catch the commit's error, and keep polling. {_REPEATS} With transactions, send the "
    f"offsets in the transaction. A removed consumer rejoins its group. {_ASSIGNED_AGAIN}",
    _error("UNKNOWN_MEMBER_ID"),
)
_COMMIT_POSTPONED: Final = Kind(
    "postponed-commit",
    "a commit had to be sent again",
    "A commit of group {} got COORDINATOR_LOAD_IN_PROGRESS.",
    "Most clients retry a synchronous commit, but not an asynchronous one. Commit synchronously before closing.",
    _LOADING,
)
_COMMIT_SLOW: Final = Kind(
    "slow-commit",
    "a commit was slow",
    "A commit of group {} took 0.3 s longer.",
    "Wait for the last commit before closing.",
    # Only the response waits. A held request could be stored after its retry and later commits, and undo them.
    Rule("", delay=0.3, applied=True),
)
COMMITS: Final = Family(
    "commits",
    "group",
    (_COMMIT_REJECTED, _COMMIT_POSTPONED, _COMMIT_REJECTED, _COMMIT_SLOW, None),
    (_FIRST, _SOON, _MIDDLE),
)

_OFFSETS_REJECTED: Final = Kind(
    "rejected-offsets",
    "the offsets of a transaction were rejected",
    "The offsets of group {} in a transaction failed with UNKNOWN_MEMBER_ID: the consumer had been removed.",
    "Abort the transaction, return to the committed offsets, and keep polling. Readers need "
    "isolation.level=read_committed.",
    _error("UNKNOWN_MEMBER_ID"),
)
TRANSACTIONAL_COMMITS: Final = Family(
    "offsets in transactions",
    "group",
    (_OFFSETS_REJECTED, None, _OFFSETS_REJECTED, _COMMIT_POSTPONED, None),
    (_FIRST, _SOON, _MIDDLE),
)

_END_POSTPONED: Final = Kind(
    "retried-transaction",
    "the end of a transaction had to be sent again",
    "The end of a transaction of {} got COORDINATOR_LOAD_IN_PROGRESS.",
    "Repeat the call after a retriable error.",
    _LOADING,
)
_END_UNANSWERED: Final = Kind(
    _END_POSTPONED.name,
    _END_POSTPONED.cause,
    "A transaction of {} ended, but the response was lost.",
    "Repeat the call after a retriable error. Do not send the records again.",
    _RESPONSE_LOST,
)
TRANSACTIONS: Final = Family(
    "transactions",
    "transactional_id",
    (_END_POSTPONED, _END_UNANSWERED, None, _END_UNANSWERED, None),
    (_FIRST, _SOON, _MIDDLE),
)

_JOIN_POSTPONED: Final = Kind(
    "postponed-join",
    "a consumer joined late",
    "The coordinator of group {} was loading when a consumer joined.",
    "The client retries; wait for the assignment, not for a fixed time.",
    _LOADING,
)
JOINS: Final = Family("joins", "group", (_JOIN_POSTPONED, None, None, None, None), (_FIRST,))

_ACKNOWLEDGEMENT_LOST: Final = Kind(
    "lost-acknowledgement",
    "a share group got a record twice",
    "The connection broke before acknowledgements of share group {} arrived.",
    "The records are delivered again, so make their processing safe to repeat.",
    _REQUEST_LOST,
)
ACKNOWLEDGEMENTS: Final = Family(
    "share acknowledgements",
    "group",
    (_ACKNOWLEDGEMENT_LOST, None, _ACKNOWLEDGEMENT_LOST, None, None),
    (_FIRST, _MIDDLE),
)

FAMILIES: Final = (WRITES, FETCHES, JOINS, DELIVERIES, COMMITS, TRANSACTIONAL_COMMITS, TRANSACTIONS, ACKNOWLEDGEMENTS)
BY_EVENT: Final = {kind.event: kind for each in FAMILIES for kind in (*each.kinds, _WRITE_LOST) if kind}
NAMES: Final = frozenset(each.name for each in BY_EVENT.values())
DEFAULT: Final = "default"
SETS: Final = {
    "all": NAMES,
    DEFAULT: NAMES - {DELIVERY_FAILED.name},
    "duplicates": frozenset({_WRITE_UNANSWERED.name, _ACKNOWLEDGEMENT_LOST.name}),
}
"""The words that stand for several names."""


def names_in(words: Collection[str]) -> set[str]:
    return {name for word in words for name in SETS.get(word, [word])}


def is_all_spared(chosen: Collection[str], spared: Collection[str]) -> bool:
    return names_in(chosen) <= names_in(spared)


def for_idempotent_producer(kind: Kind, *, is_first_batch: bool, is_transactional: bool) -> Kind | None:
    """Leaves out the faults that no application can get over.

    Apache Kafka accepts any sequence number from a producer that it does not know, so there the next batch would
    overtake a refused first one. And librdkafka's `abort_transaction` hangs while a write waits for its retry.
    """
    if is_transactional:
        return kind if kind in (_WRITE_SLOW, DELIVERY_FAILED) else None
    if is_first_batch and kind.name == _WRITE_REFUSED.name:
        return _WRITE_LOST
    if kind.advice == _IDEMPOTENCE:
        advice = "This producer is idempotent, so its retry is harmless. Wait until the delivery is reported."
        return kind._replace(cause=_WRITE_REFUSED.cause, advice=advice)
    return kind


def for_unacknowledged_write(kind: Kind) -> Kind:
    """Reword a fault for a write with acks=0, whose producer learns of no fault and repeats no write."""
    return kind._replace(cause="a write with acks=0 was lost or late", advice=_RETRY)


def for_non_member(kind: Kind) -> Kind:
    """A consumer that assigns partitions to itself cannot be removed from a group."""
    return _COMMIT_POSTPONED if kind in (_COMMIT_REJECTED, _OFFSETS_REJECTED) else kind
