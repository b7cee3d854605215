"""`odradek features`: the one switch for everything of Kafka 4, on clusters that run."""

from __future__ import annotations

import pytest

from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from odradek.network.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.network.socket_wrappers import ConnectionFailed
from tests.site.test_site import commands_in
from tests.support import wire
from tests.support.cluster import ROOT, running_cluster
from tests.support.commands import run
from tests.support.kafka4 import KAFKA4, SETTINGS
from tests.support.polling import eventually
from tests.support.releases import CLOSING_RELEASE, run_from, source_of
from tests.support.share_member import ShareMember, new_group

pytestmark = pytest.mark.without_kafka4

SWITCH = "odradek features enable kafka4"


def features(cluster, *arguments, **options):
    return run("features", *arguments, "-b", cluster.running[0].address, **options)


def update(cluster, name, level, upgrade_type=1):
    wanted = FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=upgrade_type)
    with cluster.client() as client:
        response = client.call_controller(UpdateFeaturesRequest(feature_updates=[wanted]))
    result = response.results[0] if response.results else response
    return result.error_code, result.error_message


def finalized(broker):
    return {each.name: each.max_version_level for each in wire.call(broker, wire.ASK_VERSIONS, 4).finalized_features}


def newest_produce(broker):
    return {each.api_key: each.max_version for each in wire.call(broker, wire.ASK_VERSIONS, 4).api_keys}[ApiKey.PRODUCE]


def test_an_existing_cluster_gets_the_feature_by_the_command_alone(tmp_path, zookeeper):
    with running_cluster(["odradek"] * 2, tmp_path, f"{zookeeper}/features", SETTINGS) as cluster:
        first, second = cluster.brokers
        second.stop()
        second.settings |= KAFKA4 | {"inter.broker.protocol.version": "3.6"}
        run_from(second, source_of(CLOSING_RELEASE, tmp_path / "source"))
        second.start()
        second.wait_listening()
        cluster.wait_ready()
        assert (finalized(second), newest_produce(first)) == ({}, 11)

        refused = wire.call(first, ShareGroupHeartbeatRequest(group_id="g", member_id="m"), 1)
        assert (refused.error_code, SWITCH in refused.error_message) == (ErrorCode.UNSUPPORTED_VERSION, True)
        eventually(lambda: SWITCH in first.log_tail(), "a log line that names the switch")
        assert SWITCH in update(cluster, "share.version", 1)[1]

        assert features(cluster, "list", "--output", "json").json == [
            {"feature": "kafka4", "enabled": False, "unsupported_by": [1]},
            {"feature": "tiered-storage", "enabled": False, "unsupported_by": [0, 1]},
        ]
        lacking = features(cluster, "enable", "kafka4", "--force")
        assert (lacking.code, "do not support it: 1." in lacking.err) == (1, True)
        assert "do not support it: 1." in update(cluster, "kafka4", 1)[1]

        second.stop()
        cluster.wait_ready()
        warnings = features(cluster, "enable", "kafka4", "--dry-run").err
        assert "cannot be disabled again" in warnings
        assert "share.coordinator.state.topic.replication.factor" in warnings
        assert features(cluster, "enable", "kafka4", stdin=b"n\n").code == 130
        assert finalized(first) == {}
        with wire.connected(first) as before:
            before.call(wire.ASK_VERSIONS, 4)
            assert features(cluster, "enable", "kafka4", stdin=b"y\n").out.endswith("Enabled kafka4.\n")
            with pytest.raises(ConnectionFailed):
                before.call(wire.ASK_VERSIONS, 4)
        assert finalized(first) == {"kafka4": 1, "group.version": 1, "share.version": 2, "transaction.version": 2}
        assert newest_produce(first) == 13
        assert features(cluster, "enable", "kafka4").out == "kafka4 is already enabled.\n"
        assert update(cluster, "share.version", 2)[0] == ErrorCode.NONE
        assert update(cluster, "kafka4", 0, upgrade_type=3)[0] == ErrorCode.INVALID_UPDATE_VERSION

        topic = cluster.create_topic()
        wire.produce(first, topic, wire.batch([b"job"]))
        member = ShareMember(first, new_group(first), topic)
        assert member.acquire() == [(0, 0, 1)]
        member.close()

        run_from(second, ROOT)
        second.start()
        cluster.wait_ready()
        assert finalized(second) == finalized(first)


@pytest.mark.system
def test_apache_kafka_blocks_the_feature_and_cannot_return(tmp_path, zookeeper):
    with running_cluster(["odradek", "kafka"], tmp_path, f"{zookeeper}/features-mixed") as cluster:
        refused = features(cluster, "enable", "kafka4", "--force")
        assert (refused.code, "do not support it: 1." in refused.err) == (1, True)
        cluster.brokers[1].stop()
        cluster.wait_ready()
        assert features(cluster, "enable", "kafka4", "--force").code == 0
        cluster.brokers[1].fail_to_start()
        assert "kafka4" in cluster.brokers[1].log_tail(400)


def test_the_commands_of_the_manual(tmp_path, zookeeper):
    with running_cluster(["odradek"], tmp_path, f"{zookeeper}/features-manual") as cluster:
        done = [features(cluster, *line.split()[2:]) for line in commands_in(ROOT / "docs" / "kafka" / "kafka-4.md")]
        assert [(each.code, each.out.split()[-2:]) for each in done[:2]] == [
            (0, ["be", "enabled."]),
            (0, ["Enabled", "kafka4."]),
        ]
        assert (done[2].code, "kafka4" in done[2].out, "kafka4" in finalized(cluster.brokers[0])) == (0, True, True)
