"""`--gap` leaves offsets unused, and `--until` undoes an accident without using an offset twice."""

import pytest
from confluent_kafka import Producer

from odradek.copying.copier import marks
from tests.support import wire
from tests.support.backups import content, earlier_by, interrupted, transact
from tests.support.batches import iter_batches
from tests.support.commands import run
from tests.support.polling import eventually

HOUR_MS = 3_600_000


def batches(site, topic):
    """The first offset, the end and the number of records of each stored batch."""
    files = sorted(site.cluster.directory.rglob(f"{topic}-0/*.log"))
    stored = iter_batches(b"".join(each.read_bytes() for each in files))
    return [(each.base_offset, each.next_offset, each.record_count) for each in stored]


def next_offset(site, topic="orders", partition=0):
    return site.cluster.produce(topic, "new", partition=partition)[0].offset


def start_of(site, topic):
    return site.run("get-offsets", "--topic", topic, "--time", "earliest", "--json").json[0]["offset"]


@pytest.fixture
def shop(site):
    """Run 1 has two records and a marker in `orders`, a group at its end, and an empty topic."""
    site.fill("orders")
    site.fill("empty")
    transact(site.cluster.client_config, "orders", "c")
    eventually(lambda: content(site.cluster.client_config, "orders")[0][1] == 3)
    site.commit("billing", "orders", 3)
    site.create()
    return site


def test_a_gap_is_one_empty_batch_with_the_last_offsets(shop, other):
    other.restore("--gap", 1000)
    origin = other.origin("orders")
    assert (origin.ends, origin.new_starts, origin.may_lack) == ((3,), (1003,), True)
    assert batches(other, "orders") == [(0, 2, 2), (2, 1003, 0)]
    assert other.cluster.committed("billing", "orders") == {0: 1003}
    assert "restored from this run before" in other.restore("--gap", 1000).err
    assert "its copy has been opened" in other.restore("--gap", 5, code=1).err
    assert (next_offset(other), next_offset(other, "empty")) == (1003, 1000)


def test_a_gap_may_be_wider_than_a_batch_can_be(shop, other):
    other.restore("--gap", 10**10)
    assert next_offset(other) == 10**10 + 3
    assert other.values("orders")[2:] == ["new"]


def test_retention_does_not_take_a_new_gap_from_under_a_group(site, other):
    site.fill("orders", "a", "b", config={"retention.ms": 24 * HOUR_MS})
    site.run("delete-records", "orders:0:2")
    site.create()
    other.restore("--gap", 1000)
    other.fill("canary", config={"retention.ms": 1})
    for number in range(1, 5):  # each deletion shows a further pass of the broker's retention
        other.cluster.produce("canary", "x")
        eventually(lambda number=number: start_of(other, "canary") == number)
        assert start_of(other, "orders") == 2
        next_offset(other)


def test_a_restore_without_a_gap_may_lack_records_too(shop, other):
    other.restore()
    origin = other.origin("orders")
    assert (origin.ends, origin.new_starts, origin.may_lack) == ((3,), (), True)


@pytest.mark.parametrize("step", ["append", "flush"], ids=["before the gap", "after the gap"])
def test_a_kill_before_the_opening_is_mended_only_by_the_same_command(shop, other, step, monkeypatch):
    class Dying(marks.PieceAppender):
        def flush(self):
            failures = super().flush()
            self.flushed()
            return failures

        def flushed(self):
            """The gap is durable."""

    monkeypatch.setattr(marks, "PieceAppender", Dying)
    with interrupted(Dying, "append" if step == "append" else "flushed"):
        other.restore("--topic", "orders", "--gap", 1000)
    for options in ([], ["--gap", 2000]):
        assert (
            "a command that left a gap in it was interrupted"
            in other.restore("--topic", "orders", *options, code=1).err
        )
    other.restore("--topic", "orders", "--gap", 1000)
    assert batches(other, "orders") == [(0, 2, 2), (2, 1003, 0)]
    assert (other.cluster.committed("billing", "orders"), next_offset(other)) == ({0: 1003}, 1003)


def write(site, topic, partition, **times):
    """One batch, with a record for each value and its timestamp."""
    producer = Producer({**site.cluster.client_config, "linger.ms": 10_000, "compression.type": "gzip"})
    producer.list_topics(topic, 30)
    for value, timestamp in times.items():
        producer.produce(topic, value, "key", partition, timestamp=timestamp)
    assert not producer.flush(30)


def test_the_runbook_undoes_bad_records_and_can_be_undone(site):
    accident = wire.now_ms() - HOUR_MS
    site.cluster.create_topic("orders", 3)
    write(site, "orders", 0, a=accident - 2, b=accident - 1, bad=accident, late=accident - 1, worse=accident + 1)
    write(site, "orders", 1, c=accident - 1)
    write(site, "orders", 2, garbage=accident + 1)
    site.commit("billing", "orders", 4)
    before = content(site.cluster.client_config, "orders")
    site.create()
    site.cluster.delete_topic("orders")

    planned = site.restore("--topic", "orders", "--until", accident, "--dry-run")
    assert "3 records of partition 0, at the offsets 2 to 4" in planned.out
    assert ("1 record of partition 2" in planned.out, "of partition 1" in planned.out) == (True, False)
    assert "warning: orders-0 also loses 1 record with earlier timestamps, after offset 2" in planned.err
    assert "3 records of partition 0" in site.restore("--topic", "orders", "--until", accident).err
    assert content(site.cluster.client_config, "orders") == [(0, 5, before[0][2][:2]), before[1], (0, 1, [])]
    assert site.cluster.committed("billing", "orders") == {0: 4}
    assert "restored from this run before" in site.restore("--topic", "orders", "--until", accident).err
    assert [next_offset(site, partition=each) for each in range(3)] == [5, 1, 1]

    assert "Run 1 keeps its earlier records" in site.create("--keep", 1).err
    assert "its copy has been opened" in site.restore("--topic", "orders", "--run", 1, code=1).err
    site.cluster.delete_topic("orders")
    site.restore("--topic", "orders", "--run", 1)
    assert content(site.cluster.client_config, "orders") == before


@pytest.mark.parametrize(
    ("until", "reason"),
    [
        ("1799582400", "before the year 2000"),
        ("20270111", "before the year 2000"),
        ("2027-01-10 01.30", "is not a duration"),
        ("2027-01-10 14:00", "has no time zone"),
    ],
)
def test_a_time_that_may_be_misread_restores_nothing(site, other, until, reason):
    site.fill("orders", "a")
    site.create()
    assert (reason in other.restore("--until", until, code=2).err, other.topics()) == (True, set())


def test_the_moment_of_the_cut_is_printed_in_utc(site, other):
    site.fill("orders", config={"retention.ms": -1})
    write(site, "orders", 0, a=1_700_000_000_000, bad=1_700_000_040_000)
    site.create()
    for options in (["--dry-run"], []):
        told = other.restore("--until", "2023-11-14 23:14 +01:00", *options).err
        assert ("from 2023-11-14T22:14:00Z on" in told, "timestamps of their input" in told) == (True, True)
    assert other.values("orders") == ["a"]


def test_the_first_run_after_the_time_is_taken_and_no_later_offset_is_used_again(site):
    now = wire.now_ms()
    site.fill("orders")
    for value, hours in zip("abc", (5, 3, 1), strict=True):
        site.cluster.produce("orders", value, timestamp=now - (hours + 1) * HOUR_MS)
        with earlier_by(hours * HOUR_MS):
            site.create()
    told = site.restore("--topic", "orders", "--as", "then", "--until", "210m", "--gap", 10).err
    assert ("Restoring run 2 " in told, "warning" in told) == (True, False)
    assert (site.values("then"), next_offset(site, "then")) == (["a", "b"], 13)
    told = site.restore("--topic", "orders", "--as", "now", "--until", "1m").err
    assert ("Restoring run 3 " in told, "warning: run 3 is older than" in told) == (True, True)
    assert site.values("now") == ["a", "b", "c"]


def test_partitions_and_groups_that_only_a_later_run_has_are_kept(site, other):
    site.fill("orders", "garbage")
    site.create()
    assert run("topics", "alter", "orders", "--partitions", "2", "-b", site.cluster.bootstrap_servers).code == 0
    write(site, "orders", 1, more=wire.now_ms())
    site.commit("new", "orders", 1)
    site.create()
    assert "Restoring run 1 " in other.restore("--until", "1h").err
    assert (other.cluster.committed("new", "orders"), other.values("orders")) == ({0: 1}, [])
    assert [next_offset(other, partition=each) for each in range(2)] == [1, 1]


def test_a_compacted_partition_that_was_taken_afresh_since_is_refused(site, other):
    site.fill("prices", config={"cleanup.policy": "compact"})
    site.fill("orders", "new")
    site.cluster.produce("prices", "good" * 100, key="tea", timestamp=wire.now_ms() - 3 * HOUR_MS)
    with earlier_by(2 * HOUR_MS):
        site.create()
    site.cluster.produce("prices", "bad", key="tea")
    site.create()
    site.restore("--topic", "prices", "--as", "continued", "--until", "1h")
    assert site.values("continued") == ["good" * 100]
    site.cluster.delete_topic("continued")
    site.cluster.compact("prices")
    site.create()
    refused = other.restore("--run", 3, "--until", "1h", code=1).err
    assert "prices-0 is compacted, and was copied again after" in refused
    assert ("restore it with --run 1 (" in refused, other.topics()) == (True, {"orders"})
