"""The manual's declarative pipeline, run by the program behind `spark-pipelines`."""

import sys

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer

from odradek import Cluster
from tests.site.test_start import ADDRESS, blocks, run
from tests.spark.connect import connected, running_connect

PIPELINES = [sys.executable, "-m", "pyspark.pipelines.cli"]


def test_a_topic_becomes_a_typed_table_and_a_topic_again(tmp_path):
    [commands] = blocks("../spark/typed-writes.md", "sh")
    [_, program] = blocks("../spark/expressions.md", "python")
    run([*PIPELINES, "init", "--name", "shop"], tmp_path)
    with Cluster(schema_registry=True) as cluster, running_connect(tmp_path) as remote:
        servers, url = cluster.bootstrap_servers, cluster.schema_registry.url
        run([], tmp_path, f"{commands.rstrip()} -b {servers} --schema-registry {url}")
        program = program.replace(ADDRESS, servers).replace("http://127.0.0.1:18081", url)
        (tmp_path / "shop" / "transformations" / "orders.py").write_text(program)
        run([*PIPELINES, "run"], tmp_path / "shop", SPARK_REMOTE=remote)
        with connected(remote) as spark:
            assert spark.table("orders").dtypes == [("at", "timestamp"), ("country", "string"), ("amount", "bigint")]
        read = AvroDeserializer(SchemaRegistryClient({"url": url}))
        assert [read(each.value) for each in cluster.consume("sales")] == [{"amount": 5}] * 60
