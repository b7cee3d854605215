"""What is normal for a moment is not warned of, unless it lasts. Broker 1 leads, and broker 4 is the controller."""

from tests.simulation.planned.test_drains import site as site


def test_a_fenced_follower_warns_once_if_the_controller_does_not_tell_it(site):
    site.cluster.cut("broker-4", "broker-3")
    site.stop(2)
    site.pause(2_000)
    assert "suspended" not in site.caplog.text
    assert "waited over" not in site.caplog.text
    site.pause(45_000)
    assert site.caplog.text.count("1 partitions have waited over 10 s for the controller") == 1


def test_a_partition_whose_brokers_were_stopped_is_warned_of_when_they_stay_away(site):
    site.stop(2, 3, 1)
    site.pause(20_000)
    assert (site.state.leader, "No leader was elected" in site.caplog.text) == (-1, False)
    site.pause(11_000)
    assert site.caplog.text.count("No leader was elected") == 1


def test_a_stopping_leader_without_a_successor_is_warned_of_when_it_stays_away(site):
    site.isolate_leader()
    site.pause(60_000)
    assert site.state.isr == (1,)
    site.stop(1)
    assert "No leader was elected" not in site.caplog.text
    site.pause(31_000)
    assert site.caplog.text.count("No leader was elected") == 1


def test_it_is_not_warned_of_when_they_return(site):
    site.stop(2, 3, 1)
    site.start(2, 3, 1)
    site.pause(31_000)
    assert "No leader was elected" not in site.caplog.text
