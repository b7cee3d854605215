"""A stopped cluster is copied for a rehearsal, and both run on one store."""

import shutil
import time

import pytest

from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.tiering import folder_settings, local_start
from tests.tiering.test_recoveries import TOPIC, Site, site  # noqa: F401

STILL_S = 8
"""Longer than a broker waits for a twin, with the delay of a deletion."""


def contents(store):
    return {path: path.read_bytes() for top in ("manifests", "data") for path in store.glob(f"{top}/**/*.*")}


@pytest.fixture
def twins(site, zookeeper, tmp_path):  # noqa: F811
    """Both are stopped."""
    original = site().create().fill().fill()
    original.first.stop()
    cluster = Cluster(["odradek"], tmp_path / "copy", f"{zookeeper}/{tmp_path.name}", folder_settings(original.store))
    copy = Site(cluster, original.store)
    copy.restore(original.znodes())
    shutil.copytree(original.first.data, copy.first.data)
    copy.values = list(original.values)
    yield original, copy
    cluster.kill()


ACTS = {
    "deletion": lambda copy: copy.cluster.delete_topic(TOPIC),
    "retention": lambda copy: copy.configure(retention_bytes="1"),
    "disabling": lambda copy: copy.configure(remote_storage_enable="false", remote_log_delete_on_disable="true"),
}


@pytest.mark.parametrize("act", ACTS)
def test_the_copy_takes_nothing_from_an_idle_original(twins, act):
    original, copy = twins
    original.cluster.start()
    assert original.stored() == original.values
    data = original.data()
    copy.cluster.start()
    ACTS[act](copy)
    time.sleep(STILL_S)
    assert set(data) <= set(original.data())
    original.restart()
    assert original.stored() == original.values
    assert copy.advice("accept") == original.advice("accept")


def test_both_keep_still_until_the_copy_is_stopped_and_that_is_accepted(twins):
    original, copy = twins
    copy.cluster.start()
    original.cluster.start()
    for each in twins:
        each.advice("accept")
    before, starts = contents(original.store), [local_start(each.first, TOPIC) for each in twins]
    for each in twins:
        each.fill(is_tiered=False)
    assert [original.remote("accept", *topic).code for topic in ((), (TOPIC,))] == [130, 130]
    time.sleep(STILL_S)
    assert (contents(original.store), [local_start(each.first, TOPIC) for each in twins]) == (before, starts)

    copy.first.stop()
    assert original.remote(*original.advice("accept"), "--force").code == 0
    assert "No cluster has met a copy" in (again := original.remote("accept")).out + again.err
    eventually(lambda: original.health().code == 0, lambda: original.health().out)
    assert original.fill().stored() == original.values
    original.cluster.delete_topic(TOPIC)
    eventually(lambda: not original.data())
