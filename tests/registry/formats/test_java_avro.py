"""Validity, canonical text and verdicts against Java Avro, which a Confluent registry runs."""

import json
import random
import subprocess
from collections import Counter

import pytest

from odradek.registry.formats.avro_schema import AvroSchema
from odradek.registry.formats.operations import parse, reasons
from odradek.registry.formats.values import InvalidSchemaError, Source
from tests.applications.packages import java_program
from tests.registry.formats.avro_pairs import pair


def canonical(source):
    try:
        parsed = parse(source)
    except InvalidSchemaError:
        return None
    return None if parsed.faults else parsed.canonical


def opinion(reader, writer, references):
    named = tuple((f"reference{n}", text) for n, text in enumerate(references))
    reader, writer = Source("AVRO", reader, named), Source("AVRO", writer, named)
    found = {"reader": canonical(reader), "writer": canonical(writer)}
    return found | {"compatible": None not in found.values() and not reasons(reader, writer)}


@pytest.mark.system
@pytest.mark.parametrize("count", [600, pytest.param(14_000, marks=pytest.mark.long)])
def test_texts_and_verdicts_equal_java_avro(count, tmp_path, monkeypatch):
    monkeypatch.setattr(AvroSchema, "is_value", lambda *_, **__: True)  # the Java program does not check defaults
    pairs = [pair(random.Random(seed)) for seed in range(count)]
    lines = "".join(
        json.dumps(dict(zip(("reader", "writer", "references"), each, strict=True))) + "\n" for each in pairs
    )
    command = java_program("avro", tmp_path, "AvroVerdicts")
    done = subprocess.run(command, input=lines.encode(), stdout=subprocess.PIPE, timeout=500, check=True)
    expected = [json.loads(line) for line in done.stdout.splitlines()]

    differences = [
        (given, java, ours) for given, java in zip(pairs, expected, strict=True) if (ours := opinion(*given)) != java
    ]
    assert sorted(differences, key=lambda each: len(str(each)))[:5] == [], f"{len(differences)} differences"
    shares = Counter("invalid" if None in each.values() else each["compatible"] for each in expected)
    print(dict(shares))
    assert shares[True] + shares[False] >= count * 5 / 7
    assert min(shares[True], shares[False]) >= count / 4
    assert shares["invalid"] >= count / 20
