"""A backup's files and catalog, in a store in memory."""

import contextlib
import json
import os
import random
from concurrent.futures import Executor, Future
from dataclasses import replace

import pytest

from odradek.cli.copying.locations import opened_location
from odradek.client.errors import CommandError
from odradek.copying.backup import files_target
from odradek.copying.backup.catalog import CATALOG, CatalogWriter, RunEntry, read_catalog, read_run
from odradek.copying.backup.checking import BackupCheck
from odradek.copying.backup.files_source import FilesSource
from odradek.copying.backup.files_target import FilesTarget
from odradek.copying.backup.keeping import decide
from odradek.copying.backup.runs import SavedRun
from odradek.copying.copier.rounds import Copier
from odradek.log.remote.store.interface import Damaged, StoreError
from odradek.log.remote.store.opening import open_store
from odradek.log.tools.verify import Severity, Verifier
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import SystemChance
from odradek.timer.clock import ManualClock
from tests import sized
from tests.support.copy_models import Killed, ModelLog, ModelSource, ModelTarget
from tests.support.memory_store import MemoryStore


class Inline(Executor):
    def submit(self, work, /, *arguments):
        future = Future()
        future.set_result(work(*arguments))
        return future


class HastyClock(ManualClock):
    """A wait calls `meanwhile`, and is over."""

    meanwhile = staticmethod(lambda: None)

    def wait(self, condition, timeout_ms):
        self.meanwhile()


def writer_of(store, clock=None):
    return CatalogWriter(store, clock or HastyClock(), SystemChance())


def back_up(store, source, keep=None, writer=None):
    writer, clock = writer or writer_of(store), HastyClock()
    run = replace(writer.latest(source.topics), cluster="topics: {}")
    target = FilesTarget(store, Inline(), clock, writer.number, run.topics, lambda: writer.save_progress(run))
    copier = Copier(source, target, clock, source.topics)
    copier.catch_up()
    assert not copier.failures
    for name, topic in copier.topics.items():
        for saved, end in zip(run.topics[name].partitions, topic.ends, strict=True):
            saved.end = end
    writer.commit(run, RunEntry(writer.number, 0, "c", 0, 0, target.added_bytes, selected=[]))
    if keep:
        writer.keep_only(decide(store, writer.catalog.runs, keep, source.topics, 0, 0).runs)
    writer.release()
    return writer.catalog.runs[-1]


def restore(store, entry, target=None):
    topics, target = read_run(store, entry).topics, target or ModelTarget()
    copier = Copier(FilesSource(store, Inline(), topics), target, HastyClock(), topics)
    copier.catch_up(closing=True)
    return {each: (it.start, it.end, it.records) for each, it in target.copies.items()}, copier.failures


def content_of(source):
    return {
        TopicPartition(name, number): (log.start, log.end, log.records)
        for name, logs in source.topics.items()
        for number, log in enumerate(logs)
    }


def source_of(*names):
    source = ModelSource(**{name: [ModelLog()] for name in names})
    for (log,) in source.topics.values():
        log.append(3)
    return source


def test_a_folder_gets_two_syncs_for_each_partition_and_three_more_before_the_progress_is_saved(tmp_path, monkeypatch):
    source, store, clock = (
        ModelSource(a=[ModelLog() for _ in range(20)]),
        open_store(tmp_path.as_uri(), {}),
        HastyClock(),
    )
    for log in source.topics["a"]:
        log.append(3)
    store.put("other", b"")
    synced, saved = [], []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append(os.fstat(fd).st_ino))
    target = FilesTarget(store, Inline(), clock, 1, {}, lambda: saved.append(sorted(synced)))
    Copier(source, target, clock, ["a"]).catch_up()
    needed = [tmp_path, tmp_path / "records", *(tmp_path / "records").rglob("*")]
    assert len(needed) == 2 * 20 + 3
    assert saved == [sorted(each.stat().st_ino for each in needed)]


def test_the_name_of_a_new_place_is_synced(tmp_path, monkeypatch):
    synced, place = [], tmp_path / "backup"
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append((os.fstat(fd).st_ino, place.is_dir())))
    with opened_location(str(place), None, creates=True):
        assert synced == [(tmp_path.stat().st_ino, True)]


@pytest.mark.parametrize("seed", sized.seeds(100, always=[59]))
def test_every_listed_run_restores_whatever_step_is_interrupted(seed, monkeypatch):
    monkeypatch.setattr(files_target, "_FILE_BYTES", 600)
    monkeypatch.setattr(files_target, "_COLLECTED_BYTES", 900)
    monkeypatch.setattr(files_target, "_PROGRESS_MS", 0 if seed % 2 else 1)
    chance, store, expected = random.Random(seed), MemoryStore(), {}
    source, reader = ModelSource(a=[ModelLog(), ModelLog(5_000_000_000)], b=[ModelLog()]), MemoryStore(store.objects)

    def step(*_):
        if chance.random() < 0.015:
            raise Killed
        if chance.random() < 0.01:
            chance.choice([store.lose_response, store.delay, store.land])()

    store.before = store.after = source.step = step
    for attempt in range(10):
        logs = [log for each in source.topics.values() for log in each]
        for _ in range(8):
            chance.choice(logs).grow(chance)
        if chance.random() < 0.4:
            log = chance.choice(logs)
            log.start = max(log.start, log.end - chance.randrange(15))
        if chance.random() < 0.1:
            source.topics["b"], source.ids["b"] = [ModelLog()], chance.randbytes(16)
        # A dead writer's late write looks like a sign of life, and the next run is then refused.
        with contextlib.suppress(Killed, StoreError, CommandError):
            back_up(store if attempt else reader, source, keep=3)
        for entry in read_catalog(reader)[0].runs:
            assert restore(reader, entry) == (expected.setdefault(entry.number, content_of(source)), {})
    source.step = lambda: None
    entry, target = back_up(reader, source, keep=1), ModelTarget()
    listed = {file.key(partition) for partition, file in read_run(reader, entry).files()}
    assert set(store.objects) == {CATALOG, f"runs/{entry.number:06d}.json", *listed}
    target.step = lambda: [step() for _ in range(12)]
    for _ in range(5):
        with contextlib.suppress(Killed):
            restore(reader, entry, target)
    target.step = lambda: None
    assert restore(reader, entry, target) == (content_of(source), {})


def test_a_run_adds_only_what_is_new_and_an_interrupted_one_is_continued():
    store, source = MemoryStore(), source_of("a")
    (log,) = source.topics["a"]
    assert back_up(store, source).added == len(log.batches[0])
    assert back_up(store, source).added == 0
    log.append()
    store.fail("put", "runs/")
    with pytest.raises(StoreError):
        back_up(store, source)
    assert [each.number for each in read_catalog(store)[0].runs] == [1, 2]
    log.append()
    assert back_up(store, source).added == len(log.batches[2])
    assert list(store.keys("unfinished/")) == []


def test_log_verify_reads_the_files(tmp_path):
    store, source, chance = MemoryStore(), ModelSource(a=[log := ModelLog(7)]), random.Random(1)
    for _ in range(60):
        log.grow(chance)
    back_up(store, source)
    for key, data in store.objects.items():
        (tmp_path / key).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / key).write_bytes(data)
    verifier = Verifier()
    assert [each for each in verifier.verify(tmp_path / "records/000001-1") if each.severity is Severity.ERROR] == []
    assert verifier.totals.records == len(log.records)


@pytest.mark.parametrize("spoil", [MemoryStore.damage, lambda store, key: store.objects.pop(key)])
def test_a_bad_file_is_found_and_fails_only_its_topic(spoil):
    store, source = MemoryStore(), source_of("a", "b")
    entries = [back_up(store, source), back_up(store, source)]
    spoil(store, key := f"records/000001-1/a-0/{0:020d}.log")
    check = BackupCheck(store, entries)
    check.read_files(Inline(), lambda _: None)
    ((problem, runs),) = check.problems.items()
    assert (problem.startswith(key), runs) == (True, [1, 2])
    restored, failures = restore(store, entries[1])
    assert failures == {"a": problem}
    assert restored["a", 0] == (0, 0, [])
    assert restored["b", 0] == content_of(source)["b", 0]


def test_a_run_does_not_start_beside_one_that_is_alive():
    store, clock = MemoryStore(), HastyClock()
    first = writer_of(store)
    clock.meanwhile = first.beat
    with pytest.raises(CommandError, match="another run is writing"):
        writer_of(store, clock)
    assert back_up(store, source_of("a"), writer=first).number == 1


def test_a_writer_that_was_taken_for_dead_lists_and_deletes_nothing():
    store, source = MemoryStore(), source_of("a")
    back_up(store, source)
    stalled = writer_of(store)
    source.topics["a"][0].append()
    entry = back_up(store, source)
    before = dict(store.objects)
    for act in (lambda: stalled.keep_only([]), lambda: back_up(store, source, writer=stalled)):
        with pytest.raises(CommandError, match="another run is writing"):
            act()
    assert before.items() <= store.objects.items()
    assert restore(store, entry) == (content_of(source), {})


def test_keep_counts_only_whole_runs_of_the_same_cluster():
    store, source = MemoryStore(), source_of("a")
    changes = [{"cluster_id": "lost"}, {}, {}, {"failures": {"b": "denied"}}, {"lacks": ["g"]}, {}]
    runs = [replace(back_up(store, source), **each) for each in changes]
    assert [decide(store, runs, keep, ["a"], 0, 0).deleted for keep in (1, 2, 3, 4)] == [[2, 3, 4, 5], [2], [], []]


def test_keep_leaves_foreign_files_alone():
    store = MemoryStore({"records/notes.txt": b"", "records/2026/a.log": b"", "photo.jpg": b""})
    foreign = set(store.objects)
    back_up(store, source_of("a"), keep=1)
    assert foreign <= store.objects.keys()


@pytest.mark.parametrize(
    ("data", "message"),
    [(json.dumps({"format": 3}).encode(), "has format 3"), (b"{", "damaged"), (b"[]", "damaged"), (None, "has lost")],
)
def test_nothing_is_written_without_a_readable_catalog(data, message):
    store = MemoryStore()
    back_up(store, source_of("a"))
    del store.objects[CATALOG]
    store.objects |= {CATALOG: data} if data else {}
    before = dict(store.objects)
    with pytest.raises(Damaged, match=message):
        writer_of(store)
    assert store.objects == before


def as_release_0_14(monkeypatch):
    """Its descriptions do not say which runs are derived."""

    def without_derived(run, real=SavedRun.to_bytes):
        return json.dumps({name: it for name, it in json.loads(real(run)).items() if name != "derived"}).encode()

    monkeypatch.setattr(SavedRun, "to_bytes", without_derived)


def files_of_all_runs(store):
    return {file.key(it) for each in read_catalog(store)[0].runs for it, file in read_run(store, each).files()}


@pytest.mark.parametrize("old_runs", [0, 38])
def test_a_run_reads_only_a_few_descriptions_and_deletes_what_no_run_needs(old_runs):
    store, source = MemoryStore(), source_of("a")
    for number in range(40):
        (log := source.topics["a"][0]).append()
        log.start = max(log.start, log.end - 5)
        store.requests.clear()
        with pytest.MonkeyPatch.context() as patch:
            if number < old_runs:
                as_release_0_14(patch)
            back_up(store, source, keep=30)
    assert sum(action == "get" and key.startswith("runs/") for action, key in store.requests) <= 9
    assert (len(read_catalog(store)[0].runs), set(store.keys("records/"))) == (30, files_of_all_runs(store))


@pytest.mark.parametrize("old_runs", [0, 4])
@pytest.mark.parametrize("before", ["", "b"], ids=["one topic more", "one topic for another"])
def test_a_run_keeps_the_files_that_it_took_from_another_selection(before, old_runs):
    """Its login could not see the topic in the run before."""
    store = MemoryStore()
    topics = read_run(store, back_up(store, source_of("a", "b"))).topics
    for names in (before, "a", "", "", ""):
        writer = writer_of(store)
        with pytest.MonkeyPatch.context() as patch:
            if writer.number <= old_runs:
                as_release_0_14(patch)
            run = SavedRun({name: topics[name] for name in names}, "topics: {}")
            writer.commit(run, RunEntry(writer.number, 0, "c", len(names), 0, 0, selected=["*"]))
        if writer.number > 4:
            writer.keep_only([each for each in writer.catalog.runs if each.number > 1])
        writer.release()
    assert len(files_of_all_runs(store)) == len(before) + 1
    assert set(store.keys("records/")) == files_of_all_runs(store)
