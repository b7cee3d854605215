"""One call hangs, or the disks of several brokers do."""

import pytest

from tests.simulation.real.hung_calls import STALL_MS, failures, hanging_site, send
from tests.simulation.real.scripted_site import TP
from tests.support import wire


@pytest.mark.system
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("fails", [False, True])
def test_each_watched_call_hangs_in_turn(tmp_path, fails):
    found = dict(failures(tmp_path, fails=fails))
    assert len(found) > 25
    assert {place: error for place, error in found.items() if error} == {}


@pytest.mark.parametrize(
    ("stalled", "leader", "isr"), [((2, 3), 1, {1, 2, 3}), ((1, 2, 3), 1, {1, 2, 3}), ((1, 2), 3, {2, 3})]
)
def test_a_stalled_replica_leaves_only_if_that_helps(tmp_path, stalled, leader, isr):
    with hanging_site(tmp_path) as (site, calls):
        site.cluster.runtime.run_for(2_500)  # until the records are no longer fresh
        directories = tuple(site.log(number).parent_dir for number in stalled)
        calls.hangs = lambda path, place: path.startswith(directories) and "FileRecords._walk" in place
        for number in stalled:
            send(site, number, wire.fetch_request(TP.topic, 1), 11)
        site.cluster.runtime.run_for(STALL_MS + 3_000)
        assert all(site.log(n).env.disks[site.log(n).parent_dir].state.is_stalled for n in stalled)
        assert (site.state.leader, set(site.state.isr)) == (leader, isr)
        site.produce(2)
        calls.over.set()
        site.check_whole(1, 2, 3)
