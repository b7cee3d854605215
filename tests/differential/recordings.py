"""Kafka's transcripts of the first seeds, kept in `recorded/`: one file per seed, one line per step."""

import json
from pathlib import Path

from tests.differential.sequences import Sequence

FOLDER = Path(__file__).with_name("recorded")
SEEDS = range(36)


def save(seed, sequence, transcript):
    rows = [sequence.theme, *([*step, seen] for step, seen in zip(sequence.steps, transcript, strict=True))]
    FOLDER.mkdir(exist_ok=True)
    (FOLDER / f"{seed}.jsonl").write_text("".join(json.dumps(row, separators=(",", ":")) + "\n" for row in rows))


def load(seed):
    """The sequence and Kafka's transcript."""
    theme, *rows = map(json.loads, (FOLDER / f"{seed}.jsonl").read_text().splitlines())
    return Sequence(theme, [row[:2] for row in rows]), [row[2] for row in rows]
