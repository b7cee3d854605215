"""Takes the topics of an Odradek cluster through their states: marked as being filled, opened, closed and deleted.

The functions return the topics that fail, with the reasons, and raise CommandError, ApiError and OSError.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import starmap, zip_longest
from typing import NamedTuple

from odradek.client.admin.open_transactions import name_holders
from odradek.client.admin.origins import settled_ends, write_origins
from odradek.client.admin.topics import delete_topics, topics_seen
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.copying.copier.appender import PieceAppender
from odradek.copying.copier.sides import Piece
from odradek.copying.offsets import HIGH_WATERMARK, STABLE_END, offsets_at, partitions_of, read_bounds
from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.origin_tags import Ancestor, Closed, Filling, Gapped, Opened, Origin, Original
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.reporting.plurals import first_few
from odradek.timer.polling import wait_until

_MOST_ANCESTORS = 8
_POLL_MS = 50


class Opening(NamedTuple):
    """A copy that is to be opened with this `origin`. `written` has the ends of its logs."""

    origin: Opened
    written: Sequence[int]


def merged(ancestors: Iterable[Ancestor]) -> tuple[Ancestor, ...]:
    """Return a history that names each topic once, with the highest ends. The oldest go if there are too many."""
    found: dict[bytes, tuple[int, ...]] = {}
    for topic_id, ends in ancestors:
        found[topic_id] = tuple(map(max, zip_longest(found.get(topic_id, ()), ends, fillvalue=0)))
    return tuple(starmap(Ancestor, found.items()))[:_MOST_ANCESTORS]


def opened_history(
    origin: Origin, copy_id: bytes, ends: Sequence[int], more: Iterable[Ancestor] = ()
) -> tuple[Ancestor, ...]:
    """Return what a copy that opens at `ends` has in common with other topics than its origin."""
    others = (each for each in (*more, *origin.history) if each.topic_id not in (copy_id, origin.topic_id, ZERO_UUID))
    return merged(Ancestor(topic_id, tuple(map(min, own, ends))) for topic_id, own in others)


def change_origins(client: ClusterClient, origins: Mapping[str, Origin | None]) -> dict[str, str]:
    """Store these origins."""
    return {name: refusal_of(error) for name, error in write_origins(client, origins).items()}


def refusal_of(error: ApiError) -> str:
    """Say why the target has not taken a change of a topic."""
    return f"the target refuses it: {describe(error.code, error.message)}"


def mark_empty(client: ClusterClient, origins: Mapping[str, Filling]) -> dict[str, str]:
    """Mark topics as being filled, unless they have had a record, also one that arrives meanwhile."""
    failures = _with_records(client, origins)
    failures |= change_origins(client, {name: each for name, each in origins.items() if name not in failures})
    raced = _with_records(client, origins.keys() - failures.keys())
    write_origins(client, dict.fromkeys(raced))
    return failures | raced


def open_copies(
    client: ClusterClient,
    openings: Mapping[str, Opening],
    on_gaps: Callable[[Mapping[str, Opened]], None] = lambda _: None,
) -> dict[str, str]:
    """Open copies to producers. One empty batch first takes each log to where its new records begin.

    A gap is recorded before it is written, or a later copier would take its offsets for copied ones. `on_gaps` is
    called in between.
    """
    gapped = {name: Gapped(origin) for name, (origin, _) in openings.items() if origin.new_starts}
    failures, appender = change_origins(client, gapped), PieceAppender(client)
    on_gaps({name: each.planned for name, each in gapped.items() if name not in failures})
    pieces = [
        Piece(TopicPartition(name, number), end, start, bytearray(gap_batch(end, start)))
        for name, (origin, written) in openings.items()
        for number, (end, start) in enumerate(zip(written, origin.first_new, strict=True))
        if end < start and name not in failures
    ]
    failures |= dict(appender.append(pieces) + appender.flush())
    return failures | change_origins(client, {name: it.origin for name, it in openings.items() if name not in failures})


@contextmanager
def closing_topics(
    client: ClusterClient,
    origins: Mapping[str, Origin],
    successors: Mapping[str, bytes],
    peer: str,
    wait_ms: int,
    taken_over: Callable[[], Collection[str]] = set,
) -> Iterator[None]:
    """Close these topics in favour of successors in the cluster `peer`, and wait until their transactions end.

    If that or the block fails, those that were open are opened again, unless their successors have `taken_over`.
    """
    were_open = {name: each for name, each in origins.items() if isinstance(each, Original | Opened)}
    try:
        closed = {name: Closed(each, successors[name], peer=peer) for name, each in were_open.items()}
        for name, error in write_origins(client, closed).items():
            raise CommandError(f"cannot close topic {name}: {describe(error.code, error.message)}")
        _await_transactions(client, _partitions(client, origins), wait_ms)
        yield
    except (Exception, KeyboardInterrupt) as error:
        try:
            taken = taken_over()
            refused = list(write_origins(client, {name: it for name, it in were_open.items() if name not in taken}))
        except (CommandError, ApiError, OSError):
            refused = list(were_open)
        if refused:
            cure = "repeat the command, or open them with `odradek migrate --give-up`"
            raise CommandError(f"{error}; these topics may still be closed: {first_few(refused)}; {cure}") from None
        raise


def delete_copy(client: ClusterClient, name: str) -> None:
    """Delete a topic in order to copy it afresh, and wait until no broker lists it."""
    ((code, message),) = delete_topics(client, [name], client.request_timeout_ms // 2)
    if code not in (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.REQUEST_TIMED_OUT):
        reason = describe(code, message)
        raise CommandError(f"cannot delete topic {name} on the target in order to copy it afresh: {reason}")
    listing = list(client.metadata([]).brokers)

    def is_gone() -> bool:
        while listing and not topics_seen(partial(client.call_broker, listing[0]), [name])[name].partitions:
            del listing[0]
        return not listing

    if not wait_until(is_gone, client.clock, client.failover_timeout_ms, client.retry_backoff_ms):
        raise CommandError(f"broker {listing[0]} of the target still lists the deleted topic {name}")
    client.forget_topics([name])


def _partitions(client: ClusterClient, names: Iterable[str]) -> list[TopicPartition]:
    listed = client.metadata(names).topics
    return [each for name, topic in listed.items() for each in partitions_of(name, len(topic.partitions))]


def _with_records(client: ClusterClient, names: Iterable[str]) -> dict[str, str]:
    (ends,), failures = read_bounds(client, _partitions(client, names), HIGH_WATERMARK)
    return {each.topic: "it has other records on the target" for each, end in ends.items() if end} | failures


def _await_transactions(client: ClusterClient, partitions: Iterable[TopicPartition], wait_ms: int) -> None:
    waiting = set(partitions)

    def have_ended() -> bool:
        waiting.difference_update(settled_ends(client, waiting))
        return not waiting

    if waiting and not wait_until(have_ended, client.clock, wait_ms, _POLL_MS):
        stable, written = (offsets_at(client, waiting, each, 0).found for each in (STABLE_END, HIGH_WATERMARK))
        holders = name_holders(client, {each: end for each, end in stable.items() if end < written.get(each, 0)})
        reason = first_few(holders, separator="; ") or f"the replicas of {first_few(sorted(waiting))} are behind"
        raise CommandError(f"closing the topics was given up after {wait_ms} ms, since {reason}")
