"""Every option and argument of every command gets bad values, and no command ends in a traceback.

The commands come from click's tree, so a new one is covered without a change here, unless it never ends by itself.
"""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import sys
import traceback
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from odradek import Cluster
from odradek.cli.connection import client
from odradek.spark_jobs.driver import session
from odradek.spark_jobs.jobs import JOBS
from tests.support.cluster import HOST, python_environment
from tests.support.commands import Done, run
from tests.unit.cli.test_command_reference import COMMANDS

TOPIC = "walk"
PLAN = {"version": 1, "partitions": [{"topic": TOPIC, "partition": 0, "replicas": [0]}]}

BAD_PATHS = ("missing/file", "plan.json/below-a-file", "directory", "binary", "empty")
NOT_UTF8 = os.fsdecode(b"\xff")
PATH_NAME = re.compile("file|path|dir|json|output|state$|checkpoint|-ca$")

# Values that take a command as far as its real work, and make it end there.
VALID: dict[str, dict[str, str | None]] = {
    "acls add": {"--principal": "User:a", "--topic": TOPIC},
    "acls remove": {"--force": None},
    "bench consume": {"--timeout": "1"},
    "bench produce": {"--num-records": "1"},
    "brokers decommission": {"--dry-run": None},
    "configs delete": {"--topic": TOPIC, "keys": "retention.ms"},
    "configs describe": {"--topic": TOPIC},
    "configs set": {"--topic": TOPIC, "pairs": "retention.ms=100000000"},
    "consume": {"--timeout-ms": "1"},
    "copy": {"source": TOPIC, "target": TOPIC, "--max": "1", "--force": None},
    "delete-records": {"offsets": f"{TOPIC}:0:0"},
    "dev": {"--brokers": "1", "--port": "0", "--detach": None, "--ready-timeout-ms": "0"},
    "elect-leaders": {"--topic": TOPIC},
    "groups reset-offsets": {"groups": "g", "--topic": TOPIC, "--to-earliest": None},
    "log verify": {"directory": "directory"},
    "migrate": {"--finish": None, "--without-source": None},
    "profile set": {"name": "p"},
    "reassign generate": {"--topic": TOPIC},
    "topics create": {"topic": "created"},
    "topics delete": {"topics": "created"},
    "users set": {"--password-file": "plan.json"},
}
# These install signal handlers.
OWN_PROCESS = {"server", "zookeeper"}
# Without one of their valid values, these run on or prompt.
NEEDS_ALL = {"bench consume", "bench produce", "consume", "dev", "registry", "users set", *OWN_PROCESS}


@pytest.fixture(scope="module")
def broker() -> Iterator[Cluster]:
    config = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS",
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
    }
    with Cluster(config=config) as cluster:
        cluster.create_topic(TOPIC)
        yield cluster


@pytest.fixture(autouse=True)
def scratch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The working directory, with the files that the values name."""
    monkeypatch.chdir(tmp_path)
    for name in ("XDG_STATE_HOME", "XDG_CONFIG_HOME", "TMPDIR"):
        monkeypatch.setenv(name, str(tmp_path))
    for name in ("BOOTSTRAP_SERVERS", "BOOTSTRAP_SERVER", "PROFILE", "PROFILES", "COMMAND_CONFIG"):
        monkeypatch.delenv(f"ODRADEK_{name}", raising=False)
    monkeypatch.setattr(client, "TOPIC_PATIENCE_MS", 0)
    Path("plan.json").write_text(json.dumps(PLAN))
    Path("directory").mkdir()
    Path("binary").write_bytes(bytes(range(256)))
    Path("empty").touch()


def in_own_process(*arguments: str, before: str = "") -> Done:
    done = subprocess.run(
        [sys.executable, "-c", f"{before}\nfrom odradek.__main__ import main\nmain()", *arguments],
        env={**os.environ, **python_environment()},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        errors="replace",
        timeout=120,
        check=False,
    )
    return Done(done.returncode, done.stdout, done.stderr)


def is_path(parameter: click.Parameter) -> bool:
    if isinstance(parameter.type, click.Path | click.File):
        return True
    return parameter.type is click.STRING and bool(PATH_NAME.search(f"{parameter.metavar} {parameter.opts[0]}".lower()))


def bad_values(parameter: click.Parameter) -> list[str]:
    if isinstance(parameter, click.Option) and parameter.is_flag:
        return []
    if is_path(parameter):
        return ["", NOT_UTF8, *BAD_PATHS]
    if isinstance(parameter.type, click.types.IntParamType):
        return [""] if "timeout" in parameter.opts[0] else ["", str(2**63)]
    return ["", NOT_UTF8] if parameter.type is click.STRING else [""]


def valid_values(name: str, servers: str) -> dict[str, str | None]:
    found: dict[str, str | None] = {}
    for parameter in COMMANDS[name].params:
        key = parameter.opts[0]
        if key == "--bootstrap-server" or (parameter.required and key == "--to"):
            found[key] = servers
        elif parameter.required and isinstance(parameter.type, click.Choice):
            found[key] = str(parameter.type.choices[0])
        elif parameter.required and isinstance(parameter.type, click.types.IntParamType):
            found[key] = "0"
        elif parameter.required or key in ("topic", "topics"):
            found[key] = "plan.json" if is_path(parameter) else TOPIC
    return found | VALID.get(name, {})


def command_lines(name: str, valid: dict[str, str | None]) -> Iterator[list[str]]:
    """Each bad value among all the valid ones, and without the optional ones, which may exclude its option."""
    parameters = COMMANDS[name].params
    optional = {each.opts[0] for each in parameters if not each.required} - {"--bootstrap-server"}
    others = [set()] + ([] if name in NEEDS_ALL else [{key} for key in sorted(optional & valid.keys())])
    for parameter in parameters:
        for value in bad_values(parameter):
            for left_out in others:
                values = {key: each for key, each in valid.items() if key not in left_out} | {parameter.opts[0]: value}
                options = [key if each is None else f"{key}={each}" for key, each in values.items() if key[0] == "-"]
                arguments = [values.get(each.opts[0]) for each in parameters if isinstance(each, click.Argument)]
                yield [*name.split(), *options, *(each for each in arguments if each is not None)]


def problem(words: list[str]) -> str | None:
    try:
        done = in_own_process(*words) if words[0] in OWN_PROCESS else run(*words, stdin=b"line\n")
    except Exception:
        return traceback.format_exc(limit=-1)[-300:]
    if "Traceback" in done.err + done.out:
        return done.err[-300:]
    return "a failure without a message" if done.code and not (done.err + done.out).strip() else None


@pytest.mark.parametrize("name", sorted(COMMANDS))
def test_bad_values(broker: Cluster, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    def no_spark(*_: object, **__: object) -> None:
        raise click.ClickException("this test starts no JVM")

    monkeypatch.setattr(session, "open_session", no_spark)
    valid = valid_values(name, broker.bootstrap_servers)
    with socket.create_server((HOST, 0)) as taken:
        if name in ("registry", "zookeeper"):  # they end when they cannot listen
            valid["--port"] = str(taken.getsockname()[1])
        lines = dict.fromkeys(map(tuple, command_lines(name, valid)))
        problems = [f"{words!a}: {found!a}" for words in lines if (found := problem(list(words)))]
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize("job", JOBS)
@pytest.mark.parametrize("packages", [["pyspark"], ["pyspark", "pyarrow", "numpy"]], ids=["pyspark", "all"])
def test_a_spark_job_without_the_extra(broker: Cluster, job: str, packages: list[str]) -> None:
    valid = valid_values(f"spark {job}", broker.bootstrap_servers)
    words = [str(value) if key[0] != "-" else f"{key}={value}" for key, value in valid.items()]
    missing = f"import sys; sys.modules.update(dict.fromkeys({packages}))"
    done = in_own_process("spark", job, *words, before=missing)
    if job == "reassignment-plan":  # it needs no Spark
        assert done.code == 0, done.err
    else:
        assert (done.code, done.err.count("\n"), "pip install" in done.err) == (1, 1, True), done.err


def test_an_unwritable_data_directory_is_named() -> None:
    done = run("dev", "--port", "0", "--detach", "--data-dir", "plan.json/data")
    assert done == (1, "", "odradek: --data-dir plan.json/data cannot be written: Not a directory\n")


def test_a_value_that_no_request_can_hold_is_not_blamed_on_the_broker(broker: Cluster) -> None:
    done = run("topics", "create", "huge", "-p", str(2**40), "-b", broker.bootstrap_servers)
    assert (done.code, done.err.startswith("odradek: a value does not fit in the request: ")) == (1, True)


def test_generate_says_where_the_plan_is(broker: Cluster) -> None:
    generate = ["reassign", "generate", "--all", "-b", broker.bootstrap_servers, "--output"]
    done = run(*generate, "json")
    assert (done.code, "Wrote the plan to a file named 'json'" in done.err) == (0, True)
    assert json.loads(Path("json").read_text())["partitions"] == []
    done = run(*generate, "no/dir/p.json")
    assert done == (1, "", "odradek: --output 'no/dir/p.json' cannot be written: No such file or directory\n")
