"""Manifests, settings and logs that have gone back in time, and objects that nothing explains."""

import pytest

from odradek.log.deletion.retention import delete_old_segments
from odradek.log.remote.intent import Contradiction, accept_settings, allow_displacing, load_intent
from odradek.log.remote.leader.retention import delete_uploaded_segments
from odradek.log.remote.leader.writer import EPOCH_MARGIN, Deposed
from odradek.log.remote.manifest_format import load_displaced
from odradek.log.remote.rebuilding import plan_rebuild
from odradek.log.remote.store.interface import Conflict, StoreError
from odradek.log.remote.store.layout import INDEX_FILE, SNAPSHOT_FILE, part_file
from tests.unit.log.partition.test_tiered_log import abort, in_transaction
from tests.unit.log.remote.leader.test_leader_task import sweep
from tests.unit.log.remote.replicas import values

DISABLED = {"remote_storage_enable": False, "remote_log_delete_on_disable": True}


def data_of(replica):
    return {key: data for key, data in replica.store.objects.items() if key.startswith("data/") and "page" not in key}


def rebuild(replica):
    plan = plan_rebuild(replica.store, replica.place, 0)
    plan.write(replica.store, replica.chance)
    return plan


def accept(replica):
    accept_settings(replica.store, replica.place, load_intent(replica.store, replica.place))


def remove_segment(replica, position):
    replica.store.delete(list(replica.store.keys(replica.place.key(replica.stored.segments[position].name))))


@pytest.mark.parametrize("with_intent", [False, True], ids=["the manifest", "the intent too"])
@pytest.mark.parametrize("fate", ["earlier", "lost", "damaged"])
@pytest.mark.parametrize("has_disk", [True, False])
def test_a_manifest_that_has_gone_back_is_rebuilt(replica, fate, with_intent, has_disk):
    a = replica().lead(0).write(2).upload()
    a.configure(**DISABLED)
    a.upload().configure(remote_storage_enable=True)
    keys = [a.place.manifest_key, a.place.intent_key][: 1 + with_intent]
    a.upload()
    earlier = {key: a.store.objects[key] for key in keys}
    in_transaction(a.log, 5)
    abort(a.log, 5)
    whole = a.write(7).lead(3).write(1, 1, 1, 2).upload().stored
    assert a.trim() == 16
    a.store.delete(keys)
    a.store.objects |= {"earlier": earlier, "lost": {}, "damaged": dict.fromkeys(keys, b"{")}[fate]
    before, leader = dict(a.store.objects), (a if has_disk else replica()).lead(4)
    with pytest.raises(Contradiction, match="odradek remote rebuild topic"):
        leader.upload()
    assert (a.store.objects, leader.is_serving) == (before, has_disk and fate != "damaged")

    plan = rebuild(a)
    assert (plan.gaps, plan.manifest.epochs) == ([], whole.epochs)
    assert plan.manifest.segments == tuple(each._replace(uploaded_ms=it.uploaded_ms) for each, it in zip(
        whole.segments, plan.manifest.segments, strict=True
    ))  # fmt: skip
    if with_intent:
        with pytest.raises(Contradiction, match="odradek remote accept"):
            leader.upload()
        accept(a)
    assert leader.upload().write(1).upload().remote_values()[-6:] == values(3, 11, 16) + values(4, 16, 17)
    assert (leader.is_serving, plan_rebuild(a.store, a.place, 0).is_needed) == (True, False)


def test_an_idle_leader_does_not_sweep_the_pages_of_a_rebuilt_manifest(replica):
    a = replica().lead(0).write(*[1] * 5).upload()
    a.store.delete([a.place.manifest_key])
    assert rebuild(a).manifest.segments
    with pytest.raises(Conflict):
        sweep(a)
    sweep(a)
    assert (a.remote_values(), a.unlisted()) == (values(0, 0, 5), [])


def test_a_rebuild_leaves_out_what_was_deleted_displaced_or_abandoned(replica):
    a = replica().lead(0).write(2, 2, 2, 2).upload()
    b = replica().follow(a, 2, 5).lead(1, is_unclean=True).write(1).upload(10**9)
    b.log.offsets.maybe_increment_log_start_offset(3, "test")
    b.store.fail("put", SNAPSHOT_FILE)
    with pytest.raises(StoreError):
        b.write(1).upload(10**9)
    whole = b.upload(10**9).stored
    b.store.delete([b.place.manifest_key])
    plan = rebuild(b)
    assert (plan.gaps, plan.manifest.log_start_offset, plan.manifest.names) == ([], 3, whole.names)


@pytest.mark.parametrize(("position", "gap"), [(0, range(2)), (1, range(2, 4)), (2, range(4, 6))])
def test_a_rebuild_reports_the_offsets_that_it_cannot_find(replica, position, gap):
    a = replica().lead(0).write(2, 2, 2).upload()
    remove_segment(a, position)
    a.store.delete([a.place.manifest_key])
    assert rebuild(a).gaps == [gap]
    assert a.remote_values() == [value for offset, value in enumerate(values(0, 0, 6)) if offset not in gap]


@pytest.mark.parametrize("is_finished", [True, False])
def test_a_rebuild_lists_no_segment_that_was_deleted_after_the_manifest_and_intent_were_copied(replica, is_finished):
    a = replica().lead(0).write(2, 2).upload()
    earlier = {key: a.store.objects[key] for key in (a.place.manifest_key, a.place.intent_key)}
    a.write(2, 2).upload()
    if is_finished:
        remove_segment(a, 0)
    else:
        a.store.delete([a.place.key(a.stored.segments[0].name, INDEX_FILE)])
    a.store.objects |= earlier
    assert rebuild(a).gaps == [range(2)]
    assert a.remote_values() == values(0, 2, 8)


def test_an_upload_counts_if_the_manifest_is_taken_back_before_its_commit_is_noted(replica):
    a = replica().lead(0).write(2).upload().write(2)
    earlier = a.store.objects[a.place.manifest_key]
    a.store.after = lambda _, key: key == a.place.manifest_key and a.store.fail("replace")
    with pytest.raises(StoreError):
        a.upload()
    a.store.after = lambda *_: None
    a.store.objects[a.place.manifest_key] = earlier
    b = replica().lead(1)
    sweep(b)
    assert (b.remote_values(), b.log.log_end_offset) == (values(0, 0, 4), 4)


def test_objects_that_nothing_explains_stay(replica):
    a = replica().lead(0).write(2, 2).upload()
    stranger = a.place.key(f"{0:020d}-0-{'0' * 16}", part_file(0))
    a.store.put(stranger, b"records")
    a.log.offsets.maybe_increment_log_start_offset(4, "test")
    sweep(a.lead(1))
    a.configure(**DISABLED)
    sweep(a)
    assert list(data_of(a)) == [stranger]


@pytest.mark.parametrize("settings", [{"retention_bytes": 0}, DISABLED], ids=["retention", "disabling"])
def test_settings_that_have_gone_back_delete_nothing_until_they_are_accepted(replica, settings):
    a = replica().lead(0).write(2).upload()
    backup = dict(a.zookeeper)
    a.configure(retention_bytes=10**9)
    before = data_of(a.write(2).upload())
    a.zookeeper.update(backup)
    for epoch, change in enumerate([{"retention_ms": 10**9}, {"retention_ms": 10**10}, settings], 1):
        a.configure(**change)
        with pytest.raises(Contradiction, match=r"ZooKeeper may have gone back .*retention\.ms is 1000"):
            a.lead(epoch).upload()
        assert (a.expire(), data_of(a)) == (0, before)
    accept(a)
    a.upload().expire()
    sweep(a)
    assert data_of(a) == {}


def test_uploads_go_on_under_doubt_and_only_the_shown_settings_are_accepted(replica):
    a = replica().lead(0).write(2).upload()
    a.zookeeper["generation"] = 0
    with pytest.raises(Contradiction):
        a.lead(1).write(2).upload()
    assert (a.remote_values(), a.is_serving) == (values(0, 0, 2) + values(1, 2, 4), True)
    accept(a)
    a.configure(retention_bytes=0)
    with pytest.raises(Contradiction, match=r"retention\.bytes is 0, and was -1"):
        a.upload()


def test_a_running_leader_notices_that_zookeeper_has_gone_back(replica):
    a = replica().lead(0).write(2).upload()
    a.zookeeper["generation"] = 0
    a.configure(retention_bytes=0)
    assert a.expire() == 0


def test_what_an_untiered_log_expired_meanwhile_is_displaced_and_not_deleted(replica):
    a = replica().lead(0).write(2, 2, 2).upload()
    a.zookeeper["generation"] = 0
    a.configure(remote_storage_enable=False, retention_bytes=150)
    delete_old_segments(a.log)
    with pytest.raises(Contradiction, match="not tiered, but the store has its offsets 0 to 5"):
        a.lead(1).upload()
    a.configure(remote_storage_enable=True, retention_bytes=-1)
    with pytest.raises(Contradiction, match="odradek remote accept"):
        a.upload()
    accept(a)
    sweep(a)
    [displaced] = load_displaced(a.store, a.place).values()
    assert a.remote_values(displaced) + a.remote_values() == values(0, 0, 6)


def with_a_doubted_start(a):
    """The start has moved into the second segment, so the first two are kept as displaced."""
    a.store.delete([a.place.intent_key])
    a.zookeeper["generation"], a.overrides = 0, {"retention.bytes": "-1"}
    a.log.offsets.maybe_increment_log_start_offset(3, "test")
    with pytest.raises(Contradiction, match="odradek remote accept"):
        a.lead(1).upload()
    accept(a)
    [displaced] = load_displaced(a.upload().store, a.place).values()
    assert (displaced.end_offset, a.stored.log_start_offset) == (4, 3)
    return a


def test_a_rebuild_finds_the_first_segment_although_its_beginning_is_displaced(replica):
    a = with_a_doubted_start(replica().lead(0).write(2, 2, 2).upload())
    sweep(a)
    whole = a.write(2).upload().stored
    a.store.delete([a.place.manifest_key])
    plan = rebuild(a)
    assert (plan.gaps, plan.manifest.log_start_offset, plan.manifest.names) == ([], 3, whole.names)


def test_an_earlier_election_does_not_hide_a_first_segment_whose_beginning_is_displaced(replica):
    a = replica().lead(0).write(2, 2, 2).upload()
    b = replica().follow(a, 2).lead(1, is_unclean=True).write(2, 2).upload()
    b.zookeeper["generation"] = 0
    b.log.offsets.maybe_increment_log_start_offset(3, "test")
    with pytest.raises(Contradiction, match="odradek remote accept"):
        b.lead(2).upload()
    accept(b)
    b.upload().store.delete([b.place.manifest_key])
    assert (rebuild(b).gaps, b.remote_values()) == ([], values(1, 2, 6))


@pytest.mark.parametrize("has_manifest", [True, False])
@pytest.mark.parametrize("start", [4, 5, 6])
def test_a_rebuild_takes_no_abandoned_segment_after_the_intent_was_lost(replica, start, has_manifest):
    a = replica().lead(0).write(2, 6).upload()
    b = replica().follow(a, 2).lead(1, is_unclean=True).write(2, 2).upload()
    b.store.delete([b.place.intent_key])
    b.zookeeper["generation"], b.overrides = 0, {"retention.bytes": "-1"}
    with pytest.raises(Contradiction, match="odradek remote accept"):
        b.lead(2).upload()
    accept(b)
    b.upload().log.offsets.maybe_increment_log_start_offset(start, "test")
    sweep(b.upload())
    if not has_manifest:
        b.store.delete([b.place.manifest_key])
    plan = plan_rebuild(b.store, b.place, 0)
    assert (plan.is_needed, plan.gaps, plan.manifest.log_start_offset) == (not has_manifest, [], start)
    assert b.remote_values(plan.manifest) == (values(1, 4, 6) if start < 6 else [])


@pytest.mark.parametrize("start", [3, 5])
def test_a_rebuild_takes_no_first_segment_that_a_leader_has_given_up(replica, start):
    a = replica().lead(0).write(2, 2, 2).upload()
    b = replica().follow(a, 3)
    with_a_doubted_start(a)
    b.overrides = a.overrides
    b.lead(2, is_unclean=True).write(3).upload()
    b.log.offsets.maybe_increment_log_start_offset(start, "test")
    remove_segment(b.upload(), 0)
    b.store.delete([b.place.manifest_key])
    plan = rebuild(b)
    assert (plan.gaps, plan.manifest.segments) == ([range(start, 6)], ())


@pytest.mark.parametrize("kept", [0, 2, 3])
@pytest.mark.parametrize(("epoch", "wanted"), [(2, 5 + EPOCH_MARGIN), (5, 6)])
def test_a_leader_that_is_behind_continues_after_the_store_in_a_later_epoch(replica, kept, epoch, wanted):
    a = replica().lead(1).write(2, 2).lead(5).write(2).upload()
    b, before = replica().follow(a, kept).lead(epoch), dict(a.store.objects)
    with pytest.raises(Deposed):
        b.upload()
    assert (b.is_serving, b.wanted_epoch, a.store.objects) == (False, wanted, before)
    b.lead(wanted)
    if kept or wanted > EPOCH_MARGIN:  # it may belong to a copy of the cluster
        with pytest.raises(Contradiction, match="odradek remote accept"):
            b.upload()
        assert b.is_serving
        accept(b)
    assert b.upload().is_serving
    assert b.write(1).upload().remote_values() == values(1, 0, 4) + values(5, 4, 6) + values(wanted, 6, 7)


def test_a_leader_that_is_behind_keeps_its_copy_of_a_missing_object(replica, tmp_path):
    a = replica().lead(0).write(2, 2).upload()
    remove_segment(a, 0)
    b = replica().follow(a, 2).lead(1)
    with pytest.raises(Contradiction, match="odradek remote accept"):
        b.upload()
    assert b.log.log_end_offset == 4
    assert list(tmp_path.glob("b/**/*.salvaged"))


@pytest.mark.parametrize(("written", "is_serving"), [(1, False), (9, True)])
def test_another_history_is_displaced_only_by_the_command_and_only_once(replica, written, is_serving):
    a = replica().lead(0).write(2, 2).upload()
    b, before = replica().follow(a, 2).lead(1).write(written), dict(a.store.objects)
    with pytest.raises(Contradiction, match=r"from offset 2 on.*odradek remote displace"):
        b.upload()
    before[a.place.intent_key] = a.store.objects[a.place.intent_key]  # which records the conflict
    assert (b.is_serving, b.wanted_epoch, a.store.objects) == (is_serving, None, before)
    with pytest.raises(Contradiction):
        b.upload()
    assert a.store.objects == before
    assert b.displace().remote_values() == values(0, 0, 2) + values(1, 2, 2 + written)
    with pytest.raises(Contradiction):
        a.lead(2).upload()


def held_by_conflict(leader):
    with pytest.raises(Contradiction, match="odradek remote displace"):
        leader.upload()
    return leader


def test_displacing_cannot_be_allowed_in_advance(replica):
    a = replica().lead(0).write(2, 2).upload()
    allow_displacing(a.store, a.place)
    held_by_conflict(replica().follow(a, 2).lead(1).write(3))


@pytest.mark.parametrize("later", ["offset", "records", "upload"])
def test_the_permission_does_not_cover_another_conflict(replica, later):
    a = replica().lead(0).write(2, 2, 2).upload()
    b = held_by_conflict(replica().follow(a, 2).lead(1).write(3))
    allow_displacing(a.store, a.place)
    if later == "upload":
        a.lead(0).write(2).upload()
    else:
        b = replica().follow(a, 4 if later == "offset" else 2).lead(2).write(3)
    held_by_conflict(held_by_conflict(b))


def test_the_permission_outlasts_an_election(replica):
    a = replica().lead(0).write(2, 2).upload()
    b = held_by_conflict(replica().follow(a, 2).lead(1).write(3))
    allow_displacing(a.store, a.place)
    assert b.lead(2).upload().remote_values() == values(0, 0, 2) + values(1, 2, 5)


def test_a_conflict_ends_when_a_leader_agrees_with_the_store(replica):
    a = replica().lead(0).write(2, 2).upload()
    held_by_conflict(replica().follow(a, 2).lead(1).write(3))
    a.lead(2).upload()
    assert allow_displacing(a.store, a.place) is False


def test_a_cut_does_not_excuse_a_later_gap(replica):
    a = replica().lead(0).write(2, 2).upload()
    b = replica().follow(a, 2).lead(1, is_unclean=True).upload()
    copy = dict(b.store.objects)
    assert b.write(2, 2).upload().trim() == 6
    b.store.objects = copy
    with pytest.raises(Contradiction, match="lacks offsets 2 to 5"):
        b.lead(2).upload()


def test_a_leader_without_its_checkpoints_serves_the_whole_history_again(replica):
    a = replica().lead(0).write(2).lead(1).write(2).upload()
    assert a.trim() == 4
    a.write(1).log.leader_epoch_cache.truncate_from_start(4)
    a.log.offsets.set_log_start_offset(4)
    sweep(a.lead(2))
    assert (a.log.log_start_offset, a.log.leader_epoch_cache.entries[:2]) == (0, [(0, 0), (1, 2)])
    assert a.remote_values() == values(0, 0, 2) + values(1, 2, 5)


@pytest.mark.parametrize("file", [INDEX_FILE, SNAPSHOT_FILE, part_file(0), None])
def test_a_vanished_object_is_uploaded_again_from_other_segment_boundaries(replica, file):
    a = replica().lead(0).write(3)
    in_transaction(a.log, 5)
    abort(a.log, 5)
    expected = a.write(7, 1, 1, 1).upload().remote_values()
    b, old = replica().follow(a, 4, 9, 15).lead(1).upload(), a.stored.segments[1]
    b.store.delete([b.place.key(old.name, file)]) if file else remove_segment(b, 1)
    with pytest.raises(StoreError, match="keeping the local records from offset 3"):
        b.trim()
    sweep(b)
    assert b.stored.segments[1]._replace(name=old.name)[:4] == old[:4]
    assert (b.trim(), b.remote_values(), b.unlisted()) == (15, expected, [])
    assert [txn[:3] for txn in b.logs.reader.aborted(b.place, b.stored, 0, 15)] == [(5, 3, 4)]


def test_a_rebuild_uses_the_upload_that_was_running_during_the_backup(replica):
    a, backup = replica().lead(0).write(2).upload(), {}
    keys = [a.place.manifest_key, a.place.intent_key]
    a.store.after = lambda _, key: key.endswith(INDEX_FILE) and backup.update({it: a.store.objects[it] for it in keys})
    a.write(2).upload().store.after = lambda *_: None
    a.write(2).upload().store.objects.update(backup)
    assert (rebuild(a).gaps, a.remote_values()) == ([], values(0, 0, 6))


@pytest.mark.parametrize("is_local", [False, True])
def test_giving_up_the_last_segment_does_not_cost_the_others(replica, is_local):
    a = replica().lead(0).write(2, 2).upload()
    assert is_local or a.trim() == 4
    remove_segment(a, 1)
    a.store.delete([a.place.manifest_key])
    assert rebuild(a).gaps == [range(2, 4)]
    assert [*load_intent(a.store, a.place).intent.holes_in(a.stored)] == [range(2, 4)]
    assert a.lead(1).write(1).upload().remote_values() == values(0, 0, 4 if is_local else 2) + values(1, 4, 5)
    assert not [*load_intent(a.store, a.place).intent.holes_in(a.stored)]


@pytest.mark.parametrize("fault", ["damaged", "refused"])
@pytest.mark.parametrize("kept", [2, 4])
def test_without_its_intent_the_manifest_shows_that_a_leader_is_behind(replica, fault, kept):
    a = replica().lead(0).write(2, 2).upload()
    a.store.damage(a.place.intent_key) if fault == "damaged" else a.store.fail("get", "intents/")
    b = replica().follow(a, kept).lead(1)
    b.is_serving = None
    with pytest.raises(StoreError, match="intents/"):
        b.upload()
    assert b.is_serving is (False if kept == 2 else None)


@pytest.mark.parametrize("failing", [None, "manifests/", "intents/"])
def test_without_an_intent_settings_that_differ_from_the_manifests_are_doubted(replica, failing):
    a = replica()
    a.overrides = {"retention.bytes": "-1"}
    before = data_of(a.lead(0).write(2, 2).upload())
    a.store.delete([a.place.intent_key])
    a.zookeeper["generation"], a.overrides = 0, {"retention.bytes": "0"}
    a.configure(retention_bytes=0)
    if failing:
        a.store.lose_response("replace", failing)
        with pytest.raises(StoreError, match="timed out"):
            a.lead(1).upload()
    with pytest.raises(Contradiction, match="odradek remote accept"):
        a.lead(2).upload()
    assert (a.expire(), data_of(a)) == (0, before)
    accept(a)
    assert a.upload().expire() == 4


def test_without_an_intent_the_manifests_own_settings_are_believed(replica):
    a = replica()
    a.overrides = {"retention.bytes": "0"}
    a.configure(retention_bytes=0)
    a.lead(0).write(2).upload().store.delete([a.place.intent_key])
    assert a.lead(1).upload().expire() == 2


@pytest.mark.parametrize("manifest", ["kept", "earlier", "lost"])
@pytest.mark.parametrize("intent", ["earlier", "lost"])
def test_settings_are_doubted_if_zookeeper_and_the_intent_have_both_gone_back(replica, intent, manifest):
    """A leader of release 0.3.0 leaves an earlier intent too."""
    a = replica()

    def retain(size):
        a.overrides = {"retention.bytes": str(size)}
        a.configure(retention_bytes=size)

    retain(1)
    a.lead(0).write(2).upload()
    backup, earlier = dict(a.zookeeper), dict(a.store.objects)
    retain(-1)
    before = data_of(a.write(2, 2).upload())
    a.zookeeper.update(backup)
    retain(1)
    for key, fate in ((a.place.intent_key, intent), (a.place.manifest_key, manifest)):
        if fate != "kept":
            a.store.delete([key])
            a.store.objects |= {key: earlier[key]} if fate == "earlier" else {}
    if manifest != "kept":
        rebuild(a)
    with pytest.raises(Contradiction, match="odradek remote accept"):
        a.lead(1).upload()
    assert (a.expire(), data_of(a)) == (0, before)
    accept(a)
    assert a.upload().expire() == 4


def without_segment(leader, position):
    """The manifest is lost too, and the operator gives the offsets up."""
    remove_segment(leader, position)
    leader.store.delete([leader.place.manifest_key])
    assert rebuild(leader).gaps == [range(4 * position, 4 * position + 4)]
    return leader


def holes_of(replica):
    return [*load_intent(replica.store, replica.place).intent.holes_in(replica.stored)]


@pytest.mark.parametrize("position", [0, 1, 3])
@pytest.mark.parametrize("failing", [None, "data/", "manifests/", "intents/"])
def test_offsets_that_a_rebuild_gave_up_stay_on_the_disk_until_they_are_uploaded_again(replica, position, failing):
    a = without_segment(replica().lead(0).write(4).lead(1).write(4, 4, 4, 4).upload(), position)
    with pytest.raises(StoreError, match=f"keeping the local records from offset {4 * position} on"):
        a.trim()
    assert a.log.local_log_start_offset == 4 * position
    if failing:
        a.store.after = lambda _, key: key.endswith(INDEX_FILE) and a.store.lose_response(None, failing)
        with pytest.raises(StoreError, match="timed out"):
            a.lead(2).upload()
        a.store.after = lambda *_: None
    sweep(a.lead(3))
    assert (a.trim(), a.log.log_start_offset, a.stored.epochs) == (20, 0, ((0, 0), (1, 4)))
    assert (a.remote_values(), holes_of(a), a.unlisted()) == (values(0, 0, 4) + values(1, 4, 20), [], [])


@pytest.mark.parametrize(("position", "start", "holes"), [(0, 2, []), (1, 0, [range(4, 6)])])
def test_a_leader_uploads_the_part_of_a_gap_that_it_has(replica, position, start, holes):
    a = replica().lead(0).write(4, 4, 4).upload()
    b = replica().follow(a, 4 * position + 2, 12)
    delete_uploaded_segments(b.log, lambda: 4 * position + 2)
    without_segment(b, position).lead(1).upload()
    assert b.remote_values() == values(0, 0, 4 * position) + values(0, 4 * position + 2, 12)
    assert (b.trim(), b.log.log_start_offset, holes_of(b)) == (12, start, holes)


def test_the_log_start_waits_for_a_gap_at_the_front_that_is_in_the_active_segment(replica):
    a, b = replica().lead(0).write(4, 4).upload(), replica()
    for offset in range(8):
        b.log.append_as_follower(a.log.read(offset, 1, min_one_message=True).records.read())
    assert without_segment(b, 0).lead(1).upload().log.log_start_offset == 0
    b.roll()
    assert b.upload().remote_values() == values(0, 0, 8)


@pytest.mark.parametrize("position", [0, 1])
def test_a_gap_that_was_filled_does_not_bring_back_records_that_were_deleted_since(replica, position):
    a = replica().lead(0).write(4, 4).upload()
    earlier, start = replica().follow(a, 4, 8), 4 * position + 4
    without_segment(a, position).lead(1).write(4).upload()
    earlier.follow(a, 12)
    a.log.offsets.maybe_increment_log_start_offset(start, "test")
    a.upload()
    assert earlier.lead(2).upload().log.log_start_offset == start
