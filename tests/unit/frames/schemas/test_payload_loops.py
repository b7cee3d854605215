"""The compiled loops, their source and the row decoders agree."""

import json
from collections import Counter

import pytest

from odradek.frames.schemas.columnar import program
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.client import AVRO, JSON, FolderRegistry, Schema
from odradek.spark_jobs.schemas.decoding import NULL, Decode
from tests.spark.decoders.compare import FORMATS, agreed_in_both_forms, compare
from tests.spark.decoders.values import varint


def outcome(kind, schema, *payloads):
    reader = Schema(1, kind, json.dumps(schema))
    work = Decode(FolderRegistry({1: reader}, {}, repr(reader)), reader, None, "v", "v", NULL, None)
    return +agreed_in_both_forms(work, [frame_head(1) + each for each in payloads])


@pytest.mark.filterwarnings("error::RuntimeWarning")  # NumPy's, for a number that wraps
@pytest.mark.parametrize("name", FORMATS)
def test_both_forms_of_the_loops_agree_with_the_row_decoder_on_valid_and_damaged_payloads(name):
    counts = sum((compare(name, seed, agreed_in_both_forms) for seed in range(3)), Counter())
    assert min(counts["by_columns"], counts["rejected"]) > 100


def test_where_the_loops_are_not_compiled_the_row_decoder_reads_everything(monkeypatch):
    monkeypatch.setattr(program, "is_compiled", lambda: False)
    assert outcome(AVRO, "int", b"\2", b"\x80") == {"by_row": 1, "rejected": 1}


def test_text_is_checked_at_every_place_of_a_word():
    def around(middle):
        return [b"a" * before + middle + b"z" * after for before in range(18) for after in (0, 1, 7, 8, 9)]

    def outcomes(middle):
        texts = around(middle)
        in_avro = outcome(AVRO, "string", *(varint(2 * len(each)) + each for each in texts))
        return [*in_avro, *outcome(JSON, {"type": "string"}, *(b'"%s"' % each for each in texts))]

    for middle in (b"", b" \x7f", "é".encode(), "\U0010ffff".encode(), rb"\"", rb"\ud83d\uDE00\b\f\r\/"):
        assert outcomes(middle) == ["by_columns", "by_columns"], middle
    for middle in (b'"', b"\x1f", b"\0", rb"\x", rb"\u12g4"):
        assert outcomes(middle) == ["by_columns", "rejected"], middle
    for middle in (b"\x80", b"\xff", b"\xc3", b"\xc0\x80", b"\xed\xa0\x80", b"\xf4\x90\x80\x80"):
        assert outcomes(middle) == ["rejected", "rejected"], middle


@pytest.mark.parametrize("name", ["", "a", "five_", "seven__", "eight___", "seventeen_letters", 'q"\\\n', "é"])
def test_a_property_is_known_by_its_whole_name_however_that_is_written(name):
    others = {name + "x", name[:-1], *(f"{name[:at]}X{name[at + 1 :]}" for at in range(len(name)))} - {name}
    keys = [json.dumps(each, ensure_ascii=is_ascii) for each in (name, *sorted(others)) for is_ascii in (False, True)]
    texts = [f"{{{key}{gap}:1}}".encode() for key in keys for gap in ("", " ")]
    schema = {"properties": {name: {"type": "integer"}}, "required": [name]}
    assert outcome(JSON, schema, *texts) == {"by_columns": 4, "rejected": 4 * len(others)}


def test_integers_at_the_ends_of_a_long():
    fitting = [2**63 - 1, 1 - 2**63, 10**18 - 1, 10**18, -(10**18)]
    texts = [b"%d" % each for each in (*fitting, -(2**63), 2**63, 2**64 + 1, 10**30)]
    assert outcome(JSON, {"type": "integer"}, *texts) == {"by_columns": 5, "by_row": 1, "rejected": 3}
    longs = [varint(each) for bits in (7, 28, 32, 35, 63, 64) for each in (2**bits - 2, 2**bits - 1, 2**bits)]
    assert outcome(AVRO, "long", *longs, b"\xff" * 9) == {"by_columns": len(longs), "rejected": 1}
