"""Odradek against a running Apache Kafka 4.4.0."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.differential import brokers
from tests.differential.comparing import WORKERS, compare, report, shrink
from tests.differential.running import run
from tests.differential.sequences import THEMES, generate

_SEEDS = range(240)


@pytest.fixture(scope="module")
def apache(tmp_path_factory):
    with brokers.running_kafka(tmp_path_factory.mktemp("kafka")) as broker:
        yield broker


@pytest.mark.parametrize("theme", THEMES)
def test_both_brokers_do_the_same(ours, apache, theme):
    def differs(sequence):
        return compare(sequence, run(ours, sequence)[0], run(apache, sequence)[0]).difference

    sequences = {seed: sequence for seed in _SEEDS if (sequence := generate(seed)).theme == theme}
    with ThreadPoolExecutor(WORKERS) as pool:
        found = dict(zip(sequences, pool.map(differs, sequences.values()), strict=True))
    failed = [seed for seed, difference in found.items() if difference is not None]
    assert not failed, f"seeds {failed}:\n{report(*shrink(sequences[failed[0]], found[failed[0]], differs))}"
