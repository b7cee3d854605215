"""The table of options has every option of each supported release of Spark's connector."""

import re
import subprocess

import pytest

from odradek.spark_jobs.options.checks import check_names
from tests.spark import connector, releases
from tests.support.prerequisites import require

PROVIDER = "org.apache.spark.sql.kafka010.KafkaSourceProvider$"
# The other constants of that class: values of options, and a hook of Spark's own tests.
NO_OPTIONS = {"15m", "_mockSystemTime"}


@pytest.mark.parametrize("release", releases.SUPPORTED.values())
def test_no_option_of_the_connector_is_refused(release):
    connector.require()
    (jar,) = (each for each in connector.jars(release) if each.name.startswith("spark-sql-kafka"))
    command = [require("javap"), "-c", "-p", "-cp", jar, PROVIDER]
    initializer = subprocess.run(command, capture_output=True, text=True, check=True).stdout.partition("static {};")[2]
    constants = set(re.findall(r"// String ([\w.]+)$", initializer.partition("\n\n")[0], re.MULTILINE))
    assert {"subscribe", "maxoffsetspertrigger", "topic"} <= constants
    for where in "RS":
        check_names(map(str.lower, constants - NO_OPTIONS), where)
