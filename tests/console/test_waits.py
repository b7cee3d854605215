"""A partition that waits for a replica, in the console and in the commands."""

import shutil

import pytest
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.commands import run
from tests.support.polling import eventually

pytestmark = pytest.mark.without_kafka4


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    """Broker 0 was the last in-sync replica, and has returned empty before broker 1."""
    directory, http = tmp_path_factory.mktemp("waits"), {0: {"odradek.http.port": str(free_ports(1)[0])}}
    with running_cluster(["odradek"] * 2, directory, f"{zookeeper}/console-waits", None, http) as made:
        last, other = made.brokers
        made.create_topic("orders", [(0, 1)], min_isr=2)
        assert not wire.produce(last, "orders", wire.batch([b"kept"])).error_code
        assert (other.stop(), last.stop()) == (0, 0)
        shutil.rmtree(last.data)
        last.start()
        made.wait_ready()
        yield made


def test_the_console_says_what_the_commands_say(cluster, visit):
    def ask(*arguments):
        return run(*arguments, "--json", "-b", cluster.brokers[0].address).json

    (wait,) = eventually(lambda: [each for each in ask("cluster", "health")["waiting"] if each["last_known_replicas"]])
    assert wait["text"].startswith("orders-0 waits for broker 1: broker 0 may have lost records. Start the")
    (partition,) = ask("topics", "describe", "orders")[0]["partitions"]
    assert (partition["leader"], partition["eligible_replicas"], partition["last_known_replicas"]) == (None, [1], [0])
    for address in ("/", "/topics/orders"):
        note = visit.open(address).locator(".note", has_text="waits for")
        expect(note).to_contain_text(wait["text"].replace("`", ""))
        expect(note.locator("code")).to_have_text("odradek elect-leaders --type unclean --topic orders --partition 0")
    cluster.brokers[1].start()
    expect(note).to_have_count(0)
