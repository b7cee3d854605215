"""Both forms of the hash of keys agree with kafka-python."""

import random

import pytest
from kafka.partitioner.default import murmur2

from odradek.client import java_hash
from tests.support.loops import interpreted

pytestmark = pytest.mark.parametrize("form", [java_hash, interpreted(java_hash)], ids=["built", "source"])


def test_any_part_of_a_buffer(form):
    chance = random.Random(1)
    for _ in range(2_000):
        data = chance.choice([chance.randbytes(40), b"\xff" * 40])
        start, end = sorted(chance.choices(range(41), k=2))
        assert form.murmur2(data, start, end - start) == murmur2(data[start:end]) & 0xFFFFFFFF
        assert form.partition_of_key(data[:end], 7) == (murmur2(data[:end]) & 0x7FFFFFFF) % 7


@pytest.mark.parametrize(("start", "size"), [(-1, 1), (0, -1), (1, 4), (5, 0), (1, 2**63 - 1)])
def test_a_part_outside_the_buffer_is_refused(form, start, size):
    with pytest.raises(ValueError, match="outside"):
        form.murmur2(b"four", start, size)
