"""Reassignments of a running cluster: what goes on, starting and stopping it, and watching it to its end."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from odradek.cli.replicas.reassignment_files import names
from odradek.cli.replicas.sizes import sizes_on
from odradek.client.admin.log_dirs import Sizes
from odradek.client.admin.replicas import reassign
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.placement.replicas import SETTLE_MS, TIMEOUT_MS, Replicas, ongoing, replicas_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.reporting.plurals import counted
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

_POLL_MS = 500


def current_replicas(client: ClusterClient, partitions: Collection[TopicPartition]) -> Replicas:
    """Replicas of these partitions. Raises CommandError naming those that do not exist."""
    found = replicas_of(client.metadata(sorted({tp.topic for tp in partitions})))
    unknown = [tp for tp in partitions if tp not in found]
    if unknown:
        raise CommandError(f"there is no partition {names(unknown)}")
    return {tp: found[tp] for tp in partitions}


def settled_replicas(client: ClusterClient, ended: Mapping[TopicPartition, Sequence[int]], clock: Clock) -> Replicas:
    """Replicas of partitions whose reassignment has ended. Brokers hear of the end a moment after the controller says
    so, so one that does not show what is expected is asked again for a few seconds."""
    found: Replicas = {}

    def settled() -> bool:
        metadata = replicas_of(client.metadata(sorted({tp.topic for tp in ended})))
        found.clear()
        found.update({tp: metadata[tp] for tp in ended if tp in metadata})
        return all(list(ended[tp]) == replicas for tp, replicas in found.items())

    wait_until(settled, clock, SETTLE_MS, _POLL_MS)
    return found


def submit(client: ClusterClient, targets: Mapping[TopicPartition, Sequence[int] | None]) -> None:
    """Start reassignments, or cancel those whose target is None. Raises CommandError with what was refused; the
    others go on nevertheless."""
    results = reassign(client, targets, TIMEOUT_MS)
    if failed := [f"{tp}: {describe(code, message)}" for tp, (code, message) in results.items() if code]:
        raise CommandError("refused: " + "; ".join(failed))


class Watch:
    """How far reassignments are: new replicas copy ``sizes`` bytes each, and a byte more counts for being done."""

    def __init__(self, added: Mapping[TopicPartition, Collection[int]], sizes: Sizes) -> None:
        self._added = {tp: set(brokers) for tp, brokers in added.items()}
        self._sizes = sizes
        self._waiting = set(added)

    @property
    def total(self) -> int:
        """Bytes that all new replicas have at the end, and one for each partition."""
        return sum(self._weight(tp) for tp in self._added)

    @property
    def waiting(self) -> int:
        """Partitions that are not done."""
        return len(self._waiting)

    def _weight(self, tp: TopicPartition) -> int:
        return self._sizes.get(tp, 0) * len(self._added[tp]) + 1

    def look(self, client: ClusterClient) -> int:
        """Ask the cluster; the part of ``total`` that is done. Raises ApiError and ConnectionFailed."""
        self._waiting = self._waiting & ongoing(client, self._waiting).keys() if self._waiting else set()
        copied = 0
        for broker_id in sorted({broker for tp in self._waiting for broker in self._added[tp]}):
            asked = [tp for tp in self._waiting if broker_id in self._added[tp]]
            for tp, size in sizes_on(client, broker_id, asked).items():
                copied += min(size, self._sizes.get(tp, 0))
        return copied + sum(self._weight(tp) for tp in self._added.keys() - self._waiting)


def wait_until_done(
    client: ClusterClient,
    watch: Watch,
    clock: Clock,
    show: Callable[[int], None],
    *,
    stalled_ms: int,
    guard: Callable[[], None] = lambda: None,
) -> None:
    """Look until every reassignment has ended, calling ``show`` with what is done. A broker or controller that is away
    for a while is waited for. Raises CommandError when nothing moved for ``stalled_ms``. ``guard`` runs before each
    look."""
    done, since = -1, clock.monotonic_ms()

    def ended() -> bool:
        nonlocal done, since
        try:
            guard()
            now = watch.look(client)
        except (ApiError, ConnectionFailed):
            now = done
        if now != done:
            done, since = now, clock.monotonic_ms()
            show(done)
        if clock.monotonic_ms() - since > stalled_ms:
            raise CommandError(
                f"nothing was copied for {stalled_ms // 1000} s, with {counted(watch.waiting, 'partition')} still "
                "to move; the reassignment continues. Check `odradek cluster health` for offline brokers and full disks"
            )
        return watch.waiting == 0

    wait_until(ended, clock, 2**62, _POLL_MS)
