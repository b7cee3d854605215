"""How the input of `odradek produce` is cut into lines."""

import io
import random

import pytest

from odradek.cli.records.produce_input import LineReader


@pytest.mark.parametrize("lengths", [[0, 1], [1023, 1024], [10_000], [0, 5, 3000], [0, 10_000, 300_000]], ids=str)
@pytest.mark.parametrize("end", [b"", b"\n"])
def test_long_and_short_lines_in_any_order_are_cut_at_their_ends(lengths, end):
    chance = random.Random(1)
    lines = [bytes([65 + number % 26]) * chance.choice(lengths) for number in range(80)] + [b"last"]
    reader, found = LineReader(io.BytesIO(b"\n".join(lines) + end)), []
    while not reader.is_finished:
        found += reader.read()
    assert found == lines
