"""A restore from a store with missing and damaged objects."""

import random
from dataclasses import replace

import pytest

from odradek.client.errors import CommandError
from odradek.log.records.record import ControlType, iter_records, parse_end_txn_marker
from odradek.log.remote.batches import batches_in
from odradek.log.remote.intent import Intent, save_intent
from odradek.log.remote.manifest import NO_ABORT
from odradek.log.remote.manifest_format import load, save
from odradek.log.remote.reader import Reader
from odradek.log.remote.rebuilding import plan_rebuild
from odradek.platform.chance import SystemChance
from odradek.remote_restore.copying import Copier
from odradek.remote_restore.salvage import intact_runs
from odradek.remote_restore.sources import Gap, find_topic, read_source
from odradek.remote_restore.target import Target
from odradek.timer.clock import ManualClock
from tests import sized
from tests.support.memory_store import MemoryStore
from tests.support.uploaded_history import PLACE, History, displace
from tests.unit.cli.remote.test_restore import TO, content, source_of


def copier(store, to_store, allows_gaps=True):
    return Copier(Reader(store), to_store, 1, ManualClock(), SystemChance(), lambda _: None, allows_gaps)


def restore(store, to_store, allows_gaps=True):
    return copier(store, to_store, allows_gaps).copy(source_of(store).partitions[0], TO)


def uploaded(history):
    store = MemoryStore()
    return store, history.upload(store).segments


def consumed(store):
    """As a `read_committed` consumer reads one response: it drops a producer's records up to its abort marker."""
    reader, manifest = Reader(store), load(store, TO).manifest
    waiting, dropping, rows = reader.aborted(TO, manifest, 0, manifest.end_offset), set(), []
    for batch in (
        batch for each in manifest.segments for part in reader.parts(TO, each) for _, batch in batches_in(part)
    ):
        dropping |= {txn.producer_id for txn in waiting if txn.first_offset <= batch.last_offset}
        waiting = [txn for txn in waiting if txn.first_offset > batch.last_offset]
        if batch.is_control:
            if parse_end_txn_marker(next(iter_records(batch))).control_type is ControlType.ABORT:
                dropping.discard(batch.producer_id)
        elif batch.producer_id not in dropping:
            rows += [(each.offset, each.value) for each in iter_records(batch)]
    assert (batch.next_offset, manifest.stable_offset) == (manifest.end_offset,) * 2
    return rows


def check(history, to_store, result):
    """Every record is restored or in a gap, and none is wrongly committed. Returns the lost and the hidden offsets."""
    lost = {offset for gap in result.merged_gaps for offset in range(gap.first_offset, gap.last_offset + 1)}
    rows, committed = content(to_store, load(to_store, TO).manifest)
    assert rows == [row for row in history.rows(0, history.end) if row[0] not in lost]
    expected = {row for row in history.rows(0, history.end, True) if row[0] not in lost}
    assert committed == consumed(to_store)
    assert set(committed) <= expected
    return sorted(lost), sorted(offset for offset, _ in expected - set(committed))


def test_one_damaged_byte_costs_its_batch_at_most():
    history = History().grow(1, 14)
    original, segments = uploaded(history)
    key, position = PLACE.key(segments[0].name, "00001.log"), 0
    for base, end, data in history.batches[3:6]:
        for byte in (0, 7, 8, 11, 13, 16, 18, 26, 45, len(data) - 1):
            store, to_store = MemoryStore(dict(original.objects)), MemoryStore()
            store.damage(key, position + byte)
            with pytest.raises(CommandError, match="--allow-gaps"):
                restore(store, to_store, allows_gaps=False)
            is_epoch = byte == 13
            assert check(history, to_store, restore(store, to_store)) == ([] if is_epoch else [*range(base, end)], [])
        position += len(data)


@pytest.mark.parametrize("number", range(5))
def test_a_batch_with_a_wrong_base_offset_is_never_taken(number):
    batches = History().grow(0, 5).batches
    base, end, data = batches[number]
    for wrong in {*range(batches[-1][1] + 2)} - {base}:
        parts = [wrong.to_bytes(8) + data[8:] if each[0] == base else each[2] for each in batches]
        found = [offset for run in intact_runs(b"".join(parts), range(batches[-1][1])) for offset in run.offsets]
        assert found == [offset for offset in range(batches[-1][1]) if not base <= offset < end]


@pytest.mark.parametrize("seed", sized.seeds(3))
@pytest.mark.parametrize("fault", ["missing", "cut"])
def test_any_one_object_costs_only_its_records(seed, fault):
    history = History().grow(seed, 27)
    original, _ = uploaded(history)
    for key in (key for key in original.objects if key.startswith("data/")):
        store, to_store = MemoryStore(dict(original.objects)), MemoryStore()
        data = store.objects.pop(key)
        if fault == "cut":
            store.objects[key] = data[:-1]
        held = [range(each.base_offset, each.next_offset) for _, each in batches_in(data)] if ".log" in key else []
        lost = [offset for offsets in (held[-1:] if fault == "cut" else held) for offset in offsets]
        assert check(history, to_store, restore(store, to_store)) == (lost, [])


@pytest.mark.parametrize("seed", sized.seeds(20, always=[36, 102, 134, 143, 293, 300]))
def test_no_loss_commits_an_aborted_record(seed):
    draw, history = random.Random(seed), History().grow(seed, 50)
    (store, segments), to_store = uploaded(history), MemoryStore()
    for segment in draw.sample(segments, 2):
        store.delete(list(store.keys(PLACE.key(segment.name))))
    for key in draw.sample([key for key in store.objects if key.startswith("data/")], seed % 8):
        store.damage(key, draw.randrange(len(store.objects[key])))
    result = restore(store, to_store)
    check(history, to_store, result)
    assert copier(store, None).rehearse(source_of(store).partitions[0]).gaps == result.gaps


@pytest.mark.parametrize("has_abort", [False, True])
def test_only_an_outcome_that_is_lost_hides_committed_records(has_abort):
    history = History().grow(0, 0)
    for producer in (0, 1, 2, -1, -1, -1, -1):
        history.append(producer, [b"v"])
    for producer in (0, 1, 2):
        history.end_transaction(producer, commit=producer != 1 or not has_abort)
    for producer in (-1, -1, -1, -1, 2):
        history.append(producer, [b"v"])
    history.end_transaction(2, commit=True)
    (store, segments), to_store = uploaded(history), MemoryStore()
    assert segments[1].first_aborted == (1 if has_abort else NO_ABORT)
    store.delete(list(store.keys(PLACE.key(segments[1].name))))
    result = restore(store, to_store)
    assert check(history, to_store, result) == ([*range(7, 14)], [2] * has_abort)
    assert any("from offset 2 on is aborted" in each for each in result.faults) == has_abort


def test_a_gap_grows_until_it_has_room_for_its_markers():
    history = History().grow(0, 0)
    for producer in range(14):
        history.append(producer, [b"v"])
    for producer in range(14):
        history.end_transaction(producer, commit=False)
    history.append(-1, [b"last"])
    (store, segments), to_store = uploaded(history), MemoryStore()
    store.delete(list(store.keys(PLACE.key(segments[2].name))))
    assert check(history, to_store, restore(store, to_store)) == ([*range(14, 28)], [])


def test_of_the_source_and_an_earlier_copy_the_intact_one_counts():
    history = History().grow(3, 28)
    (store, segments), to_store = uploaded(history), MemoryStore()
    restore(store, to_store, allows_gaps=False)
    to_store.damage(TO.key(load(to_store, TO).manifest.segments[1].name, "00000.log"))
    store.damage(PLACE.key(segments[2].name, "00000.log"))
    assert check(history, to_store, restore(store, to_store, allows_gaps=False)) == ([], [])


def test_a_finished_copy_is_mended_in_place():
    history = History().grow(3, 28)
    history.append(9, [b"open"])
    (store, segments), to_store = uploaded(history), MemoryStore()
    store.damage(PLACE.key(segments[2].name, "00000.log"))
    gaps, intact = restore(store, to_store).gaps, dict(to_store.objects)
    for key in (key for key in intact if key.startswith("data/")):
        to_store.damage(key)
        assert copier(store, to_store).rehearse(source_of(store).partitions[0], TO).gaps == gaps
        assert to_store.objects == intact


def test_a_copy_with_a_gap_does_not_pass_for_complete(monkeypatch):
    history = History().grow(3, 28)
    (store, segments), to_store = uploaded(history), MemoryStore()
    key = PLACE.key(segments[1].name, "00000.log")
    store.damage(key)
    restore(store, to_store)
    store.damage(key)  # flips it back
    monkeypatch.setattr(Target, "_ends", lambda *_: [0])
    monkeypatch.setattr(Target, "places", lambda _: [TO])
    with pytest.raises(CommandError, match="may have been restored with --allow-gaps"):
        Target(None, "t", 0).check_restored(source_of(store), to_store)
    assert check(history, to_store, restore(store, to_store, allows_gaps=False)) == ([], [])


@pytest.mark.parametrize("fault", ["missing", "damaged"])
def test_a_partition_without_its_manifest_is_a_gap(fault):
    store, history, other = MemoryStore(), History().grow(0, 10), PLACE._replace(partition=1)
    for place in (PLACE, other):
        history.upload(store, place)
    store.damage(other.manifest_key) if fault == "damaged" else store.delete([other.manifest_key])
    first, second = source_of(store).partitions
    assert (first.faults, second.gaps, other.manifest_key in second.faults[0]) == ([], [Gap(0, None)], True)


@pytest.mark.parametrize("reason", [None, "displaced", "deposed", "unfinished"])
def test_segments_behind_an_older_manifest_are_a_gap(reason):
    store, _ = uploaded(History().grow(0, 21))
    manifest, version = load(store, PLACE)
    last = manifest.segments[-1]
    older = replace(manifest.ending_by(last.base_offset), leader_epoch=int(reason == "deposed"))
    save(store, PLACE, older, version, SystemChance())
    if reason == "displaced":
        displace(store, PLACE, 0, manifest.starting_at(last.base_offset))
    if reason == "unfinished":
        store.delete([PLACE.key(last.name, "snapshot")])
    assert source_of(store).partitions[0].gaps == ([] if reason else [Gap(last.base_offset, None)])


@pytest.mark.parametrize("lost", [None, 0, 2, 4])
@pytest.mark.parametrize("fault", ["missing", "damaged", "older"])
@pytest.mark.parametrize("seed", sized.seeds(3))
def test_the_segments_take_the_place_of_a_manifest(seed, fault, lost):
    store, to_store, history = MemoryStore(), MemoryStore(), History().grow(seed, 35)
    manifest = history.upload(store, revision=2, configs={"a": "b"})
    save_intent(store, PLACE, Intent().after(manifest), None)
    if fault == "older":
        save(store, PLACE, replace(manifest.ending_by(0), revision=1), load(store, PLACE).version, SystemChance())
    else:
        store.damage(PLACE.manifest_key) if fault == "damaged" else store.delete([PLACE.manifest_key])
    if lost is not None:
        store.delete(list(store.keys(PLACE.key(manifest.segments[lost].name))))
    before, found = dict(store.objects), find_topic(store, "t", None, None, None)
    assert "odradek remote rebuild t" in read_source(Reader(store), found).partitions[0].faults[0]
    source = read_source(Reader(store), found, rebuilds=True)
    result = copier(store, to_store).copy(source.partitions[0], TO)
    offsets = [] if lost is None else [*range(*manifest.segments[lost][1:3])]
    if lost == 4:
        assert result.merged_gaps == [Gap(offsets[0], offsets[-1])]
        assert content(to_store, load(to_store, TO).manifest)[0] == history.rows(0, offsets[0])
    else:
        assert check(history, to_store, result)[0] == offsets
    assert (source.configs, store.objects) == ({"a": "b"}, before)


@pytest.mark.parametrize("lost", [1, 2, 4])
@pytest.mark.parametrize("seed", range(3))
def test_what_a_rebuild_has_given_up_is_a_gap(seed, lost):
    store, to_store, history = MemoryStore(), MemoryStore(), History().grow(seed, 35)
    manifest = history.upload(store, revision=2)
    save_intent(store, PLACE, Intent().after(manifest), None)
    name, first, end, *_ = manifest.segments[lost]
    store.delete([PLACE.manifest_key, *store.keys(PLACE.key(name))])
    plan_rebuild(store, PLACE, 0).write(store, SystemChance())
    assert source_of(store).partitions[0].faults == [f"the store has no records at offsets {first}-{end - 1}"]
    result = restore(store, to_store)
    assert result.merged_gaps == [Gap(first, end - 1)]
    assert lost == 4 or check(history, to_store, result)[0] == [*range(first, end)]


@pytest.mark.parametrize("file", ["00000.log", "00001.log", ""])
def test_a_restore_of_a_copy_lists_its_gaps_until_they_expire(file):
    (store, segments), to_store = uploaded(History().grow(3, 28)), MemoryStore()
    store.delete([key for key in store.keys(PLACE.key(segments[1].name)) if key.endswith(file)])
    gaps = restore(store, to_store).merged_gaps

    def of_copy():
        return read_source(Reader(to_store), [TO]).partitions[0]

    assert gaps
    assert (of_copy().merged_gaps, bool(of_copy().faults)) == (gaps, True)
    manifest, version = load(to_store, TO)
    save(to_store, TO, manifest.starting_at(gaps[-1].last_offset + 1), version, SystemChance())
    assert (of_copy().gaps, of_copy().faults) == ([], [])
