"""What a broker remembers of deleted topics."""

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.broker.requests.hold_limits import MAX_AGE_NS, MAX_ENTRIES, DeletedTopics
from odradek.timer.clock import ManualClock


def having(**ids):
    return MetadataSnapshot(topics={name: {} for name in ids}, topic_names={each: name for name, each in ids.items()})


def test_a_name_is_forgotten_when_it_returns_but_its_old_id_is_not():
    clock, deletions = ManualClock(), DeletedTopics()
    deletions.note(clock, having(orders=b"old"), having())
    assert deletions.time_ns("orders", 0) == clock.monotonic_ns()
    deletions.note(clock, having(), having(orders=b"new"))
    assert [deletions.time_ns(each, 0) for each in ("orders", b"new", b"old")] == [None, None, clock.monotonic_ns()]


def test_the_oldest_deletions_are_forgotten():
    clock, deletions, names = ManualClock(), DeletedTopics(), [str(number) for number in range(MAX_ENTRIES)]
    for name in names:
        deletions.note(clock, having(**{name: name.encode()}), having())
    assert [name for name in names if deletions.time_ns(name, 0) is not None] == names[MAX_ENTRIES // 2 :]


def test_only_a_name_is_forgotten_with_time():
    clock, deletions = ManualClock(), DeletedTopics()
    deletions.note(clock, having(orders=b"old"), having())
    then = clock.monotonic_ns()
    assert [deletions.time_ns(each, then + MAX_AGE_NS + 1) for each in ("orders", b"old")] == [None, then]
