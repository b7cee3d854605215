"""JSON values are found in a stream wherever its reads end."""

import io
import json

import pytest

from odradek.cli.records import json_values
from odradek.cli.records.json_values import JsonValues
from odradek.cli.records.produce_input import BadLine, LineReader

VALUES = [{"a": [1, {"b": 'é "]},\n'}]}, -12.5e30, "text", True, None, {}, [1, 2]]


def cut(text, size, splits_arrays=True):
    data, values = text.encode(), JsonValues(1, "is bad", splits_arrays=splits_arrays)
    for at in range(0, len(data) + size, size):
        for each in values.cut(data[at : at + size], is_last=at >= len(data)):
            yield values.line, each


@pytest.mark.parametrize("size", [1, 2, 3, 7, 1000])
@pytest.mark.parametrize(
    "text",
    [
        json.dumps(VALUES, ensure_ascii=False),
        json.dumps(VALUES, indent=2).replace("\n", "\r\n"),
        "\n".join(json.dumps(each, indent="\t") for each in VALUES),
        f"[]\n\ufeff{json.dumps(VALUES[:3])}\n{json.dumps(VALUES[3:])}\n\n",
    ],
    ids=["array", "indented array", "indented values", "arrays"],
)
def test_layouts(text, size):
    assert [json.loads(each) for _, each in cut(text, size)] == VALUES


def test_a_value_keeps_its_digits_and_has_its_line():
    assert list(cut('[\n {\n  "a": 1.10\n },\n\n 1e400\n]', 5)) == [(2, b'{"a": 1.10}'), (6, b"1e400")]
    assert list(cut("[\n 1,\n 2\n]", 5, splits_arrays=False)) == [(1, b"[1,2]")]


@pytest.mark.parametrize("size", [1, 1000])
@pytest.mark.parametrize(
    ("text", "before", "reason"),
    [
        ("2026-01-01\n", 0, "Extra data: line 1 column 5"),
        ("1,5\n", 0, "Extra data: line 1 column 2"),
        ('{"a": 1} x\n', 0, "Extra data: line 1 column 10"),
        ('1\n{\n "a": 1\n "b": 2\n}\n', 1, "Expecting ',' delimiter: line 4 column 2"),
        ('{"a": 1\n', 0, "Expecting ',' delimiter: line 1 column 8"),
        ("[1, 23", 1, "Expecting ',' delimiter: line 1 column 7"),
        ("[1,\n", 1, "the input ends inside an array"),
        ("[1,]", 1, "Expecting value: line 1 column 4"),
    ],
)
def test_no_part_of_a_broken_value_is_taken(text, before, reason, size):
    found = []
    with pytest.raises(BadLine, match=f"^is bad: {reason}$"):
        found.extend(cut(text, size))
    assert len(found) == before


def test_the_limit_is_that_of_a_value_and_not_of_an_array(monkeypatch):
    monkeypatch.setattr(json_values, "MAX_LINE_BYTES", 100)
    assert len(list(cut(json.dumps([1] * 1000), 10))) == 1000
    with pytest.raises(BadLine, match="is longer than 100 bytes"):
        list(cut(json.dumps({"a": [1] * 1000}, indent=1), 10))


def test_a_value_that_is_complete_is_not_held_while_the_input_pauses():
    values = JsonValues(1, "is bad", splits_arrays=True)
    found = [each for data in (b'{\n"long name": 1\n', b"}\n", b"") for each in values.cut(data, is_last=False)]
    assert found == [b'{"long name": 1}']


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le"])
def test_text_is_read_by_its_mark(encoding):
    class Slow(io.BytesIO):
        def read1(self, size):
            return super().read1(1)

    reader, lines = LineReader(Slow('\ufeff"\u010a"\r\n1\r\n'.encode(encoding)), is_text=True), []
    while not reader.is_finished:
        lines += reader.read()
    assert lines == ['"\u010a"'.encode(), b"1"]
