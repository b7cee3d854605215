"""What an archive keeps beside its records, with real brokers and registries, and without Spark."""

import uuid

import pytest

import odradek
from odradek.copying.groups import Group, set_positions
from odradek.copying.settings import apply_settings
from odradek.copying.subjects import Subjects
from odradek.network.client.group_offsets import commit_offsets
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.jobs.backup.catalog import Commit, surveyed
from odradek.spark_jobs.jobs.backup.levels import current_levels
from odradek.spark_jobs.jobs.backup.schemas import Schemas, import_schemas
from odradek.spark_jobs.options.connection import open_cluster
from odradek.spark_jobs.options.read import ReadOptions
from odradek.timer.clock import SystemClock

MONEY = {"schema": '{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}'}
ORDER = {
    "schema": '{"type":"record","name":"Order","fields":[{"name":"total","type":"Money"}]}',
    "references": [{"name": "Money", "subject": "money", "version": 1}],
}
MARKER = '{"records": 3, "checksum": 4, "tasks": 1}'


@pytest.fixture(scope="module")
def old():
    with odradek.Cluster(schema_registry=True) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def new():
    with odradek.Cluster(schema_registry=True, security="SASL_PLAINTEXT") as cluster:
        yield cluster


def prefix(number):
    return f"{number:010X}"


def survey(options, topic, catalog):
    read = ReadOptions.parse({**options, "subscribe": topic}, streaming=True)
    with ClusterMetadata(read) as cluster:
        return surveyed(cluster, read, catalog, {}, SystemClock())


def login(cluster, user):
    config = cluster.client_config_of(user)
    jaas = f'username="{user}" password="{config["sasl.password"]}"'
    return {
        "kafka.bootstrap.servers": cluster.bootstrap_servers,
        "kafka.security.protocol": "SASL_PLAINTEXT",
        "kafka.sasl.mechanism": "SCRAM-SHA-512",
        "kafka.sasl.jaas.config": f"org.apache.kafka.common.security.scram.ScramLoginModule required {jaas};",
    }


def test_schemas_keep_their_ids(old, new):
    source = RegistryAdmin(old.schema_registry.url)
    target = RegistryAdmin(new.schema_registry.url, "admin", new.client_config["sasl.password"])
    for subject, content in [("other", {"schema": '"int"'}), ("money", MONEY), ("a", ORDER), ("orders-value", ORDER)]:
        source.register(subject, content)
    source.register("orders-key", {"schema": '"string"'})
    guid = "01" + uuid.UUID(source._id(4)["guid"]).hex.upper()
    source.delete("orders-key", 1)
    schemas = Schemas()
    schemas.add({"orders": {prefix(3): True, guid: True, prefix(77): True, prefix(88): False}}, source)
    assert schemas.lacks(["orders"]) == ["the schemas of topic orders (id 77): the registry has no such schema"]
    versions = schemas.of_topics(["orders"])
    assert sorted(each[:3] for each in versions) == [("money", 1, 2), ("orders-key", 1, 4), ("orders-value", 1, 3)]
    assert [import_schemas(target, Subjects(versions, schemas.deleted), {}) for _ in range(2)] == [3, 0]
    assert [target.by_id(number) for number in (3, 4)] == [source.by_id(number) for number in (3, 4)]
    assert target.subjects() == ["money", "orders-value"]
    assert target.register("orders-value", ORDER) == 3
    # The id 1 is free in the target, and 5 is not.
    assert target.register("refunds-value", {"schema": '"long"'}) == source.register("b", {"schema": '"bytes"'}) == 5
    schemas.add({"clash": {prefix(1): True, prefix(5): True}}, source)
    with pytest.raises(RegistryError, match="the id 5 belongs to another schema"):
        import_schemas(target, Subjects(schemas.of_topics(["clash"])), {})
    assert "other" not in target.subjects()


def test_topics_that_share_a_schema_keep_their_own_subjects(old):
    source, context = RegistryAdmin(old.schema_registry.url, subject=":.shared:"), ":.shared:"
    (number,) = {source.register(f"{topic}-value", MONEY) for topic in ("paid", "owed")}
    schemas = Schemas()
    for topic in ("paid", "owed"):
        schemas.add({topic: {prefix(number): True}}, source)
    assert [each.subject for each in schemas.of_topics(["owed"])] == [f"{context}owed-value"]
    assert len(schemas.of_topics(["paid", "owed"])) == 2


def test_a_recovered_registry_refuses_what_the_old_one_refused():
    def levels():
        return [registry.config(each, inherited=True)["compatibility"] for each in ("", *subjects)]

    subjects = ["orders-key", "orders-value"]
    with odradek.Cluster(schema_registry=True) as cluster:
        registry, schemas = RegistryAdmin(cluster.schema_registry.url), Schemas()
        ids = [registry.register(subjects[0], MONEY), registry.register(subjects[1], {"schema": '"int"'})]
        registry.set_config("", {"compatibility": "FULL"})
        registry.set_config("orders-key", {"compatibility": "FORWARD"})
        schemas.add({"orders": {prefix(each): True for each in ids}}, registry)
        versions, archived = schemas.of_topics(["orders"]), current_levels(registry, subjects)

        cluster.reset()
        assert current_levels(registry, subjects) == {}
        assert import_schemas(registry, Subjects(versions), archived) == 2
        assert levels() == ["FULL", "FORWARD", "FULL"]
        with pytest.raises(RegistryError, match="incompatible"):
            registry.register("orders-value", {"schema": '"long"'})

        # A registry that is in use keeps its default, and the levels of its subjects.
        cluster.reset()
        import_schemas(registry, Subjects(versions[:1]), {})
        import_schemas(registry, Subjects(versions), archived)
        assert levels() == ["BACKWARD", "BACKWARD", "FULL"]


def test_positions_and_settings_outlive_their_topic(old):
    options = {"kafka.bootstrap.servers": old.bootstrap_servers}
    old.create_topic("prices", partitions=2, config={"cleanup.policy": "compact"})
    with open_cluster(options) as client:
        commit_offsets(client, "billing", {("prices", 1): (4, "a note")})
        commit_offsets(client, "odradek-sink", {("prices", 0): (1, MARKER)})
        set_positions(client, Group("workers", is_share=True), {("prices", 0): (0, "")})
        catalog, lacks = survey(options, "prices", {})
        assert (lacks, catalog["prices"].partitions, catalog["prices"].settings["cleanup.policy"]) == ([], 2, "compact")
        assert catalog["prices"].commits == [
            Commit("billing", False, 1, 4, "a note"),
            Commit("workers", True, 0, 0, ""),
        ]
        old.delete_topic("prices")
        assert survey(options, "prices", catalog)[0] == catalog
        old.create_topic("prices")
        assert survey(options, "prices", catalog)[0] == catalog
        assert list(apply_settings(client, "prices", {"segment.ms": "77777", "of.another.broker": "1"})) == [
            "of.another.broker"
        ]
        assert survey(options, "prices", {})[0]["prices"].settings["segment.ms"] == "77777"


def test_a_login_is_told_what_it_may_not_read(new):
    new.create_topic("clicks")
    catalog, lacks = survey(login(new, "bob"), "clicks", {})
    assert (catalog["clicks"].partitions, catalog["clicks"].settings) == (1, None)
    assert lacks == [
        "the committed offsets of groups that this login may not describe, if there are any",
        "the current settings of topic clicks: TOPIC_AUTHORIZATION_FAILED",
    ]
