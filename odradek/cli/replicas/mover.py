"""Carries out planned moves in batches that fit the brokers' disks."""

from __future__ import annotations

from contextlib import suppress

from odradek.cli.replicas import directories
from odradek.cli.replicas import reassignment_throttles as throttles
from odradek.cli.replicas.reassign import start, watch
from odradek.cli.replicas.reassignments import submit
from odradek.cli.terminal.output import note, warn
from odradek.client.errors import CommandError
from odradek.client.placement.replicas import Ongoing, Replicas, ongoing, replicas_of
from odradek.client.placement.space import Copies, FileSystem, Space, copies_of, endangered, read_space, shortage
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.plurals import counted
from odradek.timer.clock import pause

AT_ONCE = 50
"""The partitions that move at a time, unless the user chooses."""
DELETIONS_MS = 180_000
"""The longest wait for space. By default, a broker removes a deleted replica's files after a minute."""
_LAG_MS = 5_000
"""A deletion begins a moment after the end of a move, and its space may show a moment after it has ended."""
_SILENCE_MS = 60_000
_POLL_MS = 1_000


class Mover:
    def __init__(
        self, client: ClusterClient, subject: str, at_once: int, throttle: int | None, *, ignores_space: bool
    ) -> None:
        self.moved: Replicas = {}
        self.skipped: dict[TopicPartition, FileSystem] = {}
        """The partitions that did not fit in the last call of `carry_out`."""
        self.topics: set[str] = set()
        """The topics that may have been throttled."""
        self._client = client
        self._subject = subject
        self._at_once = at_once
        self._throttle = throttle
        self._ignores_space = ignores_space
        self._cancelled: dict[tuple[TopicPartition, int], FileSystem] = {}
        """The copies that are not tried again, by partition and broker."""
        self._warnings: set[str] = set()
        self._waited_ms = 0
        """The time that has been spent waiting since the last batch."""
        self._patience_ms = 0
        self._measured: set[int] = set()
        """The brokers that reported their space the last time."""

    def carry_out(self, wanted: Replicas) -> bool:
        """Moves what fits, and returns whether any move was started. The space is measured before each batch."""
        client, has_started, given_up = self._client, False, self._given_up(wanted)
        pending = {tp: target for tp, target in wanted.items() if tp not in given_up}
        self.skipped = {}
        while pending:
            running = ongoing(client)
            current = replicas_of(client.metadata(sorted({tp.topic for tp in pending})))
            pending = {tp: target for tp, target in pending.items() if tp in current}  # topics may be deleted meanwhile
            copies = copies_of(pending, current)
            space = self._measure(copies, running)
            batch = space.fit(copies, self._at_once, _has_room_to_grow)
            if batch.partitions:
                paths = {directories.Replica(*key): path for key, path in space.required_paths(batch).items()}
                directories.move(client, paths, ())
                self._move({tp: pending.pop(tp) for tp in batch.partitions}, current, running)
                has_started = True
            elif not pending or not self._wait(space, copies):
                self.skipped = batch.short
                break
        self.skipped |= self._given_up(wanted)
        return has_started

    def finish(self, running: dict[TopicPartition, Ongoing]) -> Replicas:
        """Watches over earlier reassignments, as of an interrupted run, and returns the targets of those kept."""
        targets = {tp: each.target for tp, each in running.items()}
        return self._watch(targets, {tp: each.adding for tp, each in running.items()}, "earlier reassignments")

    def clear_throttles(self) -> None:
        if self._throttle is not None and not ongoing(self._client):
            throttles.clear_brokers(self._client)
            throttles.clear_topics(self._client, self.topics)

    def refusal(self, skipped: dict[TopicPartition, FileSystem]) -> str:
        return (
            f"reassigned {counted(len(self.moved), 'partition')} and skipped {len(skipped)}: {shortage(skipped)}. Free "
            "some space and run the command again, or pass --ignore-space"
        )

    def _measure(self, copies: Copies, running: dict[TopicPartition, Ongoing]) -> Space:
        if self._ignores_space:
            return Space()
        clock, targets = self._client.clock, {broker for each in copies.values() for broker in each}
        deadline = clock.monotonic_ms() + _SILENCE_MS
        space = read_space(self._client, running)
        # A broker that the moves keep busy, or that restarts, must not turn the check off.
        while (targets & self._measured) - space.directories.keys() and clock.monotonic_ms() < deadline:
            pause(clock, _POLL_MS)
            self._client.metadata([])
            space = read_space(self._client, running)
        self._measured = set(space.directories)
        for text in space.doubts(copies):
            if text not in self._warnings:
                self._warnings.add(text)
                warn(text)
        return space

    def _wait(self, space: Space, copies: Copies) -> bool:
        """Pauses if delayed deletions may still make room for a move, and returns whether it did."""
        would_fit = space.fit(copies, 1, lambda disk, _, more: more <= disk.room_after(disk.deleting)).partitions
        if would_fit or (self.moved and not space.knows_deletions):
            self._patience_ms = min(self._waited_ms + _LAG_MS, DELETIONS_MS)
        if self._waited_ms >= self._patience_ms:
            return False
        if self._waited_ms == _LAG_MS:
            note(f"Space is short; waiting up to {DELETIONS_MS // 1000} s for the brokers to remove deleted replicas.")
        pause(self._client.clock, _POLL_MS)
        self._waited_ms += _POLL_MS
        return True

    def _move(self, wanted: Replicas, current: Replicas, running: dict[TopicPartition, Ongoing]) -> None:
        start(self._client, wanted, {tp: current[tp] for tp in wanted}, running, self._throttle)
        added = {tp: move.destinations for tp, move in throttles.plan_moves(current, running, wanted).items()}
        self.moved |= self._watch(wanted, added, f"{self._subject}: {counted(len(wanted), 'partition')}")

    def _watch(self, targets: Replicas, added: Replicas, what: str) -> Replicas:
        self.topics.update(tp.topic for tp in targets)
        watch(self._client, added, what, lambda: self._guard(added))
        self._waited_ms, self._patience_ms = 0, _LAG_MS
        given_up = self._given_up(targets)
        return {tp: target for tp, target in targets.items() if tp not in given_up}

    def _given_up(self, targets: Replicas) -> dict[TopicPartition, FileSystem]:
        return {tp: disk for (tp, broker), disk in self._cancelled.items() if broker in targets.get(tp, ())}

    def _guard(self, added: Copies) -> None:
        """Cancels the moves to a disk that fills up after all, because producers or other programs write to it."""
        if self._ignores_space or not (found := endangered(self._client, added)):
            return
        for tp in ongoing(self._client, found):
            with suppress(CommandError):  # the move has just ended, or only its new replicas are in sync
                submit(self._client, {tp: None})
                broker, disk = found[tp]
                self._cancelled[tp, broker] = disk
                warn(f"cancelled the move of {tp}, because the disk of {disk.name} is filling up")


def _has_room_to_grow(disk: FileSystem, taken: int, more: int) -> bool:
    """Whether a disk has room for `more` bytes beside those `taken`.

    Partitions grow while they are copied, so only a single one may take more than half of the room.
    """
    return taken + more <= (disk.room / 2 if taken else disk.room)
