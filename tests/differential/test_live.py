"""Odradek against a running Apache Kafka 4.4.0."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.differential import brokers
from tests.differential.comparing import WORKERS, compare, report, shrink
from tests.differential.running import run
from tests.differential.sequences import THEMES, generate
from tests.differential.session import Session
from tests.differential.steps import cluster, transactions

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


@pytest.mark.parametrize("name", ["ours", "apache"])
def test_concurrent_sessions_get_the_errors_of_their_own_request_versions(request, name):
    broker = request.getfixturevalue(name)

    def errors(_):
        with contextlib.closing(Session(broker)) as session:
            cluster.create_topics(session, x=1)
            transactions.init_producer(session, "p", 1)
            found = set()
            for _ in range(50):
                transactions.produce(session, "p", partition="x0", adds=False)
                found.add(("Produce 11", session.seen[-1]["responses"][0]["partition_responses"][0]["error_code"]))
                transactions.send_offsets(session, "p", slot=None, partitions="x0", offset=1, adds=False)
                found.add(("TxnOffsetCommit 3", session.seen[-1]["topics"][0]["partitions"][0]["error_code"]))
            return found

    with ThreadPoolExecutor(WORKERS) as pool:
        found = set().union(*pool.map(errors, range(WORKERS)))
    assert found == {("Produce 11", "TRANSACTION_ABORTABLE"), ("TxnOffsetCommit 3", "INVALID_TXN_STATE")}
