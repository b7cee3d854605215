"""How a table's offsets are found in its history, and the note that outlives the history."""

import pytest

from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.tables.formats.compaction import size_limit
from odradek.spark_jobs.tables.formats.head import LOST, Head, delta_head, iceberg_head, marker
from odradek.spark_jobs.tables.progress import Letters, Note, furthest, is_ahead

OLD, NEW = b"o" * 16, b"n" * 16


def at(offset, topic_id=OLD):
    return Position({("t", 0): offset}, {"t": topic_id})


def delta(*operations, first=0):
    """Each operation is an offset that the job committed, the parameters of a RESTORE, or someone's metadata."""
    commits = [
        {
            "version": version,
            "millis": version * 1000,
            "operation": "RESTORE" if isinstance(each, dict) else "WRITE",
            "operationParameters": each,
            "restored_millis": each.get("millis") if isinstance(each, dict) else None,
            "userMetadata": marker(at(each), {}) if isinstance(each, int) else each if isinstance(each, str) else None,
        }
        for version, each in enumerate(operations, first)
    ]
    return delta_head(lambda limit: commits[::-1][:limit])


@pytest.mark.parametrize(
    ("operations", "first", "offset"),
    [
        ([None, 5, 9], 0, 9),
        ([None, 5, *[None] * 200, '{"by": "someone"}'], 0, 5),
        ([None, 5, 9, {"version": "1"}, None], 0, 5),
        ([None, 5, 9, {"version": None, "millis": 1500}], 0, 5),
        ([None, 5, 9, {"version": "1"}, {"version": "2"}], 0, 9),
        ([None, None], 7, None),
    ],
)
def test_the_offsets_of_a_delta_table(operations, first, offset):
    assert delta(*operations, first=first) == Head(first + len(operations) - 1, offset and at(offset))


@pytest.mark.parametrize(
    ("operations", "first"), [([9, {"version": "1"}], 7), ([None, None, 9, {"version": "1"}, *[None] * 5], 0)]
)
def test_a_restore_to_a_version_without_offsets_is_told_from_maintenance(operations, first):
    assert delta(*operations, first=first) == Head(first + len(operations) - 1, is_rolled_back=True)


def test_a_rollback_to_a_snapshot_without_offsets_is_told_from_maintenance():
    snapshots = [(1, None, None), (2, 1, None), (3, 2, marker(at(9), {})), (4, 1, None)]
    assert iceberg_head(1, snapshots) == Head(1, is_rolled_back=True)
    assert iceberg_head(4, snapshots) == Head(4, is_rolled_back=True)


def test_only_an_unbroken_line_of_iceberg_ancestors_counts():
    snapshots = [(1, None, marker(at(5), {"k": 1})), (2, 1, None), (3, 2, marker(at(9), {})), (5, 4, None)]
    assert iceberg_head(2, snapshots) == Head(2, at(5), {"k": 1})
    assert iceberg_head(5, snapshots) == Head(5, None)


@pytest.mark.parametrize("note", [Note(), Note(Position({})), Note(at(3), True, Letters(at(1), at(7)), {"k": [1]})])
def test_a_note_is_read_as_it_was_written(note):
    assert Note.parse(note.text()) == note


def test_letters_are_remembered_until_the_table_has_passed_them():
    note = Note(at(3), True, Letters(at(0), at(7)))
    assert note.closed_at(at(6)).letters == note.letters
    assert note.closed_at(at(7)).letters is None
    assert note.closed_at(at(0, NEW)).letters is None


def test_a_run_that_resumes_in_a_deleted_topic_remembers_the_letters_of_its_successor():
    note = Note(at(9), False, Letters(at(0), at(7, NEW)))
    assert note.closed_at(at(9), is_resumed=True) == note
    assert note.closed_at(at(7, NEW), is_resumed=True).letters is None


def test_offsets_of_a_deleted_topic_are_not_the_furthest():
    assert furthest(at(7), at(3)) == at(7)
    assert furthest(at(7), at(3, NEW)) == at(3, NEW)


def test_the_base_changes_only_with_the_offsets():
    assert [delta(*each).base for each in ([None, None], [None, 5, None], [None, 5, 9, {"version": "1"}, None])] == [
        0,
        1,
        3,
    ]
    assert delta(None, None, first=7).base == 8
    assert iceberg_head(2, [(1, None, marker(at(5), {})), (2, 1, None)]).base == 1
    lost = iceberg_head(3, [(1, None, marker(at(5), {})), (2, 1, LOST), (3, 2, None)])
    assert (lost.position, lost.base) == (None, 2)


def test_a_commit_that_does_not_continue_the_one_before_it_is_found():
    first, second, third = (marker(at(n), {}, Head(0, at(n - 1) if n > 1 else None)) for n in (1, 2, 3))
    assert delta(None, first, second, None, third).stray is None
    assert delta(third, first=9).stray is None
    assert delta(None, first, second, {"version": "1"}, third).stray == 4
    assert delta(None, first, {"version": "0"}, second).stray == 3
    assert iceberg_head(7, [(5, None, first), (6, 5, second), (7, 5, third)]).stray == 7


def test_a_topic_that_was_left_continues_unless_it_is_another():
    other = Position({("u", 0): 1})
    left = Position.parse(other.leaving(at(7), lambda _: True).to_json())
    assert (left.offsets, left.left) == (other.offsets, at(7))
    assert not is_ahead(at(7), left)
    assert left.offsets_valid_in(at(9)) == {("t", 0): 7, ("u", 0): 1}
    assert left.offsets_valid_in(at(9, NEW)) == left.offsets_valid_in(other) == other.offsets
    assert at(9).leaving(left, lambda _: True).left is None  # without an id, a deleted topic is forgotten
    assert at(9).leaving(left, lambda topic: topic == "t").left == other


def test_files_are_compacted_only_where_that_doubles_them():
    def limit(*sizes):
        return size_limit([("p", each) for each in sizes], 1000)

    assert [limit(1, 1, 1, 1), limit(1, 1, 1, 1, 500), limit(*[1000] * 9)] == [None] * 3
    assert [limit(1, 1, 1, 1, 1, 500), limit(1, 1, 2, 2, 5, 11, 500)] == [2, 12]
    assert size_limit([(str(n), 1) for n in range(9)], 1000) is None
