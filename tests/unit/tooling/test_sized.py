"""A smaller size draws a part of what the full size draws."""

import pytest

from tests import sized


@pytest.mark.parametrize(
    ("size", "seeds", "points", "examples"),
    [
        ("small", [0, 1, 7], [0, 10, 11], 2),
        ("medium", [0, 1, 2, 3, 7], [0, 3, 6, 9, 11], 3),
        ("", [*range(12)], [*range(12)], 5),
    ],
)
def test_the_sizes(monkeypatch, size, seeds, points, examples):
    monkeypatch.setenv(sized.VARIABLE, size)
    assert (sized.seeds(12, always=[7]), sized.points(range(12)), sized.examples(5)) == (seeds, points, examples)
    assert (sized.count(1), sized.points([5])) == (1, [5])


def test_an_unknown_size_is_refused(monkeypatch):
    monkeypatch.setenv(sized.VARIABLE, "tiny")
    with pytest.raises(ValueError, match="must be one of small, medium, full"):
        sized.count(1)
