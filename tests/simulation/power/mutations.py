"""A mutant without each sync of the journal, and without each rule that keeps a replay harmless."""

import sys

from odradek.log.directory.files import DirectoryFiles
from odradek.log.journal import layout, link, writer
from odradek.log.management.maintenance import LogMaintenance
from odradek.log.partition import stopping
from odradek.log.partition.journaling import LogJournal
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.recovery import journal_replay, unsynced
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations
from tests.simulation.power.run import run
from tests.simulation.seeds import find_mutants, fix_hashes

MUTATIONS = Mutations()


def mutation(invariant, *script):
    return MUTATIONS.add(invariant, script)


def skip(patch, owner, name, *, within):
    """Leave out the calls of a function that are made below the function `within`."""
    function = getattr(owner, name)

    def unless_within(*arguments, **named):
        frame = sys._getframe(1)
        while frame is not None and frame.f_code.co_name != within:
            frame = frame.f_back
        return function(*arguments, **named) if frame is None else None

    patch.setattr(owner, name, unless_within)


@mutation(Invariant.DURABILITY, "write", "write")
def a_round_does_not_sync(patch):
    skip(patch, writer, "sync_content", within="_write")


@mutation(Invariant.DURABILITY, "write", "write")
def a_log_joins_without_a_sync_of_its_segment(patch):
    skip(patch, LocalLog, "_timed_flush", within="join")


@mutation(Invariant.DURABILITY, "write", "write")
def a_new_term_is_not_synced(patch):
    skip(patch, link, "full_sync", within="join")


@mutation(Invariant.DURABILITY, "write", "write")
def a_log_joins_without_a_sync_of_its_names(patch):
    skip(patch, sys.modules[LocalLog.__module__], "fsync_directory", within="join")


@mutation(Invariant.DURABILITY, "write", "write", "empty", "empty")
def a_checkpoint_syncs_no_segment(patch):
    patch.setattr(LogJournal, "sync_journaled", lambda log, offset: None)


@mutation(Invariant.NO_FALSE_ALARM, *["write", "write", "write", "checkpoint"] * 4)
def a_checkpoint_does_not_sync_the_head(patch):
    skip(patch, writer, "full_sync", within="_checkpoint")


@mutation(Invariant.DURABILITY, "truncate", "truncate")
def a_term_ends_without_a_sync_of_its_segment(patch):
    skip(patch, LocalLog, "sync", within="_end_term")


@mutation(Invariant.DELETED_STAYS, "truncate", "truncate")
def the_end_of_a_term_is_not_synced(patch):
    skip(patch, link, "full_sync", within="_end_term")


@mutation(Invariant.NO_FALSE_ALARM, "write", "write", "compact", "delete_records")
def a_term_outlasts_its_segment(patch):
    patch.setattr(LogJournal, "leave_with", lambda log, closed: None)


@mutation(Invariant.DURABILITY, "write", "write")
def a_replay_syncs_no_segment(patch):
    patch.setattr(journal_replay, "full_sync", lambda fd: None)


@mutation(Invariant.NO_FALSE_ALARM, "write", "write", "fail_sync", "start_over", "start_over")
def old_entries_count_as_live(patch):
    entries = layout._live_entries
    patch.setattr(layout, "_live_entries", lambda fd, head, size: entries(fd, head._replace(first_sequence=0), size))


@mutation(Invariant.DURABILITY, "fail_sync", "fail_sync")
def a_recovery_trusts_the_page_cache(patch):
    patch.setattr(unsynced, "pwrite_fully", lambda fd, data, position: None)


@mutation(Invariant.DURABILITY, "write", "recreate", "write", "write")
def one_sync_of_the_log_directory_serves_later_names(patch):
    sync_names = DirectoryFiles.sync_names
    patch.setattr(DirectoryFiles, "sync_names", lambda files, number: sync_names(files, 1))


@mutation(Invariant.DURABILITY, "write", "roll", "stop", "write", "write")
def a_clean_stop_syncs_no_names(patch):
    skip(patch, stopping, "fsync_directory", within="flush_for_stop")


@mutation(Invariant.RESTART, "write", "write", "stop", "truncate", "stop", "start_over")
def a_cut_precedes_the_lower_recovery_point(patch):
    patch.setattr(LogMaintenance, "lower_recovery_points", lambda maintenance, limits: None)


if __name__ == "__main__":
    fix_hashes(__spec__.name)
    raise SystemExit(find_mutants(__spec__.name, MUTATIONS, run))
