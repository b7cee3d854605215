"""The import names of earlier releases."""

import importlib
import subprocess
import sys

import pytest

from _odradek_aliases import MOVED, current_name
from odradek.spark_jobs.package import build_zip
from tests.installation.environments import write
from tests.support.paths import ROOT

SAME_OBJECTS = """
import sys
import log.records.batch
from broker.requests import authorization
from broker.http.console.records.values import Decoder
from spark_jobs.options import Edge
import odradek.broker.security.authorization, odradek.log.records.batch, odradek.spark_jobs.options

assert log is odradek.log and log.records.batch is odradek.log.records.batch
assert log.records.batch.__spec__.name == "odradek.log.records.batch"
assert authorization is odradek.broker.security.authorization
assert Decoder.__module__ == "odradek.broker.console.records.values"
assert Edge is odradek.spark_jobs.options.Edge
try:
    import log.missing
except ModuleNotFoundError as error:
    print(error)
"""

THREADS = """
import faulthandler, sys, threading
from concurrent.futures import ThreadPoolExecutor

STATEMENTS = [
    "import broker.cli.errors as module",
    "from broker.cli import errors as module",
    "import odradek.client.errors as module",
    "import timer.scheduler; from broker import errors as module",
    "from odradek import Cluster; import odradek.timer.scheduler, broker.cli.errors as module",
]
barrier = threading.Barrier(len(STATEMENTS))

def run(statement):
    names = {}
    barrier.wait()
    exec(statement, names)
    return names["module"]

faulthandler.dump_traceback_later(120, exit=True)
sys.setswitchinterval(1e-5)
with ThreadPoolExecutor(len(STATEMENTS)) as pool:
    [module] = set(pool.map(run, STATEMENTS))
print(module.__spec__.name == "odradek.client.errors")
"""


def test_an_alias_is_the_same_module_object(installed):
    assert installed.evaluate(SAME_OBJECTS) == "No module named 'log.missing'"


def test_a_checkout_that_is_not_installed_has_the_aliases_too(environment):
    assert environment.evaluate(SAME_OBJECTS, cwd=ROOT) == "No module named 'log.missing'"
    assert environment.run(environment.python, "-m", "broker", "--version", cwd=ROOT).startswith("odradek, version")


@pytest.mark.parametrize("name", MOVED)
def test_a_moved_module_has_its_earlier_name(name):
    assert importlib.import_module(f"odradek.{name}") is sys.modules[f"odradek.{MOVED[name]}"]
    parent = name.rpartition(".")[0]
    assert not parent or current_name(parent) == f"odradek.{parent}", "a key begins with its parent's current name"


@pytest.mark.parametrize(
    ("file", "module"),
    [("log.py", "log"), ("log/__init__.py", "log"), ("log/config.py", "log.config"), ("log/a/b/c/d.py", "log.a.b.c.d")],
)
def test_the_users_module_comes_first(installed, tmp_path, file, module):
    directory = write(tmp_path, {file: "OWNER = 'user'"})
    assert installed.evaluate(f"import {module}; print({module}.OWNER)", cwd=directory) == "user"


@pytest.mark.parametrize("file", ["log/server.log", "log/rotate.py", "log/records/2026.json"])
def test_a_directory_without_init_hides_only_the_names_that_it_has(installed, tmp_path, file):
    program = "import log.records.batch; print(log.records.batch.__name__, *log.__path__)"
    assert installed.evaluate(program, cwd=write(tmp_path, {file: ""})) == f"odradek.log.records.batch {tmp_path}/log"


def test_bytecode_that_an_upgrade_left_is_no_module(installed, tmp_path):
    directory = write(tmp_path, {"log/records/__pycache__/batch.cpython-311.opt-1.pyc": ""})
    assert installed.evaluate("import log.records; print(log.records.__name__)", cwd=directory) == "odradek.log.records"


def test_threads_import_both_names_at_once(installed):
    for _ in range(5):
        assert installed.evaluate(THREADS) == "True"


def test_importlib_and_pkgutil_take_the_earlier_names(installed):
    program = (
        "import importlib.util, pkgutil\n"
        "page = pkgutil.get_data('broker', 'console/static/index.html')\n"
        "spec = importlib.util.find_spec('timer.clock')\n"
        "spec.loader.exec_module(module := importlib.util.module_from_spec(spec))\n"
        "print(b'<html' in page, module.SystemClock.__module__, module.__spec__.name)"
    )
    assert installed.evaluate(program) == "True odradek.timer.clock odradek.timer.clock"


def test_a_users_package_gains_no_modules_of_ours(installed, tmp_path):
    program = "import importlib.util; print(importlib.util.find_spec('broker.server'))"
    assert installed.evaluate(program, cwd=write(tmp_path, {"broker/__init__.py": ""})) == "None"


def test_the_interpreter_loads_one_more_module_at_startup(installed, environment):
    program = "import sys; print(*sys.modules)"
    assert set(installed.evaluate(program).split()) - set(environment.evaluate(program).split()) == {"_odradek_aliases"}


def test_the_zip_for_spark_has_the_aliases_and_yields_to_the_user(environment, tmp_path):
    archive = tmp_path / "odradek.zip"
    build_zip(archive)
    program = "import spark_jobs.options, log; print(spark_jobs.options.__name__, log.__file__)"
    shown = environment.evaluate(program, PYTHONPATH=str(archive))
    assert shown == f"odradek.spark_jobs._settings.options {archive}/odradek/log/__init__.py"
    later = write(tmp_path / "later", {"spark_jobs.py": "OWNER = 'user'"})
    assert environment.evaluate("import spark_jobs; print(spark_jobs.OWNER)", PYTHONPATH=f"{archive}:{later}") == "user"


def test_a_plug_in_that_imports_earlier_names_loads(tmp_path):
    plug_in = "from broker.requests.authorization import Operation\nclass Rules: allowed = Operation.READ\n"
    program = (
        "from odradek.broker.security.authorization import Operation\n"
        "from odradek.network.plugins import load_class\n"
        "print(load_class('key', 'rules:Rules').allowed is Operation.READ)"
    )
    directory = write(tmp_path, {"rules.py": plug_in})
    assert subprocess.check_output([sys.executable, "-c", program], cwd=directory, text=True, timeout=60) == "True\n"
