"""`brokers decommission` with several brokers, and beside one that has been emptied."""

import json

from odradek import Cluster
from tests.support.commands import run


def test_an_emptied_broker_is_not_filled_without_a_word():
    with Cluster(4) as cluster:
        cluster.create_topic("t", 8, 2)

        def decommission(*arguments):
            done = run("brokers", "decommission", *arguments, "-b", cluster.bootstrap_servers)
            assert done.code == 0, done
            return done

        def planned(*arguments):
            done = decommission(*arguments, "--dry-run")
            return {broker for each in json.loads(done.out)["partitions"] for broker in each["replicas"]}, done.err

        decommission("3")
        used, warnings = planned("2")
        assert used == {0, 1}
        assert "no replica moves to the empty broker 3" in warnings
        assert 3 in planned("2", "--fill-empty")[0]
        used, warnings = planned("1", "2")
        assert used == {0, 3}
        assert "replicas move to the empty broker 3" in warnings
        assert decommission("2", "3").out.count("It is safe to stop") == 2
        assert planned("0", "--fill-empty")[0] >= {1, 2, 3}
