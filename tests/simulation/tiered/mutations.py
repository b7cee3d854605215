"""Mutants of tiered storage: `python -m tests.simulation.tiered.mutations [--seeds N] [NAME...]`."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

from odradek.broker.assembly import tiering
from odradek.broker.replication.health import doubts
from odradek.broker.replication.replica import machine
from odradek.broker.replication.replica.events import Leads
from odradek.broker.replication.replica.state import StoreWait
from odradek.broker.tiering import deleted_topics, partition_jobs, retries
from odradek.broker.tiering.reads import offsets, records
from odradek.controller.partitions import replica_reports
from odradek.log.files.handles import file_names
from odradek.log.files.names import segment_bases
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.recovery import loader
from odradek.log.remote import intent, lineage, manifest_format, reader, rebuilding, upload
from odradek.log.remote.batches import NO_PRODUCERS
from odradek.log.remote.leader import alignment, retention, takeover, task, writer
from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.layout import base_offset_of, writer_epoch
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations, Patch
from tests.simulation.real.run import freeze_modules
from tests.simulation.real.runtime import runtime
from tests.simulation.seeds import find_mutants, fix_hashes
from tests.simulation.tiered import store as simulated_store
from tests.simulation.tiered.recoveries import CHECKPOINTS, Recovery
from tests.simulation.tiered.run import Run, import_tiering, run

MUTATIONS = Mutations()


def _is_broker() -> bool:
    """The judge reads the store with the product's reader, which must stay intact for it."""
    return runtime().current is not None


@MUTATIONS.add(Invariant.REMOTE_COVERAGE)
def local_retention_does_not_wait_for_the_upload(patch: Patch) -> None:
    delete = retention.delete_uploaded_segments
    patch.setattr(retention, "delete_uploaded_segments", lambda log, _: delete(log, lambda: log.log_end_offset))


@MUTATIONS.add(Invariant.REMOTE_COVERAGE)
def a_segment_counts_as_uploaded_when_its_beginning_is(patch: Patch) -> None:
    uploaded = retention._uploaded

    def rounded_up(log, covered_end):
        def end():
            following = log.local.segments.higher(covered_end() - 1)
            return covered_end() if following is None else following.base_offset

        return uploaded(log, end)

    patch.setattr(retention, "_uploaded", rounded_up)


@MUTATIONS.add(Invariant.REMOTE_HISTORY)
def an_unclean_leader_continues_the_other_history(patch: Patch) -> None:
    patch.setattr(takeover, "common_end", lambda writer, reader, manifest: manifest.end_offset)


@MUTATIONS.add(Invariant.REMOTE_HISTORY)
def a_new_leader_cuts_at_its_local_start(patch: Patch) -> None:
    align = task.align
    patch.setattr(
        task, "align", lambda writer, reader, _: align(writer, reader, writer.leadership.log.local_log_start_offset)
    )


@MUTATIONS.add(Invariant.MANIFEST_ORDER)
def manifests_are_written_without_a_condition(patch: Patch) -> None:
    def save(store, place, manifest, version, chance):
        def overwrite(key, data, _):
            store.put(key, data)
            return "any"

        return manifest_format.save(SimpleNamespace(put=store.put, replace=overwrite), place, manifest, version, chance)

    patch.setattr(writer, "save", save)


@MUTATIONS.add(Invariant.MANIFEST_ORDER)
def a_deposed_leader_claims_the_manifest_again(patch: Patch) -> None:
    patch.setattr(takeover, "require_later_epoch", lambda *_: None)


@MUTATIONS.add(Invariant.MANIFEST_OBJECTS, partial(Run, fault="isolate"))
def a_sweep_takes_the_objects_of_later_leaders(patch: Patch) -> None:
    """The deposed leaders here cannot reach ZooKeeper, and would delete nothing for that reason alone."""
    patch.setattr(task.SettingsCheck, "may_delete", lambda self, config: True)
    deletable = task.deletable

    def with_later(writer, since):
        names, displaced = deletable(writer, since)
        listed = writer.remote.store.folders(writer.remote.place.data_prefix)
        return [*names, *(name for name in listed if writer_epoch(name) > writer.leadership.epoch)], displaced

    patch.setattr(task, "deletable", with_later)


@MUTATIONS.add(Invariant.MANIFEST_OBJECTS)
def a_commit_without_a_response_counts_as_failed(patch: Patch) -> None:
    commit = writer.ManifestWriter.commit

    def tidy(self, manifest, kept=()):
        new = {each.name for each in manifest.segments} - {each.name for each in self.manifest.segments}
        try:
            commit(self, manifest, kept)
        except StoreError:
            for name in new:
                self.remote.store.delete(list(self.remote.store.keys(self.remote.place.key(name))))
            raise

    patch.setattr(writer.ManifestWriter, "commit", tidy)


@MUTATIONS.add(Invariant.JUSTIFIED_START)
def a_restart_takes_the_local_start_for_the_log_start(patch: Patch) -> None:
    patch.setattr(loader, "read_start", lambda directory: min(segment_bases(file_names(directory)), default=None))


@MUTATIONS.add(Invariant.JUSTIFIED_START)
def retention_counts_segments_in_both_tiers_twice(patch: Patch) -> None:
    spans = retention._local_spans
    patch.setattr(retention, "_local_spans", lambda log, start: spans(log, 0))


@MUTATIONS.add(Invariant.PRODUCER_STATE)
def a_new_replica_gets_no_producers(patch: Patch) -> None:
    snapshot = reader.Reader.snapshot
    patch.setattr(reader.Reader, "snapshot", lambda *arguments: snapshot(*arguments) and NO_PRODUCERS)


@MUTATIONS.add(Invariant.ISOLATION)
def open_transactions_count_as_stable_in_the_store(patch: Patch) -> None:
    patch.setattr(upload, "decode_snapshot", lambda snapshot: ())


@MUTATIONS.add(Invariant.ISOLATION)
def a_remote_read_ignores_local_abort_markers(patch: Patch) -> None:
    aborted = records.RecordReads._aborted

    def remote_only(self, log, view, start, end):
        found = aborted(self, log, view, start, end)
        return [txn for txn in found if txn.last_offset < view.end] if isinstance(found, list) else found

    patch.setattr(records.RecordReads, "_aborted", remote_only)


@MUTATIONS.add(Invariant.TIERED_READS)
def chunks_are_not_verified(patch: Patch) -> None:
    class Anything(int):
        def __ne__(self, other):
            return False

    patch.setattr(simulated_store, "FATES", ("damaged",))  # too rare among the others
    read = reader.Reader.read
    patch.setattr(
        reader.Reader,
        "read",
        lambda self, place, segment, chunks: read(
            self, place, segment, [each._replace(checksum=Anything()) for each in chunks] if _is_broker() else chunks
        ),
    )


@MUTATIONS.add(Invariant.TIERED_READS)
def a_search_by_time_skips_the_store(patch: Patch) -> None:
    patch.setattr(reader.Reader, "find_by_timestamp", lambda *_: None)


@MUTATIONS.add(Invariant.STORE_WAITS)
def a_request_handler_searches_the_store(patch: Patch) -> None:
    find = offsets.OffsetReads.find_offset
    patch.setattr(offsets.OffsetReads, "find_offset", lambda self, log, time, _: find(self, log, time, True))


@MUTATIONS.add(Invariant.REMOTE_PROGRESS)
def a_failed_job_is_not_repeated(patch: Patch) -> None:
    delay_ms = retries.Retries.delay_ms.fget
    patch.setattr(retries.Retries, "delay_ms", property(lambda self: 10**9 if self.problem else delay_ms(self)))


@MUTATIONS.add(Invariant.NO_LEFTOVERS)
def the_uploads_of_earlier_leaders_are_not_swept(patch: Patch) -> None:
    patch.setattr(intent.Intent, "abandoning_uploads", lambda self: replace(self, uploads=()))


@MUTATIONS.add(Invariant.NO_LEFTOVERS)
def deleted_topics_stay_in_the_store(patch: Patch) -> None:
    patch.setattr(deleted_topics, "delete_keys", lambda store, keys: ())


def of_recoveries(invariant: Invariant, fate: str | None = None):
    """A mutant that is tried on the seeds of `--recoveries`."""
    return MUTATIONS.add(invariant, partial(Recovery, fate=fate))


@of_recoveries(Invariant.DURABILITY)
def equal_epochs_count_as_equal_records(patch: Patch) -> None:
    patch.setattr(lineage, "has_batch", lambda *_: True)
    patch.setattr(alignment, "has_batch", lambda *_: True)


@of_recoveries(Invariant.UNEXPLAINED_STAYS)
def a_sweep_takes_whatever_the_manifest_does_not_name(patch: Patch) -> None:
    def unlisted(writer, since):
        listed = writer.remote.store.folders(writer.remote.place.data_prefix)
        return [
            name for name in listed if base_offset_of(name) is not None and name not in writer.manifest.names
        ], set()

    patch.setattr(task, "deletable", unlisted)


@of_recoveries(Invariant.UPLOADS_SURVIVE)
def settings_that_have_gone_back_are_believed(patch: Patch) -> None:
    patch.setattr(tiering, "raise_generation", lambda zk, tp, lowest: max(lowest, 1 << 20) + runtime().now_ms())


@of_recoveries(Invariant.UPLOADS_SURVIVE)
def a_log_start_from_doubted_settings_deletes(patch: Patch) -> None:
    patch.setattr(task, "replace", lambda it, doubted_below=0, **changes: replace(it, **changes))


@of_recoveries(Invariant.UPLOADS_SURVIVE, CHECKPOINTS)
def a_log_start_that_is_not_recorded_deletes(patch: Patch) -> None:
    patch.setattr(PartitionLog, "recorded_start", PartitionLog.log_start_offset)


@of_recoveries(Invariant.TIERED_READS)
def a_leader_without_checkpoints_hides_the_store(patch: Patch) -> None:
    patch.setattr(takeover, "_show_front", lambda *_: None)


@of_recoveries(Invariant.OFFSETS_NOT_REUSED)
def an_outdated_manifest_is_believed(patch: Patch) -> None:
    patch.setattr(takeover, "refuse_outdated", lambda *_: None)


@of_recoveries(Invariant.NO_SILENT_SKIP)
def any_gap_before_the_local_log_is_bridged(patch: Patch) -> None:
    patch.setattr(takeover, "refuse_outdated", lambda *_: None)
    patch.setattr(takeover, "_refuse_gap", lambda *_: None)


@of_recoveries(Invariant.OFFSETS_NOT_REUSED)
def a_leader_appends_before_it_has_read_the_manifest(patch: Patch) -> None:
    _wait_for_the_store_at_most(patch, StoreWait.NONE)


@of_recoveries(Invariant.OFFSETS_NOT_REUSED)
def a_leader_that_has_lost_its_log_does_not_wait_for_the_store(patch: Patch) -> None:
    _wait_for_the_store_at_most(patch, StoreWait.ONE_ATTEMPT)


def _wait_for_the_store_at_most(patch: Patch, longest: StoreWait) -> None:
    transition = machine.transition

    def impatient(state, event):
        after = transition(state, event)
        return after if after.role is state.role else after._replace(store_wait=min(after.store_wait, longest))

    patch.setattr(
        machine, "transition", lambda state, event: (impatient if type(event) is Leads else transition)(state, event)
    )


@of_recoveries(Invariant.OFFSETS_NOT_REUSED)
def a_restart_ends_the_wait_for_the_store(patch: Patch) -> None:
    patch.setattr(doubts, "lasting_doubt", lambda state: state.doubt)


@of_recoveries(Invariant.OFFSETS_NOT_REUSED)
def any_leader_displaces_history(patch: Patch) -> None:
    patch.setattr(partition_jobs, "Leadership", lambda *fields: writer.Leadership(*fields[:-1], 1 << 30))


@of_recoveries(Invariant.REMOTE_PROGRESS)
def the_controller_raises_no_epoch(patch: Patch) -> None:
    patch.setattr(replica_reports, "_raise_epochs", lambda *_: None)


@of_recoveries(Invariant.UPLOADS_SURVIVE)
def local_retention_trusts_the_manifest(patch: Patch) -> None:
    patch.setattr(retention, "_check_objects", lambda *_: None)


@of_recoveries(Invariant.REMOTE_PROGRESS)
def a_vanished_object_is_not_uploaded_again(patch: Patch) -> None:
    patch.setattr(task.LeaderTask, "_upload_again", lambda self: ())


@of_recoveries(Invariant.REMOTE_PROGRESS)
def a_rebuild_keeps_only_what_the_old_manifest_lists(patch: Patch) -> None:
    patch.setattr(rebuilding, "describe", lambda *_: None)


if __name__ == "__main__":
    fix_hashes(__spec__.name)
    import_tiering()
    freeze_modules()
    raise SystemExit(find_mutants(__spec__.name, MUTATIONS, run))
