"""Earlier names below `odradek`, and ODRADEK_NO_ALIASES, in each place that Odradek is imported from."""

import functools
import pickle

import pytest

from _odradek_aliases import PACKAGES
from odradek import cluster
from odradek.spark_jobs.package import build_zip
from tests.installation.environments import Environment, write
from tests.support.paths import ROOT

OFF = {"ODRADEK_NO_ALIASES": "1"}

FALLBACK = """
import sys
{before}
try:
    import {name}
except ImportError as error:
    assert error.name == "{name}" and "{name}" not in sys.modules
    sys.path.append({own!r})
    import {name}
print(getattr({name}, "OWNER", "odradek"))
"""

MOVED_NAMES = """
import pickle
import odradek.network.schemas.errors
from odradek.network.server import file_range
from odradek.spark_jobs.schemas import registry

assert odradek.network.schemas.errors is odradek.schemas.errors
assert registry is odradek.schemas.registry
assert pickle.loads(b"codradek.network.server.file_range\\nFileRange\\n.") is file_range.FileRange
assert pickle.loads(b"codradek.spark_jobs.planning\\nRange\\n.") is odradek.spark_jobs._offsets.planning.Range
print(odradek.network.schemas.errors.__name__)
"""

NOT_FOR_SPARK = """
import odradek.broker.container.names, odradek.container_environment
from odradek import env_file
from odradek.broker.cli import errors
from odradek.broker.dev import wait
from odradek.broker.cli.consuming import batches, session
from odradek.cli import topics

assert batches is odradek.client.batches and session is odradek.cli._records.consuming.session
assert topics is odradek.cli._admin.topics
print(odradek.broker.container.names.__name__, odradek.container_environment.__name__, errors.__name__, wait.__name__)
"""


@pytest.fixture(scope="module")
def places(wheel, tmp_path_factory):
    """For each place: an environment, and the variables with which it finds Odradek."""
    with_wheel, editable, bare = (Environment(tmp_path_factory.mktemp("env")) for _ in range(3))
    with_wheel.install(wheel)
    # What an editable install writes; a real one would compile the C module into the checkout.
    own = {"_odradek.pth": f"{ROOT}\n", "odradek.pth": (ROOT / "odradek.pth").read_text()}
    write(editable.site_packages, own)
    archive = tmp_path_factory.mktemp("zip") / "odradek.zip"
    build_zip(archive)
    return {
        "wheel": (with_wheel, {}),
        "editable": (editable, {}),
        "checkout": (bare, {"PYTHONPATH": str(ROOT)}),
        "zip": (bare, {"PYTHONPATH": str(archive)}),
    }


@pytest.fixture(params=["wheel", "editable", "checkout", "zip"])
def python(request, places):
    """Runs Python with the given arguments and variables."""
    environment, variables = places[request.param]
    return functools.partial(environment.run, environment.python, **variables)


def owner(python, directory, name, before="", **variables):
    """Whose module a program gets that falls back on its own one."""
    own = write(directory, {f"{name}.py": "OWNER = 'user'"})
    return python("-c", FALLBACK.format(name=name, own=str(own), before=before), **variables)


@pytest.mark.parametrize("variables", [{}, OFF], ids=["on", "off"])
def test_moved_modules_keep_their_names_below_odradek(python, variables):
    assert python("-c", MOVED_NAMES, **variables) == "odradek.schemas.errors"


@pytest.mark.parametrize("python", ["wheel", "checkout"], indirect=True)
def test_the_commands_and_the_test_helpers_keep_their_names(python):
    shown = python("-c", NOT_FOR_SPARK, **OFF)
    assert shown == "odradek.container.names odradek.testing._environment odradek.client.errors odradek.cli.wait"
    assert python("-m", "odradek.broker.cli.wait", "--help", **OFF).startswith("Usage: ")
    assert python("-m", "broker.dev.wait", "--help").startswith("Usage: ")


@pytest.mark.parametrize("name", sorted(PACKAGES))
def test_without_the_aliases_a_fallback_gets_the_users_module(python, tmp_path, name):
    assert owner(python, tmp_path, name, "import odradek.timer.clock", **OFF) == "user"


@pytest.mark.parametrize("python", ["wheel"], indirect=True)
def test_the_values_of_the_variable(python, tmp_path):
    expected = dict.fromkeys(["1", "true", "YES", "on", "2"], "user")
    expected |= dict.fromkeys(["", "0", "False", "no", " off "], "odradek")
    assert {value: owner(python, tmp_path, "log", ODRADEK_NO_ALIASES=value) for value in expected} == expected


def test_a_program_can_set_the_variable_itself(python, tmp_path):
    before = "import os, spark_jobs; os.environ['ODRADEK_NO_ALIASES'] = '1'; import spark_jobs.package as package\n"
    before += "assert package.__name__ == 'odradek.spark_jobs.package', 'a second copy of the module'"
    assert owner(python, tmp_path, "log", before) == "user"


@pytest.mark.parametrize("python", ["zip"], indirect=True)
def test_importing_odradek_does_not_enable_the_top_level_names(python, tmp_path):
    assert owner(python, tmp_path, "log", "import odradek.log") == "user"


@pytest.mark.parametrize("python", ["wheel"], indirect=True)
def test_a_pickle_that_names_a_top_level_package_needs_the_aliases(python):
    pickled = pickle.GLOBAL + b"timer.clock\nSystemClock\n" + pickle.STOP
    program = f"import pickle\ntry: print(pickle.loads({pickled}).__module__)\nexcept ImportError as e: print(e)"
    assert python("-c", program) == "odradek.timer.clock"
    assert python("-c", program, **OFF) == "No module named 'timer'"


@pytest.mark.parametrize(
    ("module", "name"),
    [("_record", "Record"), ("_schema_registry", "SchemaRegistry"), ("_values", "Record"), ("_fault", "Fault")],
)
def test_a_pickle_of_a_public_class_finds_it_in_its_earlier_private_module(module, name):
    assert pickle.loads(pickle.GLOBAL + f"odradek.{module}\n{name}\n".encode() + pickle.STOP) is getattr(cluster, name)


@pytest.mark.parametrize("python", ["zip"], indirect=True)
@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("spark_jobs.options", "ReadOptions"),
        ("odradek.spark_jobs._packing", "Packed"),
        ("odradek.spark_jobs._remote.settings", "StoreOptions"),
    ],
)
def test_an_executor_loads_the_pickles_of_earlier_releases(python, module, name):
    pickled = pickle.GLOBAL + f"{module}\n{name}\n".encode() + pickle.STOP
    assert python("-c", f"import pickle; print(pickle.loads({pickled}).__name__)") == name


@pytest.mark.system
@pytest.mark.parametrize("python", ["wheel"], indirect=True)
def test_a_cluster_and_the_command_line_need_no_aliases(python):
    program = (
        "import subprocess, odradek\n"
        "with odradek.Cluster() as cluster:\n"
        "    script = 'echo one | odradek produce t -b $0 && odradek consume t --from-beginning -n 1 -b $0'\n"
        "    subprocess.run(['sh', '-c', script, cluster.bootstrap_servers], check=True)"
    )
    assert python("-c", program, **OFF) == "one"


@pytest.mark.parametrize("python", ["wheel", "zip"], indirect=True)
def test_spark_finds_the_formats_without_the_aliases(python):
    program = "import pyspark_odradek as a, pyspark_odradek_segments as b\n"
    program += "print(*(each.DefaultSource.__module__.startswith('odradek.spark_jobs.') for each in (a, b)))"
    assert python("-c", program, **OFF) == "True True"
