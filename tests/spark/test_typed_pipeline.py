"""The manual's typed pipeline, on the orders that its own commands write."""

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer

from odradek import Cluster
from tests.site.test_start import ADDRESS, blocks, run
from tests.spark.unactivated import run_unactivated

PAGE = "../spark/typed-writes.md"


@pytest.mark.timeout(600)
def test_the_commands_give_the_pipeline_a_total(tmp_path):
    [commands], [_, program] = blocks(PAGE, "sh"), blocks(PAGE, "python")
    with Cluster(schema_registry=True) as cluster:
        servers, url = cluster.bootstrap_servers, cluster.schema_registry.url
        run([], tmp_path, f"{commands.rstrip()} -b {servers} --schema-registry {url}")
        program = program.replace(ADDRESS, servers).replace("http://127.0.0.1:18081", url)
        run_unactivated(program.replace(".start()", ".trigger(availableNow=True).start()"), tmp_path)
        read = AvroDeserializer(SchemaRegistryClient({"url": url}))
        assert [read(each.value)["total"] for each in cluster.consume("totals")] == [5] * 49
