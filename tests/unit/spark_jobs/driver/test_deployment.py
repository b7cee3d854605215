"""What a job needs on a cluster, without one: its entry points, the zip's messages, and the JVM's JAAS file."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from odradek.cli.spark import command
from odradek.network.sasl.jaas import parse_single
from odradek.spark_jobs import jobs
from odradek.spark_jobs.driver.executors import _zip, python_trouble
from odradek.spark_jobs.driver.installation import chosen_master
from odradek.spark_jobs.workers.archives import archive_among
from odradek.spark_jobs.workers.package import build_zip
from tests.spark.standalone import bare_python
from tests.support.cluster import python_environment

FOLDER = Path(jobs.__file__).parent


@pytest.fixture(scope="module")
def archive(tmp_path_factory):
    build_zip(path := tmp_path_factory.mktemp("zip") / "odradek.zip")
    return path


def run(python, *arguments, cwd, **variables):
    environment = {"PATH": os.environ["PATH"], **variables}
    return subprocess.run([python, *arguments], cwd=cwd, env=environment, capture_output=True, text=True, timeout=120)


def test_a_submitted_job_file_hides_no_module():
    """Python puts the folder of a script first on the path."""
    assert {file.stem for file in FOLDER.iterdir()} & sys.stdlib_module_names == set()


def test_the_launcher_runs_a_job_from_the_zip(archive, tmp_path):
    script = tmp_path / "jobs.py"
    assert [CliRunner().invoke(command, ["launcher", str(script)]).exit_code for _ in range(2)] == [0, 0]
    done = run(bare_python(tmp_path), script, "segment-audit", cwd=tmp_path, PYTHONPATH=archive)
    assert (done.returncode, done.stderr.splitlines()[-1]) == (2, "Error: Missing argument 'DIRECTORY...'.")
    assert done.stderr.startswith("Usage: jobs.py segment-audit ")


@pytest.mark.parametrize(("name", "message"), [("job.py", "is another program"), ("job", "ends in .py")])
def test_the_launcher_replaces_no_other_file(tmp_path, name, message):
    (tmp_path / name).write_text("mine")
    done = CliRunner().invoke(command, ["launcher", str(tmp_path / name)])
    assert message in f"{done.output}{done.exception}"
    assert (tmp_path / name).read_text() == "mine"


def test_the_zip_names_the_remedy_for_an_old_python(archive, tmp_path):
    code = "import sys; sys.version_info = (3, 10, 12); import odradek.spark_jobs.source"
    error = run(sys.executable, "-S", "-c", code, cwd=tmp_path, PYTHONPATH=archive).stderr.splitlines()[-1]
    assert error.startswith(f"ImportError: Odradek needs Python 3.11 or newer, and {sys.executable} is 3.10. Install")


def test_a_job_from_the_zip_names_all_missing_libraries_at_its_start(archive, tmp_path):
    python = bare_python(tmp_path, without=("cramjam", "lz4"))
    done = run(python, "-m", "odradek.spark_jobs.jobs", "segment-audit", ".", cwd=tmp_path, PYTHONPATH=archive)
    (message,) = done.stderr.splitlines()
    assert "lacks cramjam, lz4. Run `pip install cramjam lz4` on the driver" in message


def test_the_zip_needs_only_the_libraries_that_the_manual_lists(archive, tmp_path):
    code = """
import lz4.frame
from odradek.log.records.compression.codecs import Codec, compress, decompress
from odradek.spark_jobs import lag_metrics, segments, source
print({decompress(codec, compress(codec, b"abc")) for codec in Codec})
print(decompress(Codec.LZ4, lz4.frame.compress(b"abc", block_linked=False, block_checksum=True)))
"""
    others = ("xxhash", "zlib_ng", "prometheus_client", "yaml", "dotenv", "rich", "kazoo", "msgpack")
    done = run(bare_python(tmp_path, without=others), "-c", code, cwd=tmp_path, PYTHONPATH=archive)
    assert done.stdout == "{b'abc'}\nb'abc'\n", done.stderr


def test_a_jobs_zip_yields_to_an_installed_odradek(tmp_path):
    spare = _zip(tmp_path)
    assert archive_among([spare]) == spare
    code = f"import sys; sys.path.insert(1, {spare!r}); import odradek.client.transaction as it; print(it.__file__)"
    assert run(bare_python(tmp_path), "-c", code, cwd=tmp_path).stdout.startswith(spare)
    installed = run(sys.executable, "-c", code, cwd=tmp_path, **python_environment()).stdout
    assert Path(installed.strip()).is_file()


def test_the_zip_is_told_from_other_files_and_is_not_reread(archive, tmp_path):
    (tmp_path / "broken.zip").write_text("no zip")
    assert archive_among([str(tmp_path / "broken.zip"), str(tmp_path / "none.zip"), str(archive)]) == str(archive)
    code = """
import importlib, zipimport
from odradek.spark_jobs.workers.garbage import freeze_imports
freeze_imports()
before = dict(zipimport._zip_directory_cache)
importlib.invalidate_caches()
print([zipimport._zip_directory_cache.get(name) is files for name, files in before.items()])
"""
    assert run(sys.executable, "-S", "-c", code, cwd=tmp_path, PYTHONPATH=archive).stdout == "[True]\n"


@pytest.mark.parametrize(
    ("error", "message"),
    [
        ('IOException: Cannot run program "/opt/python3": error=2', "Spark cannot start /opt/python3. Install Python"),
        ("ModuleNotFoundError: No module named 'pyarrow'\n\tat x", "Spark's Python lacks the module pyarrow. Install"),
        ("Error from python worker:\n  Traceback\n    x\n  SyntaxError: bad\nPYTHONPATH", "start (SyntaxError: bad)"),
        ('IOException: Cannot run program "chmod"', "None"),
    ],
)
def test_sparks_errors_about_its_python(error, message):
    assert message in str(python_trouble(Exception(error)))


def test_the_master_is_chosen_as_spark_does(monkeypatch):
    monkeypatch.setenv("MASTER", "variable")
    configured = {"spark.master": "configured "}
    found = [chosen_master("option", configured), chosen_master(None, configured), chosen_master(None, {})]
    assert found == ["option", "configured", "variable"]


LOGIN = """
import os
from odradek.spark_jobs.options.connection import resolved_security, client_security_of
os.chdir("/")
given = {"kafka.security.protocol": "SASL_PLAINTEXT", "kafka.sasl.mechanism": "PLAIN"}
print(client_security_of(given).properties)
print(dict(resolved_security(client_security_of(given)).properties).get("sasl.jaas.config"))
"""


def below_a_jvm(directory, *options, **variables):
    """A shell with the name of Java and the arguments of an executor starts the Python."""
    (java := directory / "java").symlink_to("/bin/sh")
    words = ["-c", '"$PYTHON" -c "$CODE"; exit $?', *options, "org.apache.spark.executor.Backend"]
    return run(java, *words, cwd=directory, PYTHON=sys.executable, CODE=LOGIN, **python_environment(), **variables)


def jaas_file(path, password):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    path.write_text(f'KafkaClient {{ {module} required username="bob" password="{password}"; }};')
    return f"-Djava.security.auth.login.config={path}"


@pytest.mark.parametrize("name", ["{}/jaas.conf", "={}/jaas.conf", "file:{}/jaas.conf"])
def test_the_login_of_the_jvms_jaas_file_does_not_travel(tmp_path, name):
    jaas_file(tmp_path / "jaas.conf", r"${secret} \"x")
    option = f"-Djava.security.auth.login.config={name.format(tmp_path)}"
    travelling, used = below_a_jvm(tmp_path, option, "-Dsecret=sesame").stdout.splitlines()
    assert "sesame" not in travelling
    assert parse_single(used).options == {"username": "bob", "password": 'sesame "x'}


def test_the_file_of_kafka_opts_comes_first(tmp_path):
    done = below_a_jvm(tmp_path, jaas_file(tmp_path / "a", "a"), KAFKA_OPTS=jaas_file(tmp_path / "b", "b"))
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "None")


@pytest.mark.parametrize(
    ("option", "message"),
    [("-Dother=1", "set it in the extraJavaOptions"), ("-Djava.security.auth.login.config=/none", "/none cannot be")],
)
def test_a_jvm_without_a_jaas_file(tmp_path, option, message):
    assert message in below_a_jvm(tmp_path, option).stderr.splitlines()[-1]


def test_the_daemon_imports_the_format_before_it_serves(tmp_path):
    code = """
import runpy, sys, pyspark.daemon
pyspark.daemon.manager = lambda: print("odradek.spark_jobs.connector.writing.sink" in sys.modules)
runpy.run_module("odradek.spark_jobs.daemon", run_name="__main__")
"""
    done = run(sys.executable, "-c", code, cwd=tmp_path, PYTHONPATH=python_environment()["PYTHONPATH"])
    assert done.stdout == "True\n", done.stderr


def test_the_zip_reads_a_file_with_only_the_documented_libraries(archive, tmp_path):
    (tmp_path / "password").write_text("pass", "utf-16")
    code = "from odradek.network.inputs.text_files import read_text; print(read_text('password'))"
    done = run(bare_python(tmp_path, without=("webencodings",)), "-c", code, cwd=tmp_path, PYTHONPATH=archive)
    assert done.stdout == "pass\n", done.stderr
