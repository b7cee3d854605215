"""The manual's stream into a Delta Lake table."""

import json
import subprocess
import sys
from importlib.metadata import version

from deltalake import DeltaTable

from odradek import Cluster
from tests.site.test_start import ADDRESS, START, blocks
from tests.spark.table_driver import SMALL, jar_environment

PAGE = "../spark/tables.md"
AT = "2026-01-01T12:00:00+00:00"

# Gives the program's session the jars and settings that the page names, from the tests' cache.
SESSION = f"""
from odradek.spark_jobs.driver.session import Launch
from odradek.spark_jobs.tables.jars.selection import with_jars
with_jars(Launch("local[1]", {tuple(map("=".join, SMALL.items()))}), "tables", "delta").open("own", short=True)
"""


def test_a_second_run_adds_only_the_new_orders(tmp_path):
    assert f"tested with PySpark {version('pyspark')} " in (START / PAGE).read_text()
    program = blocks(PAGE, "python")[0]
    with Cluster() as cluster:
        (tmp_path / "job.py").write_text(SESSION + program.replace(ADDRESS, cluster.bootstrap_servers))
        for amounts, expected in [((4999, 5000), [5000]), ((1, 7000), [5000, 7000])]:
            orders = ({"id": str(each), "at": AT, "country": "CZ", "cents": each} for each in amounts)
            cluster.produce("orders-accepted", *map(json.dumps, orders))
            subprocess.run([sys.executable, "job.py"], cwd=tmp_path, env=jar_environment(), check=True, timeout=280)
            table = DeltaTable(tmp_path / "tables" / "large-orders").to_pyarrow_table(engine="datafusion")
            assert sorted(table["cents"].to_pylist()) == expected
