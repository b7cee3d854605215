"""Counts, ranges and hints in the messages of commands."""

import io
from types import SimpleNamespace

import pytest

from odradek.cli.admin.group_offsets_csv import offsets_of_file
from odradek.cli.records import delete_records
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.reporting.plurals import counted
from tests.support.commands import run


def test_counts():
    assert [counted(number, "record") for number in (0, 1, 2)] == ["0 records", "1 record", "2 records"]
    assert [counted(number, "batch", "batches") for number in (1, 2)] == ["1 batch", "2 batches"]


@pytest.mark.parametrize(
    ("offset", "hint"),
    [
        ("beginning", "use --from-beginning"),
        ("earliest", "use --from-beginning"),
        ("end", "omit --offset"),
        ("stored", "use --group"),
        ("-5", "use --last 5"),
    ],
)
def test_offsets_of_other_tools_name_the_option_to_use(offset, hint):
    done = run("consume", "orders", "-o", offset)
    assert done.code == 2
    assert f"'{offset}' is not an offset; {hint}" in done.err


def test_standard_input_is_named(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"one,orders,0,5\n")))
    with pytest.raises(CommandError, match=r"^standard input has no offsets for group two; it has offsets for one$"):
        offsets_of_file("-", ["two"])


@pytest.mark.parametrize(
    ("is_readable", "expected"),
    [(True, "offset 11 is out of range (OFFSET_OUT_OF_RANGE); use an offset from 3 to 10"), (False, "get-offsets")],
)
def test_deleting_beyond_the_end_gives_the_range(monkeypatch, is_readable, expected):
    def list_offsets(_, partitions, mark):
        if not is_readable:
            raise CommandError("no leader")
        return dict.fromkeys(partitions, 3 if mark == delete_records.EARLIEST else 10)

    monkeypatch.setattr(delete_records, "list_offsets", list_offsets)
    result = SimpleNamespace(partition_index=0, error_code=ErrorCode.OFFSET_OUT_OF_RANGE, low_watermark=-1)
    response = SimpleNamespace(topics=[SimpleNamespace(name="orders", partitions=[result])])
    client = SimpleNamespace(call_leader=lambda *_, timeout_ms: response)
    assert expected in delete_records.delete_before(client, TopicPartition("orders", 0), 11)[2]
