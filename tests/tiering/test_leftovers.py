"""A replica that is reassigned while its broker is down leaves that broker's disk when it returns."""

import pytest

from tests.support.polling import eventually
from tests.support.replication import read_back, wait_in_sync
from tests.support.tiering import TIERED_TOPIC, folder_settings, wait_tiered, write


@pytest.mark.parametrize("config", [TIERED_TOPIC, {}], ids=["tiered", "local"])
def test_a_returning_broker_deletes_its_leftover_replica_and_no_other(make_cluster, tmp_path, config):
    cluster = make_cluster(["odradek"] * 2, settings=folder_settings(tmp_path / "store"))
    leader, away = cluster.brokers
    for topic in ("moved", "kept"):
        cluster.create_topic(topic, [[0, 1]], min_isr=2, configs=config)
    values = write(leader, "moved", 40)
    away.stop()
    cluster.reassign("moved", 0, [0])
    values += write(leader, "moved", 40, "later")
    if config:
        wait_tiered([leader], "moved", 60)
    away.start()
    cluster.wait_ready()
    wait_in_sync(cluster, "kept")

    eventually(lambda: not any(away.data.glob("moved-*")), "the deletion of the leftover", 40)
    assert (away.data / "kept-0").exists()
    assert read_back(cluster, "moved", 1) == {0: values}
