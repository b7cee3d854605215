"""The columns of ``odradek groups describe`` that give the lag as a time."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.cli.terminal.output import is_for_people, note
from odradek.client.groups.ages import MARKERS_ONLY, UNKNOWN, Age, Ages
from odradek.client.times import rounded_duration_text
from odradek.network.client.cluster_client import ClusterClient

_TIME_MS = 5_000
_BYTES = 64 << 20
_NOTES = {
    MARKERS_ONLY: "no record is left for read_committed; the lag counts only transaction markers and aborted records.",
    UNKNOWN: "the record has no timestamp, needs Read or a leader, or could not be read within 5 s and 64 MiB.",
}


def ages_for_a_command(client: ClusterClient) -> Ages:
    """A reader whose limits hold for all groups together."""
    return Ages(client, _TIME_MS, _BYTES)


def age_heads() -> list[str]:
    return ["AGE"] if is_for_people() else ["AGE-MS", "AGE-NOTE"]


def age_cells(age: Age | None) -> list[object]:
    """The cells below `age_heads`. None stands for a partition without lag."""
    if is_for_people():
        return [rounded_duration_text(age) if isinstance(age, int) else age]
    return [age, None] if isinstance(age, int) else [None, age]


def explain_ages(ages: Iterable[Age]) -> None:
    for word in sorted(_NOTES.keys() & set(ages)):
        note(f"AGE {word}: {_NOTES[word]}")
