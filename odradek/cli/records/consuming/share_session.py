"""One run of ``odradek consume`` in a share group."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

from odradek.cli.records.consuming.epoch_members import ShareMember
from odradek.cli.records.consuming.receipts import Receipts
from odradek.cli.records.consuming.session import METADATA_INTERVAL_MS
from odradek.cli.records.consuming.subscription import Leaders, Subscription
from odradek.cli.terminal.output import warn
from odradek.cli.terminal.signals import Interrupts
from odradek.client.admin.configs import GROUP_RESOURCE, describe_configs
from odradek.client.admin.open_transactions import stop_notice
from odradek.client.batches import MAX_WAIT_MS, Fetched
from odradek.client.cures import describe
from odradek.client.groups.offsets import list_offsets
from odradek.client.offsets import LATEST
from odradek.client.share_fetcher import Place, ShareFetcher
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.timer.clock import Clock, pause
from odradek.timer.polling import wait_until

_MAX_RECORDS = 500  # the default max.poll.records of Kafka's consumers
_RETRY_MS = 200
_RECEIPT_MS = 50
"""The wait of a fetch while receipts are due. A partition has a limit on its unacknowledged records."""
_PATIENCE_MS = 10_000
"""Records that wait this long in the pipe of a slow reader are accepted, or their locks would expire."""
_ISOLATION = "share.isolation.level"


class ShareSession:
    """Consumes in a share group, with the methods of `Session`.

    Records with a receipt are accepted; the others are released by `close`. `room` returns how many more records the
    caller takes, or None for any number.
    """

    def __init__(
        self,
        client: ClusterClient,
        clock: Clock,
        subscription: Subscription,
        receipts: Receipts,
        interrupts: Interrupts,
        group: str,
        room: Callable[[], int | None],
        idle_timeout_ms: int | None,
    ) -> None:
        self._client = client
        self._clock = clock
        self._subscription = subscription
        self._receipts = receipts
        self._interrupts = interrupts
        self._group = group
        self._room = room
        self._idle_timeout_ms = idle_timeout_ms
        self._member = ShareMember(client, clock, group)
        self._fetcher = ShareFetcher(client, group, self._member.member_id)
        self._leaders: Leaders = {}
        self._refreshed_ms = self._active_ms = 0

    def start(self) -> None:
        """Find the partitions and their leaders.

        Raises CommandError and what the client raises, like the other methods.
        """
        wait_until(self._refresh, self._clock, self._client.request_timeout_ms)
        if not self._leaders:
            warn(f"no topic matches {', '.join(self._subscription.names)} yet")

    def fetch(self, is_wanted: Callable[[], bool]) -> Iterator[Fetched]:
        """Yield acquired records until the idle timeout has passed or `is_wanted()` is false.

        The leaders take turns.
        """
        is_busy = False
        while is_wanted():
            self._maintain()
            by_leader = self._by_leader()
            wait_ms = min(MAX_WAIT_MS, self._idle_timeout_ms or MAX_WAIT_MS) // max(1, len(by_leader))
            wait_ms = min(wait_ms, _RECEIPT_MS) if self._receipts else wait_ms
            wait_ms, is_busy = 0 if is_busy else wait_ms, False
            for leader, partitions in by_leader.items():
                most = min(_MAX_RECORDS, self._room() or _MAX_RECORDS)
                # An abandoned request ends the session in which the waiting records are to be accepted.
                with self._interrupts.postponed() if self._receipts else contextlib.nullcontext():
                    acquired = self._fetcher.fetch(leader, partitions, most, wait_ms)
                for found in acquired:
                    yield found
                    self._accept()
                    self._active_ms, is_busy = self._clock.monotonic_ms(), True
            if not is_busy and (self._fetcher.needs_leaders or not by_leader):
                pause(self._clock, _RETRY_MS)
            is_idle = not is_busy and not self._fetcher.needs_leaders and self._idle_timeout_ms is not None
            if is_idle and self._clock.monotonic_ms() - self._active_ms >= (self._idle_timeout_ms or 0):
                self._warn_of_transactions()
                return

    def _warn_of_transactions(self) -> None:
        """Warn if open transactions hold records back, since a share fetch does not tell why it is empty.

        The group's config decides whether such transactions hide records.
        """
        partitions = list(self._member.partitions.values())
        ends, stable = (list_offsets(self._client, partitions, LATEST, level) for level in (0, 1))
        if held := {each: at for each, at in stable.items() if at < ends.get(each, 0)}:
            (group,) = describe_configs(self._client, GROUP_RESOURCE, [self._group], [_ISOLATION])
            if all(each.value != "read_uncommitted" for each in group.configs):
                warn(stop_notice(held, f"the group config {_ISOLATION}=read_uncommitted"))

    def drain(self, receipts: Receipts) -> None:
        """Wait for the reader of the output."""
        while not receipts.settle(_RETRY_MS):
            self._accept()

    def _accept(self) -> None:
        with self._interrupts.postponed():
            for partition, first, end, _, _ in self._receipts.take(_PATIENCE_MS):
                try:
                    self._fetcher.accept(partition, first, end)
                except (OSError, ApiError) as error:
                    reason = describe(error.code, None) if isinstance(error, ApiError) else error
                    warn(
                        f"{partition}: offsets {first} to {end - 1} may be delivered again, because their "
                        f"acknowledgement failed: {reason}"
                    )

    def close(self) -> None:
        """Release the remaining records and leave the group."""
        try:
            self._accept()
            self._fetcher.close()
        finally:
            self._member.leave()

    def _maintain(self) -> None:
        self._accept()
        interval_ms = _RETRY_MS if self._fetcher.needs_leaders else METADATA_INTERVAL_MS
        if self._clock.monotonic_ms() - self._refreshed_ms >= interval_ms:
            self._refresh()
            self._member.check(each.topic for each in self._leaders)
        if self._member.must_rejoin:
            self._member.join(each.topic for each in self._leaders)
            self._refresh()  # the coordinator may have seen more partitions
            self._active_ms = self._clock.monotonic_ms()

    def _refresh(self) -> bool:
        leaders = self._subscription.leaders(self._client)
        self._refreshed_ms = self._clock.monotonic_ms()
        if leaders is not None:
            self._leaders, self._fetcher.needs_leaders = leaders, False
        return leaders is not None

    def _by_leader(self) -> dict[int, dict[Place, TopicPartition]]:
        found: dict[int, dict[Place, TopicPartition]] = {}
        for place, partition in self._member.partitions.items():
            found.setdefault(self._leaders.get(partition, -1), {})[place] = partition
        return found
