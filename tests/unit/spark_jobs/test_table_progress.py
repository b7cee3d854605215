"""How a table's offsets are found in its history, and the note that outlives the history."""

import pytest

from odradek.spark_jobs.position import Position
from odradek.spark_jobs.tables._head import Head, delta_head, iceberg_head, marker
from odradek.spark_jobs.tables._progress import Letters, Note, furthest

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


def test_offsets_of_a_deleted_topic_are_not_the_furthest():
    assert furthest(at(7), at(3)) == at(7)
    assert furthest(at(7), at(3, NEW)) == at(3, NEW)
