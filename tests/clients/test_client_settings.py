"""`-X`, client files, durations and short options, on a broker with TLS and SCRAM."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from odradek import Cluster
from odradek.cli.connection import client
from odradek.network.client.cluster_client import ClusterClient
from tests.support.commands import Done, run
from tests.support.polling import eventually


@pytest.fixture(scope="module")
def broker() -> Iterator[Cluster]:
    with Cluster(security="SASL_SSL") as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


def java_file(broker: Cluster, user: str = "admin", more: str = "") -> list[str]:
    Path("java.properties").write_text((broker.directory / "security" / f"{user}.properties").read_text() + more)
    return ["-F", "java.properties"]


def settings(config: dict[str, str]) -> list[str]:
    return [word for key, value in config.items() for word in ("-X", f"{key}={value}")]


def as_admin(broker: Cluster, *arguments: str, stdin: bytes = b"") -> Done:
    return run(*arguments, *settings(broker.client_config), stdin=stdin)


def test_librdkafka_keys_alone_are_enough(broker: Cluster) -> None:
    assert as_admin(broker, "topics", "create", "by-x") == (0, "Created topic by-x.\n", "")


def test_a_kcat_file(broker: Cluster) -> None:
    config = broker.client_config
    shutil.copy(config["ssl.ca.location"], "ca.pem")
    config |= {"ssl.ca.location": "ca.pem", "session.timeout.ms": "45000"}
    config["metadata.broker.list"] = config.pop("bootstrap.servers")
    config["sasl.mechanisms"] = config.pop("sasl.mechanism")
    Path("kcat.conf").write_text("".join(f"{key}={value}\n" for key, value in config.items()))
    done = run("brokers", "list", "-F", "kcat.conf")
    assert (done.code, done.err) == (0, f"odradek: using {broker.bootstrap_servers} from kcat.conf\n")


def test_x_overrides_a_file_in_the_other_dialect(broker: Cluster) -> None:
    bobs = java_file(broker, "bob", "ssl.truststore.location=missing.pem\n")
    config = broker.client_config
    assert "missing.pem" in run("topics", "create", "overridden", *bobs).err
    trust = settings({"ssl.ca.location": config["ssl.ca.location"]})
    assert "TOPIC_AUTHORIZATION_FAILED" in run("topics", "create", "overridden", *bobs, *trust).err
    login = settings({key: config[key] for key in ("sasl.username", "sasl.password")})
    assert run("topics", "create", "overridden", *bobs, *trust, *login).code == 0
    password = settings({"sasl.password": config["sasl.password"]})
    assert (
        run(
            "topics", "list", *java_file(broker, more='sasl.jaas.config=m required username="admin";\n'), *password
        ).code
        == 0
    )


def test_which_address_wins(broker: Cluster) -> None:
    """The address that must lose has no port, so it fails before any connection."""
    good, bad = broker.bootstrap_servers, "no-port"
    file = java_file(broker, more=f"bootstrap.servers={bad}\n")
    assert bad in run("topics", "list", *file).err
    assert run("topics", "list", *file, "-X", f"bootstrap.servers={good}").code == 0
    assert run("topics", "list", "-b", good, *file, "-X", f"bootstrap.servers={bad}").code == 0
    done = run("topics", "list", *file, environment={"ODRADEK_BOOTSTRAP_SERVERS": good})
    assert (done.code, "bootstrap.servers in java.properties is ignored" in done.err) == (0, True)


def test_connection_settings_reach_the_client(broker: Cluster) -> None:
    more = "retry.backoff.ms=7\ndefault.api.timeout.ms=40000\n"

    def made(*arguments: str) -> Any:
        with mock.patch.object(client, "ClusterClient", wraps=ClusterClient) as spy:
            assert run("topics", "list", *java_file(broker, more=more), *arguments).code == 0
        return spy.call_args

    call = made("-X", "client.id=mine", "-X", "socket.timeout.ms=1m")
    assert (call.args[1], call.kwargs["request_timeout_ms"], call.kwargs["retry_backoff_ms"]) == ("mine", 60_000, 7)
    assert made("-X", "request.timeout.ms=1m", "--request-timeout-ms", "2m").kwargs["request_timeout_ms"] == 120_000
    assert (made().kwargs["api_timeout_ms"], call.kwargs["api_timeout_ms"]) == (40_000, 60_000)
    assert "api_timeout_ms" not in made("--request-timeout-ms", "20s").kwargs


def test_producer_and_consumer_settings_act_as_options(broker: Cluster) -> None:
    broker.create_topic("packed")
    file = java_file(broker, more="compression.codec=lz4\n")
    for more in ([], ["-X", "compression.type=gzip"], ["--compression", "zstd", "-X", "compression.type=gzip"]):
        assert run("produce", "packed", *more, *file, stdin=b"x" * 1000 + b"\n").code == 0
    (segment,) = broker.directory.rglob("packed-0/*.log")
    dump = run("log", "dump", str(segment)).out.lower()
    assert [part.split()[0] for part in dump.split("compresscodec: ")[1:]] == ["lz4", "gzip", "zstd"]
    done = as_admin(
        broker, "consume", "packed", "--max", "1", "--timeout-ms", "60000", "-X", "auto.offset.reset=earliest"
    )
    assert done.out == "x" * 1000 + "\n"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("topics list -X secret", "-X takes KEY=VALUE, such as -X client.id=my-client"),
        ("topics list -X sasl.usernme=a", "did you mean sasl.username?"),
        ("topics list -X request.timeout.ms=soon", "-X request.timeout.ms: 'soon' is not a number of milliseconds"),
        ("topics list -X enable.ssl.certificate.verification=false", "is not supported"),
        ("produce t -X transactional.id=a", "-X transactional.id: this command does not support it"),
        ("produce t -X acks=2", "-X acks: '2' is not one of"),
        ("consume t -X isolation.level=some", "'some' is not one of read_committed, read_uncommitted"),
        ("topics list --request-timeout-ms 1y", "'1y' is not a number of milliseconds or a duration"),
        ("topics list --request-timeout-ms 0s", "0 is not in the range"),
    ],
)
def test_refused(broker: Cluster, arguments: str, message: str) -> None:
    done = as_admin(broker, *arguments.split())
    assert (done.code, done.err.count("\n"), message in done.err) == (2, 1, True), done.err


def test_ignored_settings_are_reported(broker: Cluster) -> None:
    done = as_admin(broker, "topics", "list", "--json", "-X", "acks=1", "-X", "batch.size=1")
    assert (done.code, done.err) == (0, "odradek: warning: this command ignores the client settings acks, batch.size\n")
    broker.create_topic("shared")
    file = java_file(broker, more="group.id=app\nsasl.mechanizm=PLAIN\n")
    done = run("consume", "shared", "--timeout-ms", "1", *file)
    assert "sasl.mechanizm is unknown or unsupported, and is ignored; did you mean sasl.mechanism?" in done.err
    assert "ignores the client settings group.id" in done.err
    assert (
        "has no effect with security.protocol=PLAINTEXT"
        in run("topics", "list", "-b", "x", "-X", "sasl.username=a").err
    )


def test_short_options_and_durations(broker: Cluster) -> None:
    assert as_admin(broker, "topics", "create", "short", "-p", "2", "-r", "1", "-c", "retention.ms=1h30m").code == 0
    assert as_admin(broker, "configs", "set", "--topic", "short", "segment.ms=7d").code == 0

    def configs() -> dict[str, str]:
        return dict(as_admin(broker, "topics", "describe", "short", "--json").json[0]["configs"])

    eventually(lambda: configs() == {"retention.ms": "5400000", "segment.ms": "604800000"}, configs)
    for stamp in ("2020-01-01T00:00:00", "2100-01-01T00:00:00"):
        assert as_admin(broker, "produce", "short", "-p", "1", "--timestamp", stamp, stdin=b"x\n").code == 0
    for time, offset in (("1h", 1), ("2019-12-31", 0)):
        done = as_admin(broker, "get-offsets", "--topic", "short", "-p", "1", "--time", time, "--json")
        assert done.json == [{"topic": "short", "partition": 1, "offset": offset}]


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("topic", "topics"),
        ("group list", "groups"),
        ("topics ls", "topics list"),
        ("topics descibe", "topics describe"),
        ("topics consume", "consume"),
        ("spark topic-reprot", "spark topic-report"),
    ],
)
def test_a_mistyped_command_gets_a_suggestion(typed: str, meant: str) -> None:
    done = run(*typed.split())
    assert (done.code, f"(did you mean `odradek {meant}`?);" in done.err) == (2, True), done.err


def test_a_group_id_makes_consume_commit(broker: Cluster) -> None:
    broker.create_topic("grouped")
    assert as_admin(broker, "produce", "grouped", stdin=b"one\ntwo\n").code == 0
    group = settings({"group.id": "by-x", "auto.offset.reset": "earliest"})
    for expected in ("one\n", "two\n"):
        assert as_admin(broker, "consume", "grouped", "--max", "1", "--timeout-ms", "1m", *group).out == expected
