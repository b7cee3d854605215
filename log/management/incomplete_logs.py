"""Keeps a log closed that lacks synced records, or may lack them, if no other replica can bring them back.

| A start finds | The log |
|---|---|
| No segment, although there were records | Counts as missing, with any number of replicas; its directory is renamed |
| An end below an offset that was synced | Is *held* if it is an only replica |
| An open link whose journal is not there | Is held if it is an only replica |

A held log is not opened, so its files stay as they are, and each start judges them afresh. What an only replica has to
reach is stored, since the files that show it may be missing, or be replaced by older ones.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import StorageError
from odradek.log.files.names import parse_dir_name, spare_dir_name
from odradek.log.journal.writer import ReportFailure
from odradek.log.management.lost_markers import Undecided
from odradek.log.management.topic_configs import TopicConfigs
from odradek.log.recovery.completeness import ends_below, has_segments, highest_named
from odradek.log.recovery.journal_replay import Replay
from odradek.log.recovery.last_run import LostEnd, logs_of_run, read_lost_ends, write_lost_ends
from odradek.log.recovery.loader import LoadOptions
from odradek.log.recovery.strays import FindAssignment, apply_rename, topic_id_in
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import Chance
from odradek.platform.traced_lock import TracedLock

logger = logging.getLogger("log.management.incomplete_logs")


class HeldLog(NamedTuple):
    directory: str
    options: LoadOptions
    lacks_journal: bool


class IncompleteLogs:
    """Decides which logs a start does not open, and stores how far each must reach.

    Several threads may call `admits`. The methods raise `OSError`, `StorageError` and what `find_assignment` raises.
    """

    def __init__(
        self,
        live_dirs: Callable[[], list[LogDir]],
        configs: TopicConfigs,
        chance: Chance,
        report_failure: ReportFailure,
    ) -> None:
        self.held: dict[TopicPartition, HeldLog] = {}
        """Each is also in its directory's `waiting`. Lock-free: single operations."""
        self.ends: dict[TopicPartition, LostEnd] = {}
        """Those of the only replicas that are held or missing. Lock-free: single operations."""
        self.undecided: dict[TopicPartition, list[Undecided]] = {}
        """What giving up their ends has aborted since the start. Lock-free: single operations."""
        self._live_dirs = live_dirs
        self._configs = configs
        self._chance = chance
        self._report_failure = report_failure
        self._find_assignment: FindAssignment = lambda tp, topic_id: None
        self._high_watermarks = cache(lambda log_dir: log_dir.high_watermarks.read_intact())
        self._topic_ids = cache(logs_of_run)
        self._stored: dict[str, Mapping[TopicPartition, LostEnd]] = {}
        self._awaiting_journal: set[str] = set()
        self._storing = TracedLock()

    def begin(self, find_assignment: FindAssignment) -> None:
        """Read what the earlier starts have stored."""
        self._find_assignment = cache(find_assignment)
        for log_dir in self._live_dirs():
            self._stored[log_dir.path] = stored = read_lost_ends(log_dir.path)
            for tp, end in stored.items():
                self._note(tp, end)

    def await_journal(self, replay: Replay) -> bool:
        """Whether a log will be held for its journal. Putting that back would overwrite a new one."""
        if is_awaited := any(self._is_only(_partition_of(each), topic_id_in(each)) for each in replay.without_journal):
            self._awaiting_journal.add(replay.log_dir.path)
        return is_awaited

    def end_waits_for_journals(self) -> list[LogDir]:
        """Return, once each, the directories that have awaited a journal and no longer hold a log for it."""
        awaiting = {os.path.dirname(each.directory) for each in list(self.held.values()) if each.lacks_journal}
        with self._storing:
            ended = [each for each in self._live_dirs() if each.path in self._awaiting_journal - awaiting]
            self._awaiting_journal -= {each.path for each in ended}
        return ended

    def admits(self, replay: Replay, directory: str, names: Collection[str], options: LoadOptions) -> bool:
        """Whether a partition's current log may be opened. Its directory has these file `names`."""
        tp, log_dir, start = _partition_of(directory), replay.log_dir, options.log_start_offset
        synced = max(options.recovery_point, options.synced_offset, self.ends[tp].synced if tp in self.ends else 0)
        if not names:
            synced = max(synced, self._synced_without_link(replay, tp))
        is_short, lacks_journal = ends_below(directory, names, synced, start), directory in replay.without_journal
        # A clean stop has synced all files, so any of them shows that there were records.
        is_emptied = not has_segments(names) and (is_short or (options.clean and highest_named(names) > start))
        if not (is_short or is_emptied or lacks_journal):
            return True
        known = max(synced, self._high_watermarks(log_dir).get(tp, 0), highest_named(names))
        is_only = self._note(tp, LostEnd(topic_id_in(directory) or b"", synced, known))
        if is_emptied:
            logger.error("%s has lost all its segment files, so the log counts as missing", directory)
            self.store()  # no start looks at the renamed directory
            apply_rename(directory, spare_dir_name(tp, self._chance))
        elif is_only:
            self.held[tp] = HeldLog(directory, replace(options, clean=False, on_progress=None), lacks_journal)
            log_dir.waiting.add(tp)
        return not (is_emptied or is_only)

    def note_missing(self, replay: Replay, found: Collection[TopicPartition]) -> None:
        """Keep what a directory's checkpoints and journal say of the logs that are not among those `found`."""
        log_dir = replay.log_dir
        try:
            flushed, committed = log_dir.stored_recovery_points.offsets, self._high_watermarks(log_dir)
        except StorageError as error:
            self._report_failure(log_dir.path, str(error))
            return
        for tp in sorted({*flushed, *committed, *replay.unlinked}.difference(found)):
            synced = max(flushed.get(tp, 0), self._synced_without_link(replay, tp))
            if known := max(synced, committed.get(tp, 0)):
                self._note(tp, LostEnd(self._topic_ids(log_dir.path).get(tp, b""), synced, known))

    def store(self) -> None:
        """Write the ends to every log directory, since a log may be put back into any."""
        with self._storing:
            ends = dict(self.ends)
            for path in (each.path for each in self._live_dirs()):
                try:
                    if self._stored.get(path, {}) != ends:
                        write_lost_ends(path, ends)
                        self._stored[path] = ends
                except OSError as error:
                    self._report_failure(path, f"recording how far its logs must reach: {error}")

    def _synced_without_link(self, replay: Replay, tp: TopicPartition) -> int:
        """How far the journal and the high watermark show a log to have been synced, whose own files are all gone.

        A high watermark may be that of a deleted topic, or of one that commits without a sync.
        """
        committed = self._high_watermarks(replay.log_dir).get(tp, 0)
        topic_id = self._topic_ids(replay.log_dir.path).get(tp)
        counts = committed and topic_id and self._is_only(tp, topic_id) and self._configs.get(tp.topic).syncs_by_default
        return max(replay.unlinked.get(tp, 0), committed if counts else 0)

    def _note(self, tp: TopicPartition, end: LostEnd) -> bool:
        """Raise the end that an only replica must reach. Returns False for any other."""
        if not self._is_only(tp, end.topic_id or None):
            return False
        earlier = self.ends.get(tp, end)
        self.ends[tp] = LostEnd(end.topic_id or earlier.topic_id, *map(max, earlier[1:], end[1:]))
        return True

    def _is_only(self, tp: TopicPartition, topic_id: bytes | None) -> bool:
        assignment = self._find_assignment(tp, topic_id)
        return assignment is not None and assignment.is_only and assignment.topic_partition == tp


def _partition_of(directory: str) -> TopicPartition:
    return parse_dir_name(os.path.basename(directory))[0]
