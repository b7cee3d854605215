"""What is decided from the descriptions of runs: losses, what `--keep` deletes, and which run is restored."""

import random
from dataclasses import replace

import pytest

from odradek.client.errors import CommandError
from odradek.copying.backup.catalog import RunEntry, read_run
from odradek.copying.backup.choosing import choose_run, was_restored
from odradek.copying.backup.keeping import decide
from odradek.copying.backup.losses import find_losses
from odradek.copying.backup.runs import RecordFile, SavedPartition, SavedRun, SavedTopic
from odradek.copying.copier.sides import BatchMark
from odradek.copying.selection import Selection
from odradek.copying.settings import TopicSettings
from odradek.copying.subjects import Subjects
from odradek.log.records.checksum import crc32c
from odradek.network.protocol.origin_tags import Ancestor
from odradek.schemas.registry.admin import Version
from tests.support.memory_store import MemoryStore

DAY = 86_400_000
FIRST = 100 * DAY
"""The time of run 1, and the timestamp of all records. Each further run is a day later."""


def topic(start=0, end=10, topic_id=b"1", copy_of=None, rewritten_ms=0, **settings):
    """It has one file of 100 bytes for each offset."""
    files = [RecordFile("f", at, 100, 0, FIRST, BatchMark(at, at + 1, 1, FIRST, 0)) for at in range(start, end)]
    own = {"retention.ms": str(7 * DAY)} | {key.replace("_", "."): str(value) for key, value in settings.items()}
    partition = SavedPartition(0, 0, start, end, files, rewritten_ms)
    return SavedTopic(topic_id, [partition], 1, TopicSettings(own, {}), (Ancestor(*copy_of),) if copy_of else ())


class Backup:
    def __init__(self):
        self.store, self.runs, self.number = MemoryStore(), [], 0

    @property
    def now_ms(self):
        return FIRST + (self.number - 1) * DAY

    def add(self, topics, cluster="old", selected=(), schemas=None, **more):
        """`topics` is a dictionary, or the letters of healthy topics. `schemas` is the registry's highest id."""
        topics = topics if isinstance(topics, dict) else {name: topic() for name in topics}
        self.number += 1
        versions = [Version(f"s{at}", 1, at, {}) for at in range(1, (schemas or 0) + 1)]
        run = SavedRun(topics, subjects=None if schemas is None else Subjects(versions, highest_ids={"": schemas}))
        self.store.put(f"runs/{self.number:06d}.json", data := run.to_bytes())
        size, selected = sum(each.size for each in topics.values()), None if selected is None else list(selected)
        entry = RunEntry(self.number, self.now_ms, cluster, len(topics), size, 0, crc32c(data), selected=selected)
        self.runs.append(replace(entry, **more))
        return self

    def keep(self, count, existing, hold_days=3):
        """Returns the topics that are left of each run."""
        self.runs = decide(self.store, self.runs, count, set(existing), hold_days * DAY, self.now_ms).runs
        return {each.number: "".join(sorted(read_run(self.store, each).topics)) for each in self.runs}

    def losses(self, existing=None):
        described = [(each, read_run(self.store, each)) for each in reversed(self.runs)]
        return [(each.entry.number, each.topic, each.what) for each in find_losses(described, existing)]

    def chosen(self, *named, until_ms=None):
        """The number of the run, or the question."""
        try:
            return choose_run(self.store, self.runs, Selection.of(named), until_ms).number
        except CommandError as error:
            return str(error)


EARLY = "has lost records that its retention would have kept"


@pytest.mark.parametrize(
    ("before", "after", "what"),
    [
        (topic(), topic(end=20), None),
        (topic(), topic(topic_id=b"2"), "has been created again"),
        (topic(end=0), topic(topic_id=b"2"), None),
        (topic(), topic(topic_id=b"2", copy_of=(b"1", (10,))), None),
        (topic(), topic(end=20, topic_id=b"2", copy_of=(b"1", (9,))), "has been truncated"),
        (topic(), topic(end=9), "has been truncated"),
        (topic(), topic(end=20, rewritten_ms=FIRST + 1), "has been truncated"),
        (topic(rewritten_ms=FIRST + 1), topic(rewritten_ms=FIRST + 1), None),
        (topic(), topic(start=1), EARLY),
        (topic(), topic(start=10, retention_ms=1), EARLY),
        (topic(retention_ms=-1), topic(start=1), EARLY),
        (topic(retention_ms=DAY // 2), topic(start=10), None),
        (topic(retention_bytes=500), topic(start=5), None),
        (topic(retention_bytes=500), topic(start=10), EARLY),
        (topic(), topic(cleanup_policy="compact"), "has begun to be compacted"),
        (topic(), topic(retention_ms=1), "has got a retention that deletes its records"),
        (topic(), topic(retention_bytes=200), "has got a retention that deletes its records"),
        (topic(), topic(retention_ms=2 * DAY, retention_bytes=5000), None),
        (topic(retention_ms=2), topic(retention_ms=1), None),
        (topic(retention_bytes=200), topic(retention_bytes=200), None),
    ],
)
def test_what_counts_as_a_loss(before, after, what):
    assert Backup().add({"a": before}).add({"a": after}).losses() == ([(1, "a", what)] if what else [])


def test_a_deleted_topic_is_a_loss_of_its_last_run_unless_it_belongs_to_streams():
    backup = Backup().add(["a", "b", "x-repartition"]).add(["a", "b"]).add(["b"])
    assert (backup.losses(["b"]), backup.losses(["a", "b"])) == ([(2, "a", "has been deleted")], [])


def test_keep_cuts_a_run_down_to_its_lost_topics_until_the_days_are_over():
    backup = Backup().add("abc").add("abc")
    assert backup.add("bc").keep(1, "bc") == {2: "a", 3: "bc"}
    assert backup.add("c").keep(1, "c") == {2: "a", 3: "b", 4: "c"}
    assert backup.add("c").keep(1, "c") == {2: "a", 3: "b", 5: "c"}
    assert backup.add("c").keep(1, "c") == {3: "b", 6: "c"}


def test_the_days_count_from_the_loss_also_while_the_run_is_among_the_kept():
    backup = Backup().add("ab")
    assert [backup.add("b").keep(2, "b").get(1) for _ in range(4)] == ["ab", "a", "a", None]


@pytest.mark.parametrize("selected", [["a", "b"], None], ids=["another", "unrecorded"])
def test_keep_spares_another_selection_only_for_topics_that_exist(selected):
    backup = Backup().add("ab", selected=selected).add("a", selected="a")
    assert backup.keep(1, "ab") == {1: "ab", 2: "a"}
    assert backup.keep(1, "a") == {1: "b", 2: "a"}
    assert Backup().add("ab", selected=selected).add("abc").keep(1, "abc") == {2: "abc"}


@pytest.mark.parametrize(
    ("schemas", "existing", "days_kept"),
    [
        (5, ["a", "_schemas"], 0),
        (5, ["a"], 0),
        (1, ["a", "_schemas"], 3),
        (None, ["a"], 3),
        (None, ["a", "_schemas"], 5),
    ],
    ids=["healthy", "elsewhere", "begun again", "deleted", "left out"],
)
def test_keep_takes_no_last_copy_of_the_schemas_by_surprise(schemas, existing, days_kept):
    backup = Backup().add("a", schemas=5)
    kept = [backup.add("a", schemas=schemas).keep(1, ["a", *existing]).get(1) for _ in range(5)]
    assert kept == ["a"] * days_kept + [None] * (5 - days_kept)


def test_keep_does_not_count_a_run_whose_description_is_lost():
    backup = Backup().add("a").add("a").add("a")
    del backup.store.objects["runs/000002.json"]
    assert decide(backup.store, backup.runs, 2, "a", 0, 0).deleted == []


def test_a_named_topic_is_not_restored_from_after_a_loss_unasked():
    backup = Backup().add("abc").add({"a": topic(start=10), "b": topic()}).add({"a": topic(10, 20), "b": topic()})
    assert backup.chosen("a").startswith(f"topic a {EARLY} since run 1; choose --run 1 (")
    assert backup.chosen("c").startswith("run 3 has no topic c, but run 1 has")
    assert (backup.chosen("b"), backup.chosen()) == (3, 3)


def test_a_loss_is_still_known_when_the_records_would_have_expired():
    backup = Backup().add("a")
    for _ in range(9):
        backup.add({"a": topic(start=10)}).keep(1, "a", hold_days=14)
    assert EARLY in backup.chosen("a")


def test_a_whole_restore_asks_after_a_narrower_run():
    assert "lacks b, which run 1 has" in Backup().add("ab").add("a", selected="a").chosen()
    assert "lacks b, which run 1 has" in Backup().add("ab").add("a", excluded=["b"]).chosen()
    assert "lacks b, which run 1 has" in Backup().add("ab", selected=None).add("a", selected=None).chosen()
    assert "has no records" in Backup().add("ab").add("").chosen()
    assert Backup().add("a", selected="a").add("ab").chosen() == 2
    assert Backup().add("ab", selected=None).add("a").chosen() == 2


def test_a_whole_restore_asks_after_a_replacement_with_the_same_id_has_got_a_few_records():
    heartbeats = {"h": topic(end=1), "a": topic(end=1, topic_id=b"2")}
    assert "no records of the topics that run 1 has" in Backup().add("ab").add(heartbeats).chosen()
    assert Backup().add("abc").add({"a": topic(start=9)}).chosen() == 2


def test_a_whole_restore_asks_after_a_run_of_a_cluster_that_was_not_restored():
    restored = {name: topic(topic_id=b"2", copy_of=(b"1", (10,))) for name in "ab"}
    for topics in ({}, {"a": restored["a"]}, {name: topic(topic_id=b"2") for name in "ab"}):
        assert "is of another cluster" in Backup().add("ab").add(topics, "new").chosen()
    backup = Backup().add("ab").add(restored, "new")
    assert was_restored(backup.store, backup.runs[:1], backup.runs[1], SavedRun(restored))
    assert backup.chosen() == 2
    assert Backup().add("ab").add(restored, "new", is_restored=True).add({"a": restored["a"]}, "new").chosen() == 3


def test_until_takes_the_first_later_run_that_has_the_selection():
    backup = Backup().add("ab").add("b", selected="b").add("ab").add("ab")
    times = [FIRST, FIRST + 1, FIRST + 3 * DAY, FIRST + 9 * DAY]
    assert [backup.chosen("a", until_ms=each) for each in times] == [1, 3, 4, 4]
    assert [backup.chosen(until_ms=each) for each in times] == [1, 3, 4, 4]
    assert backup.chosen("b", until_ms=FIRST + 1) == 2


def test_until_asks_only_about_a_loss_after_the_run_before_that_time():
    backup = Backup().add("a").add({"a": topic(topic_id=b"2")}).add({"a": topic(topic_id=b"2")})
    assert "has been created again since run 1" in backup.chosen("a", until_ms=FIRST + 1)
    assert backup.chosen("a", until_ms=FIRST + DAY + 1) == 3


@pytest.mark.parametrize("seed", range(20))
def test_keep_finds_each_loss_without_the_runs_in_between(seed):
    """Some runs are made without `--keep`. A topic's last copy stays for the days of the hold."""
    chance, backup, topics, lost = random.Random(seed), Backup(), {}, {}
    for number in range(1, 40):
        name = chance.choice("abcd")
        if topics.pop(name, None):
            lost[number - 1] = name
        if chance.random() < 0.6:
            topics[name] = topic(topic_id=b"%d" % number)
        backup.add(dict(topics))
        if chance.random() < 0.7:
            left = backup.keep(6, topics, hold_days=9)
            assert all(name in left.get(run, "") for run, name in lost.items() if number <= run + 9)
            assert all(names == lost.get(run) for run, names in left.items() if run <= number - 6)


def test_keep_holds_only_the_last_copy_of_another_selections_deleted_topic():
    backup = Backup()
    for _ in range(5):
        backup.add("b", selected="b").add("a", selected="a")
    backup.add("a", selected="a")
    left = [backup.add("a", selected="a").keep(5, "a", hold_days=9) for _ in range(3)]
    assert [[run for run, names in each.items() if names == "b"] for each in left] == [[7, 9], [9], [9]]
