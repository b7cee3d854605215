"""The size of the log that `benchmarks.interference.beside` compacts follows the cleaner's speed."""

from types import SimpleNamespace

import pytest

from benchmarks.interference import beside


def bench_that_needs(megabytes, monkeypatch):
    """Also returns the list of the sizes that it tries."""
    tried = []

    def sample(bench, work):
        tried.append(bench._compacted_mb)
        if tried[-1] < megabytes:
            raise beside._EndedEarlyError("too small")
        return {"MB": tried[-1]}

    monkeypatch.setattr(beside, "connect", lambda address: None)
    monkeypatch.setattr(beside.Bench, "_sample", sample)
    return beside.Bench(SimpleNamespace(address=None), 1.0, 32), tried


def test_the_log_grows_until_compaction_outlasts_a_sample_and_keeps_that_size(monkeypatch):
    bench, tried = bench_that_needs(100, monkeypatch)
    assert bench.measure("compaction") == bench.measure("compaction") == {"MB": 128}
    assert tried == [32, 64, 128, 128]


def test_the_log_does_not_grow_past_its_limit(monkeypatch):
    bench, tried = bench_that_needs(10_000, monkeypatch)
    with pytest.raises(RuntimeError, match="too small"):
        bench.measure("compaction")
    assert tried[-1] == 2048
