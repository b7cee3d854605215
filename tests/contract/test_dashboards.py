"""The series that dashboards use, on two brokers with replication, quotas and a consumer group.

The tests of `scrapes` run on Apache Kafka under the JMX exporter too. Kafka's half compares the two whole scrapes.
"""

import contextlib

import pytest

from odradek.dev.ports import free_ports
from odradek.network.client.group_offsets import commit_offsets
from tests.installation.interface import dashboard_series
from tests.reference import jmx_exporter
from tests.support import wire
from tests.support.classic_member import ClassicMember
from tests.support.cluster import Cluster
from tests.support.dashboard_load import (
    CLIENT,
    COMMITTED,
    GROUP,
    ODD_CLIENT,
    RECORDS,
    SETTINGS,
    TOPIC,
    USER,
    load,
    named,
    scrape,
)
from tests.support.polling import eventually

FETCHER_LAG = "kafka_server_fetcherlagmetrics_consumerlag"
MISSING = "odradek_consumergroup_lag_missing_offsets"
# Their values differ between runs: a port, a directory, and the errors met while a topic is being created.
OF_ONE_RUN = ("brokerPort", "logDirectory", "error")
OFFSETS_TOPIC = ("topic", "__consumer_offsets")


@contextlib.contextmanager
def loaded(kind, zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp(f"dashboards-{kind}")
    cluster = Cluster([kind] * 2, directory, f"{zookeeper}/{directory.name}", SETTINGS)
    if kind == "kafka":
        ports = [jmx_exporter.export(broker) for broker in cluster.brokers]
    else:
        ports = free_ports(2)
        for broker, port in zip(cluster.brokers, ports, strict=True):
            broker.settings |= {"odradek.http.port": str(port), "odradek.metrics.format": "jmx-exporter"}
    try:
        cluster.start()
        load(cluster, ports)
        yield cluster, ports
    finally:
        cluster.kill()


@pytest.fixture(scope="module")
def odradek(zookeeper, tmp_path_factory):
    with loaded("odradek", zookeeper, tmp_path_factory) as running:
        yield running


@pytest.fixture(scope="module")
def scrapes(request, zookeeper, tmp_path_factory):
    """The samples of each broker."""
    if request.param == "odradek":
        return [scrape(port) for port in request.getfixturevalue("odradek")[1]]
    with loaded("kafka", zookeeper, tmp_path_factory) as (_, ports):
        return [scrape(port) for port in ports]


def merged(ports):
    return {sample: value for port in ports for sample, value in scrape(port).items()}


def of_group(ports, name, group):
    """The value by partition, or by None for a series without one. Only one broker may show it."""
    found = [each for port in ports for each in named(scrape(port), name) if each[0]["consumergroup"] == group]
    values = {int(labels["partition"]) if "partition" in labels else None: value for labels, value in found}
    assert len(values) == len(found)
    return values


def comparable(samples):
    found = set()
    for name, labels in samples:
        # The partitions of the offsets topic are placed at random.
        varying = (*OF_ONE_RUN, "partition") if OFFSETS_TOPIC in labels else OF_ONE_RUN
        if name.startswith("kafka_"):
            found.add((name, frozenset((label, "" if label in varying else value) for label, value in labels)))
    return found


def is_documented_gap(name, labels, theirs):
    """The section "Series without a counterpart" of docs/monitoring/metrics.md."""
    if name.startswith("kafka_network_requestmetrics_"):
        count = "kafka_network_requestmetrics_totaltimems_count_total"
        return theirs.get((count, frozenset({("request", labels.get("request"))}))) == 0
    if name.startswith("kafka_server_quota_"):
        return "user" not in labels and labels["clientId"].strip('"') not in (CLIENT, ODD_CLIENT)
    return labels.get("delayedOperation") in ("AlterAcls", "RemoteFetch")


@pytest.mark.parametrize("scrapes", ["odradek", "kafka"], indirect=True)
class TestOnBoth:
    def test_a_follower_shows_its_lag_for_each_partition_that_it_fetches(self, scrapes):
        for follower, samples in enumerate(scrapes):
            leader = 1 - follower
            labels = {"clientId": f"ReplicaFetcherThread-0-{leader}", "topic": TOPIC, "partition": str(leader)}
            assert [each for each in named(samples, FETCHER_LAG) if each[0]["topic"] == TOPIC] == [(labels, 0)]

    @pytest.mark.parametrize(
        ("name", "resources"),
        [
            ("byte_rate", {"Produce", "Fetch"}),
            ("request_time", {"Request"}),
            ("mutation_rate", {"ControllerMutation"}),
            ("tokens", {"ControllerMutation"}),
            ("throttle_time", {"Produce", "Fetch", "Request", "ControllerMutation"}),
        ],
    )
    def test_quotas(self, scrapes, name, resources):
        found = [labels for samples in scrapes for labels, _ in named(samples, f"kafka_server_quota_{name}")]
        assert {labels["resource"] for labels in found} == resources
        entities = (
            {"clientId": CLIENT},
            {"clientId": f'"{ODD_CLIENT}"'},
            {"user": USER},
            {"user": USER, "clientId": CLIENT},
        )
        wanted = [{"resource": resource, **entity} for resource in resources for entity in entities]
        assert [labels for labels in wanted if labels not in found] == []

    def test_quantiles_and_counts(self, scrapes):
        name = "kafka_network_requestmetrics_totaltimems"
        quantiles = {labels["quantile"] for labels, _ in named(scrapes[0], name)}
        assert quantiles == {"0.50", "0.75", "0.95", "0.98", "0.99", "0.999"}
        assert scrapes[0][f"{name}_count_total", frozenset({("request", "Produce")})] > 0


@pytest.mark.parametrize("scrapes", ["kafka"], indirect=True)
def test_every_series_of_the_exporter_is_served(scrapes, odradek):
    """Either broker may be the controller or the coordinator, so both are taken together."""
    theirs = {sample: max(each.get(sample, 0) for each in scrapes) for samples in scrapes for sample in samples}
    wanted = {sample for sample in comparable(theirs) if not is_documented_gap(sample[0], dict(sample[1]), theirs)}
    assert len(wanted) > 1000

    def missing():
        return sorted((name, sorted(labels)) for name, labels in wanted - comparable(merged(odradek[1])))

    eventually(lambda: not missing(), missing, timeout_s=30)


def test_the_documented_series_are_served(odradek):
    assert len(dashboard_series()) > 10
    eventually(lambda: dashboard_series() <= {name for name, _ in merged(odradek[1])}, "all documented series")


def test_the_lowest_fetch_rate_is_that_of_the_fetcher(odradek):
    name = "kafka_server_replicafetchermanager_minfetchrate"
    eventually(lambda: named(scrape(odradek[1][0]), name)[0][1] > 0, "a fetch rate")


def test_group_lag_covers_the_partitions_of_both_leaders(odradek):
    _, ports = odradek
    lag = {partition: RECORDS - offset for partition, offset in COMMITTED.items()}
    eventually(lambda: of_group(ports, "kafka_consumergroup_lag", GROUP) == lag, "the lag")
    assert of_group(ports, "kafka_consumergroup_lag_sum", GROUP) == {None: sum(lag.values())}
    assert of_group(ports, "kafka_consumergroup_current_offset", GROUP) == COMMITTED
    assert of_group(ports, "kafka_consumergroup_members", GROUP) == {None: 0}


def test_lag_follows_records_commits_and_members(odradek):
    cluster, ports = odradek
    topic, group = "one", 'a "quoted"\\ group\n'
    cluster.create_topic(topic, [[0], [1], [0], [1]])

    def commit(offset):
        with cluster.client() as client:
            assert not any(commit_offsets(client, group, {(topic, n): (offset, "") for n in (0, 1)}).values())

    def wait_for(name, values):
        eventually(lambda: of_group(ports, f"kafka_consumergroup_{name}", group) == values, f"{name} {values}")

    commit(0)
    for partition, broker in enumerate(cluster.brokers):
        wire.produce(broker, topic, wire.batch([b"v"] * (5 + partition)), partition=partition)
    wait_for("lag", {0: 5, 1: 6})
    commit(5)
    wait_for("lag", {0: 0, 1: 1})
    with cluster.client() as client:
        coordinator = cluster.brokers[client.coordinator(group).id]
    with wire.connected(coordinator) as connection:
        member = ClassicMember(connection, group)
        member.make_stable()
        wait_for("members", {None: 1})
        assert member.leave() == 0


def test_a_leader_that_does_not_answer_costs_only_the_lag_of_its_partitions(odradek):
    cluster, ports = odradek
    with cluster.client() as client:
        coordinator = client.coordinator(GROUP).id
    own, other = [ports[coordinator]], cluster.brokers[1 - coordinator]
    lag = {coordinator: RECORDS - COMMITTED[coordinator]}
    other.pause()
    try:
        eventually(lambda: of_group(own, "kafka_consumergroup_lag", GROUP) == lag, "the local lag alone")
        assert of_group(own, "kafka_consumergroup_current_offset", GROUP) == COMMITTED
        assert scrape(own[0])[MISSING, frozenset({("reason", "unavailable")})] >= 1
    finally:
        other.resume()
