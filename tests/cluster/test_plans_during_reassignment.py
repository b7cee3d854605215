"""Commands that plan from metadata, while a throttle holds a reassignment in progress."""

import json
import os

from odradek.cli.replicas import mover, reassignment_throttles
from odradek.client.placement.replicas import ongoing
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsResponse
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.spark_jobs.jobs.reassignment_plan import read_cluster
from tests.support import commands
from tests.support.polling import eventually


def test_plans_start_from_the_target(make_cluster, tmp_path, monkeypatch):
    cluster = make_cluster(["odradek"] * 3, settings={"replica.fetch.max.bytes": "100000"})

    def run(*arguments):
        done = commands.run(*map(str, arguments), "-b", cluster.bootstrap)
        assert done.code == 0, done
        return done

    def replicas(text):
        return [each["replicas"] for each in json.loads(text)["partitions"]]

    def move(target, *options):
        (tmp_path / "plan").write_text(json.dumps({"partitions": [{"topic": "t", "partition": 0, "replicas": target}]}))
        return run("reassign", "execute", tmp_path / "plan", *options)

    cluster.create_topic("t", replication_factor=2)
    move([0, 1], "--wait")
    lines = b"\n".join(os.urandom(25_000).hex().encode() for _ in range(100))
    assert commands.run("produce", "t", "-b", cluster.bootstrap, stdin=lines).code == 0
    move([0, 2], "--throttle", 1)
    with cluster.client() as client:
        eventually(lambda: len(client.metadata().topics["t"].partitions[0].replicas) == 3, "the new replica")
        during = client.call_any(MetadataRequest(topics=None))

        generated = run("reassign", "generate", "--all", "--broker-list", "1,2", "--output", tmp_path / "new")
        assert [sorted(each) for each in replicas((tmp_path / "new").read_text())] == [[1, 2]]
        assert "reassignments are in progress for t-0" in generated.err
        assert [each.replicas for each in read_cluster(client, {}, None)[1]] == [[0, 2]]
        assert "ReplicationFactor: 2\t" in run("topics", "describe", "t").out
        assert [sorted(each) for each in replicas(run("brokers", "decommission", 0, "--dry-run").out)] == [[1, 2]]
        assert replicas(run("brokers", "decommission", 1, "--dry-run").out) == []
        assert list(ongoing(client)) == [("t", 0)]

    # The move ends while the command waits for it, and then a broker serves the metadata from before its end.
    stale, watch, call_any = [], mover.watch, ClusterClient.call_any

    def finish(*arguments):
        with cluster.client() as other:
            reassignment_throttles.clear_brokers(other)
        watch(*arguments)
        stale.extend([during] * 3)

    def lagging(self, request, *arguments, **options):
        if stale and isinstance(request, MetadataRequest) and request.topics is None:
            return stale.pop()
        return call_any(self, request, *arguments, **options)

    monkeypatch.setattr(mover, "watch", finish)
    monkeypatch.setattr(ClusterClient, "call_any", lagging)
    assert "safe to stop" in run("brokers", "decommission", 1).out
    assert not stale
    assert [each["replicas"] for each in run("topics", "describe", "t", "--json").json[0]["partitions"]] == [[0, 2]]


def test_a_user_who_may_not_list_reassignments_still_gets_a_plan(make_cluster, monkeypatch):
    cluster = make_cluster(["odradek"])
    cluster.create_topic("t")
    denied = ListPartitionReassignmentsResponse(error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
    monkeypatch.setattr(ClusterClient, "call_controller", lambda *_: denied)
    done = commands.run("reassign", "generate", "--all", "-b", cluster.bootstrap)
    assert done.code == 0, done
    assert "needs Describe on the cluster" in done.err
