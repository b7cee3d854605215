"""Real producers with default settings, while the leaders of a healthy cluster are replaced."""

import pytest

from benchmarks.failures.planned.trial import CHANGES, run, tally
from tests.support.cluster import running_cluster

ROUNDS = {"elections": 6, "restarts": 1}


@pytest.mark.parametrize("change", CHANGES)
def test_no_acknowledged_record_is_lost_or_stored_twice(tmp_path, chroot, change):
    with running_cluster(["odradek"] * 3, tmp_path, chroot) as cluster:
        tallies = run(cluster, CHANGES[change], ROUNDS[change], ["aiokafka", "librdkafka", "newcomers"])
    assert {client: (each.lost, each.stored_twice) for client, each in tallies.items()} == dict.fromkeys(
        tallies, (0, 0)
    )
    assert min(each.acknowledged for each in tallies.values()) > 200


def test_the_tally_finds_each_kind_of_harm():
    printed = "0 0 10.0\n1 0 10.5\n2 1 10.6\n3 0 12.5\n4 0 12.75\n"
    found = tally(printed, {0: [b"0", b"3", b"1", b"0"], 1: [b"2"]}, [10, 12, 13])
    assert vars(found) == {"acknowledged": 5, "lost": 1, "stored_twice": 1, "out_of_order": 1, "gaps_ms": [2000, 250]}
