"""The waits of many partitions for a leader end one after the other."""

from odradek.controller.elections.eligibility import Verdict


def test_waits_that_end_while_the_controller_is_busy_share_one_event(cluster):
    for _ in range(2):
        for _ in range(20):
            cluster.context.ballots.come_back(Verdict(wait_ms=1))
            cluster.clock.advance(2)
            cluster.scheduler.tick()
        assert cluster.controller.events.waiting() == ["ElectionWaitEnded"]
        cluster.settle()
