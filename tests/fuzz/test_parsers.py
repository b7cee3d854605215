"""The short form of `python -m tests.fuzz.parsers`, the harness itself, and inputs with a fixed right result."""

import ctypes
import json
import re
import struct
import sys
from collections import Counter
from contextlib import closing
from functools import partial

import pytest

from odradek.log.records.old_formats import encode_message
from odradek.log.records.record import encode_record
from tests import sized
from tests.fuzz.parsers.harness import BOTH_REJECT, EQUAL, FAILED, Harness, Target
from tests.fuzz.parsers.sandbox import ACCEPTED, CRASHED, MEMORY_BYTES, REJECTED, Sandbox
from tests.fuzz.parsers.state_targets import STATE_TARGETS
from tests.fuzz.parsers.stored import batch_of
from tests.fuzz.parsers.targets import TARGETS
from tests.support.avro_schemas import doubling, record
from tests.support.paths import ROOT
from tests.support.record_bytes import encode_varlong

CASES = dict.fromkeys(TARGETS, sized.count(500)) | dict.fromkeys(STATE_TARGETS, sized.count(200))


@pytest.fixture(scope="module")
def harness():
    with closing(Harness()) as opened:
        yield opened


@pytest.mark.parametrize("name", TARGETS)
def test_parser_agrees_with_its_reference(harness, name):
    verdicts = Counter()
    for seed in range(CASES[name]):
        result = harness.run(TARGETS[name], seed)
        assert result.verdict != FAILED, f"python -m tests.fuzz.parsers {name} --seed {seed} --cases 1\n{result}"
        verdicts[result.verdict] += 1
    assert verdicts[EQUAL] > CASES[name] / 3
    assert verdicts[BOTH_REJECT] or not TARGETS[name].errors


def test_every_target_is_documented():
    page = (ROOT / "docs" / "development" / "fuzzing.md").read_text()
    assert [name for name in TARGETS if f"`{name}`" not in page] == []


def test_the_sandbox_reports_crashes_and_caps_and_continues():
    with closing(Sandbox()) as sandbox:
        assert sandbox.call(ctypes.string_at, 1) == (CRASHED, "SIGSEGV")
        assert sandbox.call(sum, range(2**62), cpu_seconds=0.1) == (CRASHED, "CPU-time cap exceeded")
        if sys.platform == "linux":
            assert sandbox.call(bytearray, 2 * MEMORY_BYTES) == (CRASHED, "memory cap exceeded")
        assert sandbox.call(int, "x", KeyError).kind == CRASHED
        assert sandbox.call(int, "7") == (ACCEPTED, 7)


@pytest.mark.parametrize(("ours", "theirs", "data"), [(10, 16, b"11"), (10, 16, b"f"), (16, 10, b"f")])
def test_a_disagreement_fails_and_shows_its_input(harness, ours, theirs, data):
    result = harness.compare(Target(None, partial(int, base=ours), ValueError, partial(int, base=theirs)), data)
    assert result.verdict == FAILED
    assert f"input: {data.hex()}" in str(result)


def one_record(body):
    return batch(encode_varlong(len(body)) + body)


def batch(payload, count=1, attributes=0):
    return batch_of(payload, struct.pack(">i", count), attributes)


def avro(schema, value=b""):
    return json.dumps(schema).encode() + b"\n" + value


HUGE = encode_varlong(2**63 - 1)
ABORT = encode_record(0, 0, bytes(4), bytes(6))
ABORTED = batch(encode_record(0, 0, None, b"aborted"), attributes=0x10)
LONG_SYMBOLS = {"type": "array", "items": {"type": "enum", "name": "e", "symbols": ["s" * 50_000]}}

REJECTIONS = {
    "record length": ("spark-decode", batch(HUGE + bytes(6)), "cannot be parsed"),
    "key length": ("spark-decode", one_record(b"\0\0\0" + HUGE + b"\1\0"), "cannot be parsed"),
    "value length": ("spark-decode", one_record(b"\0\0\0\1" + HUGE + b"\0"), "cannot be parsed"),
    "header name length": ("spark-decode", one_record(b"\0\0\0\1\1\2" + HUGE + b"\1"), "cannot be parsed"),
    "header value length": ("spark-decode", one_record(b"\0\0\0\1\1\4\0" + HUGE + b"\0\1"), "cannot be parsed"),
    "negative count": ("spark-decode", batch(ABORT, -1), "record count"),
    "truncated marker": ("spark-decode", batch(ABORT[:-1], 1, 0x30), "declares 16 bytes, and 15 remain"),
    "negative count without records": ("batch-validation", batch(b"", -2), "negative"),
    "20 doubling records": ("avro", avro(doubling(20)), "more than 100000 items"),
    "60 doubling records": ("avro", avro(doubling(60)), "more than 100000 items"),
    "repeated symbol": ("avro", avro(LONG_SYMBOLS, encode_varlong(50_000) + bytes(50_001)), "characters"),
    "long name": ("avro", avro(record("n" * 2000)), "characters"),
    "infinite size": ("avro", avro({"type": "fixed", "name": "f", "size": 1e999}), "schema"),
    "keys in keys": ("messagepack", b"\x81" * 40 + b"\xc0" * 41, "too deeply"),
    "millions of arrays": ("messagepack", b"\xdd\0\x40\0\0" + b"\x90" * 2**22, "more than"),
    "huge repetition": ("topic-pattern", b"a\na{99999999999}", "too large"),
    "many digits": ("double", b"9" * 100_000 + b"x", "not a number"),
    "signed escape": ("properties", b"a=\\u+123", r"malformed \\u escape"),
    "deep groups": ("topic-pattern", b"a\n" + b"(" * 2000, "too deeply"),
    "many dashes": ("pem", b"-" * 2**20, "no certificate"),
    "many spaces": ("pem", b"-BEGIN" + b" " * 2**20, "no certificate"),
    "deep offsets": ("spark-offsets", b"[" * 100_000, "expected JSON such as"),
    "superscript partition": ("spark-offsets", b'{"a":{"\\u00b2":1}}', "invalid entry"),
}
VALUES = {
    "many markers in a batch": ("spark-decode", batch(ABORT * 5000, 5000, 0x30), []),
    "compacted marker": ("spark-decode", batch(b"", 0, 0x30) + ABORTED, []),
    "aborted after legacy": (
        "spark-decode",
        encode_message(1, 0, 5, None, b"v") + ABORTED,
        [(0, 5000, None, b"v", [])],
    ),
    "64-bit timestamp": ("messagepack", b"\xd7\xff\0\0\0\4\0\0\0\7", '{"timestamp": 7, "nanoseconds": 1}'),
    "scoped flag": ("topic-pattern", b"Ab AB\n(?i:a)[a-z]", ["Ab"]),
    "negated class in any case": ("topic-pattern", b"a A 1\n(?i)\\P{Lower}", ["1"]),
    "hexadecimal overflow": ("double", b"-0x1p1024", struct.pack(">d", float("-inf"))),
    "extra brace": ("znode-config", b'{"config":{"retention.ms":"-1"}}}', {"retention.ms": "-1"}),
    "extra brace after a wrong type": ("znode-config", b'{"config":{"retention.ms":-1}}}', {}),
    "extra comma": ("znode-topic", b'{"partitions":{"0":[1]}},', (None, {"0": ((1,), (), ())})),
    "astral word": ("jaas", "M required a=\U0001f600;".encode(), ("M", "required", {"a": "\U0001f600"})),
}


@pytest.mark.parametrize(("name", "data", "message"), REJECTIONS.values(), ids=REJECTIONS)
def test_input_is_rejected_within_the_caps(harness, name, data, message):
    outcome = harness.sandbox.call(TARGETS[name].parse, data, TARGETS[name].errors)
    assert outcome.kind == REJECTED, outcome
    assert re.search(message, outcome.value)


@pytest.mark.parametrize(("name", "data", "value"), VALUES.values(), ids=VALUES)
def test_input_has_its_value(harness, name, data, value):
    assert harness.sandbox.call(TARGETS[name].parse, data) == (ACCEPTED, value)
