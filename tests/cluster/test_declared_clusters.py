"""A cluster file sets up `odradek dev`, `Cluster` and the fixtures, and its short forms suffice for real clients."""

import asyncio
import json
import subprocess
import textwrap
from contextlib import closing

import aiokafka
import kafka
import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from grpc_tools import protoc

from odradek import Cluster, ClusterError
from odradek.cluster_file.reading import read_files
from tests.cluster.test_pytest_plugin import run_pytest
from tests.support.cluster_files import Applier
from tests.support.polling import eventually
from tests.support.terminals import Output, running_command

FILES = {
    "money.proto": 'syntax = "proto3"; message Money { int64 cents = 1; }',
    "invoice.proto": 'syntax = "proto3"; import "money.proto"; message Invoice { Money total = 1; }',
    "order.avsc": '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}',
    "cluster.yaml": """
        topics:
          orders:
            partitions: 2
            replication-factor: 3
            configs: {min.insync.replicas: 2, retention.ms: 30d}
            value-schema: order.avsc
          invoices:
            value-schema: {schema: invoice.proto, references: {money.proto: money.proto}}
          plain:
          results:
        subjects: {money.proto: money.proto}
        groups: {billing: {configs: {consumer.session.timeout.ms: 50s}}}
        users:
          shop: {password: {env: SHOP_PASSWORD}, produces: [orders, invoices]}
          audit: {consumes: {topics: [orders, invoices]}}
          writer: {password: {env: UNSET}, produces: [plain]}
          "reader/1": {consumes: {topics: [plain], groups: [reader-*]}}
          billing:
            consumes: {topics: [plain], groups: [billing]}
            produces: {topics: [results], transactional-ids: [billing]}
            quotas: {consumer_byte_rate: 10000000}
        """,
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("declared")
    for name, text in FILES.items():
        (folder / name).write_text(textwrap.dedent(text))
    return folder


@pytest.fixture(scope="module")
def cluster(folder):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SHOP_PASSWORD", "of the shöp")
        with Cluster(security="SASL_PLAINTEXT", cluster_file=folder / "cluster.yaml") as cluster:
            yield cluster


@pytest.fixture
def admin(cluster, tmp_path):
    return Applier(tmp_path, *(f"-X{key}={value}" for key, value in cluster.client_config.items()))


def test_replicas_are_capped_passwords_are_invented_and_a_reset_applies_the_file_again(cluster, admin, folder):
    assert cluster.client_config_of("shop")["sasl.password"] == "of the shöp"
    assert len(cluster.client_config_of("writer")["sasl.password"]) > 10
    before = admin.export("--no-schemas")
    orders = read_files([before]).topics["orders"]
    assert (orders.partitions, orders.replication_factor, orders.configs["min.insync.replicas"]) == (2, 1, "1")
    cluster.produce("orders", "one")
    cluster.produce("undeclared", "one")
    cluster.reset()
    assert cluster.consume("orders") == []
    assert admin.export("--no-schemas").read_text() == before.read_text()
    subjects = SchemaRegistryClient(cluster.schema_registry.client_config).get_subjects()
    assert sorted(subjects) == ["invoices-value", "money.proto", "orders-value"]


def bill(config):
    """Copy a record from `plain` to `results` in a transaction. Raises KafkaException."""
    producer = Producer({**config, "transactional.id": "billing", "log_level": 0})
    producer.init_transactions(30)
    settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 0}
    with closing(Consumer({**config, **settings})) as consumer:
        consumer.subscribe(["plain"])
        message = consumer.poll(60)
        if message.error():
            raise KafkaException(message.error())
        producer.begin_transaction()
        producer.produce("results", message.value())
        offsets = [TopicPartition("plain", 0, message.offset() + 1)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
        producer.commit_transaction(30)


def test_a_transactional_service_needs_each_of_its_rights_and_no_other(cluster, admin, folder):
    config, rules = cluster.client_config_of("billing"), read_files([folder / "cluster.yaml"]).acls["User:billing"]
    assert len(rules) == 4

    def grant(some):
        acls = [{each.resource: each.name, "operations": each.operation} for each in some]
        admin.ensure(json.dumps({"users": {"billing": {"acls": acls}}}))

    cluster.produce("plain", "one")
    for rule in rules:
        grant(rules - {rule})
        with pytest.raises(KafkaException, match=r"(?i)authoriz|failed delivery"):
            bill(config)
    grant(rules)
    bill(config)
    assert len(cluster.consume("results", 1)) == 1


def python_settings(config):
    names = {"bootstrap_servers": "bootstrap.servers", "security_protocol": "security.protocol"}
    names |= {"sasl_mechanism": "sasl.mechanism", "sasl_plain_username": "sasl.username"}
    return {name: config[key] for name, key in (names | {"sasl_plain_password": "sasl.password"}).items()}


def test_other_default_clients_produce_consume_and_commit(cluster):
    writer, reader = (python_settings(cluster.client_config_of(each)) for each in ("writer", "reader/1"))
    with closing(kafka.KafkaProducer(**writer)) as producer:
        producer.send("plain", b"kafka-python").get(30)

    async def round_trip():
        async with aiokafka.AIOKafkaProducer(**writer, enable_idempotence=True) as producer:
            await producer.send_and_wait("plain", b"aiokafka")

    asyncio.run(round_trip())
    settings = {"group_id": "reader-1", "auto_offset_reset": "earliest", "consumer_timeout_ms": 60_000}
    with closing(kafka.KafkaConsumer("plain", **reader, **settings)) as consumer:
        last = next(each for each in consumer if each.value == b"aiokafka")
        consumer.commit()
    assert cluster.committed("reader-1", "plain") == {0: last.offset + 1}


def test_default_serializers_use_the_registry_with_references(cluster, folder):
    shop, audit, stranger = (
        SchemaRegistryClient(cluster.schema_registry.client_config_of(each)) for each in ("shop", "audit", "writer")
    )
    orders, invoices = SerializationContext("orders", "value"), SerializationContext("invoices", "value")
    data = AvroSerializer(shop, FILES["order.avsc"])({"id": "1"}, orders)
    assert AvroDeserializer(audit)(data, orders) == {"id": "1"}
    for user in (audit, stranger):
        with pytest.raises(SchemaRegistryError, match="needs"):
            AvroSerializer(user, FILES["order.avsc"].replace("Order", "Other"))({"id": "1"}, orders)
    assert not protoc.main(["", f"-I{folder}", "--include_imports", f"-o{folder / 'set'}", "invoice.proto"])
    pool = descriptor_pool.DescriptorPool()
    for each in descriptor_pb2.FileDescriptorSet.FromString((folder / "set").read_bytes()).file:
        pool.Add(each)
    invoice = message_factory.GetMessageClass(pool.FindMessageTypeByName("Invoice"))
    data = ProtobufSerializer(invoice, shop)(invoice(total={"cents": 5}), invoices)
    assert ProtobufDeserializer(invoice, schema_registry_client=audit)(data, invoices).total.cents == 5


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("topcs: {}", "bad.yaml:1: unknown key 'topcs'"),
        ("topics: {t: {configs: {retenton.ms: 1}}}", "bad.yaml:1: topic t: .* did you mean retention.ms?"),
        ("users: {broker: }", "bad.yaml:1: principal User:broker is the brokers' own login"),
    ],
    ids=["key", "config", "user"],
)
def test_a_wrong_file_fails_the_start(tmp_path, text, message):
    (tmp_path / "bad.yaml").write_text(text)
    with pytest.raises(ClusterError, match=message):
        Cluster(security="SASL_PLAINTEXT", cluster_file=[tmp_path / "bad.yaml"]).start()


def test_dev_takes_files_and_leaves_out_what_it_has_no_use_for(folder, tmp_path):
    (tmp_path / "more.yaml").write_text("topics: {tiered: {configs: {remote.storage.enable: true}}}")
    files = ("-f", str(folder / "cluster.yaml"), "-f", str(tmp_path / "more.yaml"))
    options = ("--brokers=2", "--port=0", "--no-registry")
    with running_command("dev", *options, *files, stdout=subprocess.PIPE) as process:
        address = Output(process.stdout).wait_for(1)[0].split()[1].partition("=")[2]
        found = read_files([Applier(tmp_path, "-b", address).export("--no-schemas")])
        process.terminate()
        eventually(lambda: process.poll() is not None)
        assert b"the schemas of the cluster files are left out" in process.stderr.read()
    assert found.topics["orders"].replication_factor == 2
    assert (found.topics["tiered"].configs, found.users) == ({"remote.storage.enable": "true"}, {})


def test_the_fixtures_take_files_from_the_ini_file_or_a_marker(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nkafka_cluster_file = one.yaml\n")
    (tmp_path / "one.yaml").write_text("topics: {t: {partitions: 2}}")
    (tmp_path / "two.yaml").write_text("topics: {t: {partitions: 3}}")
    source = """
        import pytest

        def test_of_the_ini_file(kafka):
            assert kafka.produce("t", "x", partition=1)

        @pytest.mark.kafka(cluster_file="two.yaml", brokers=1)
        def test_of_a_marker(kafka_cluster):
            assert kafka_cluster.produce("t", "x", partition=2)
        """
    assert "2 passed" in run_pytest(tmp_path, textwrap.dedent(source))


def test_the_fixtures_can_refuse_the_topics_that_the_files_lack(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nkafka_cluster_file = one.yaml\nkafka_auto_create_topics = false\n")
    (tmp_path / "one.yaml").write_text("topics: {declared: }")
    source = """
        from confluent_kafka import Producer

        def test_a_service(kafka, kafka_topic):
            errors = {}
            producer = Producer({**kafka.client_config, "topic.metadata.propagation.max.ms": 100})
            for topic in ("declared", kafka_topic, "forgotten"):
                producer.produce(topic, "x", on_delivery=lambda error, it: error and errors.update({it.topic(): error}))
            producer.flush(30)
            assert {topic: error.name() for topic, error in errors.items()} == {"forgotten": "UNKNOWN_TOPIC_OR_PART"}
        """
    assert "1 passed" in run_pytest(tmp_path, textwrap.dedent(source))
