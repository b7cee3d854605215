"""A following `odradek migrate` serves its metrics and health, and `backup create` leaves its own in a file."""

import contextlib
import json
import math
import os
import re
import socket
import sys
from unittest import mock
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.broker.monitoring.http import login
from odradek.cli.copying.standby_port import Watch, serving
from odradek.copying.migration.standby import Status
from tests.cluster.test_standby import HASTY
from tests.support import commands, moves, wire
from tests.support.backups import backup
from tests.support.moves import SECURED, Move, administer
from tests.support.polling import TIMEOUT_S, eventually

PARTS = ("records", "positions", "definitions")


def get(port, path, **headers):
    try:
        answer = urlopen(Request(f"http://127.0.0.1:{port}{path}", headers=headers), timeout=TIMEOUT_S)
    except HTTPError as error:
        answer = error
    with answer:
        return answer.status, answer.read().decode()


def series(text, name):
    """The values by their only label."""
    samples = (it for each in text_string_to_metric_families(text) for it in each.samples if it.name == name)
    return {label: it.value for it in samples for label in it.labels.values()}


class Port:
    def __init__(self, output):
        self.said = output.read_text
        eventually(lambda: "Serving metrics" in self.said(), self.said)
        self.number = int(re.search(r"on 127.0.0.1, port (\d+)", self.said())[1])

    def __getitem__(self, name):
        return series(get(self.number, "/metrics")[1], f"odradek_standby_{name}")

    def ready(self):
        status, text = get(self.number, "/health/ready")
        return {"code": status, **json.loads(text)}


@pytest.fixture
def follow(tmp_path):
    with contextlib.ExitStack() as stack:

        def start(source, target, *options):
            output = tmp_path / wire.fresh_name("output")
            words = "migrate", "--from", source, "-b", target, "--http-port", "0", *options
            stack.enter_context(moves.following(words, output, [sys.executable, "-c", HASTY]))
            return Port(output)

        yield start


@pytest.fixture
def move(make_cluster):
    return Move(*(make_cluster(["odradek"], settings=SECURED) for _ in range(2)))


def test_the_port_answers_before_any_cluster_has(follow):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        port = follow(address, address)
        assert port["age_seconds"] == dict.fromkeys(PARTS, math.inf)
        assert (get(port.number, "/health/live")[0], port.ready()["code"]) == (200, 503)


def test_a_first_copy_shows_its_lag_and_is_not_ready(move, follow):
    topic = move.topic(0)
    move.write(topic, 20, os.urandom(500_000))
    port = follow(move.old.bootstrap, move.new.bootstrap, "--throttle", "1000")
    eventually(lambda: port["lag_offsets"].get(topic), port.said)
    assert (port["topic_afresh"], port["age_seconds"]["records"]) == ({topic: 1}, math.inf)
    assert port.ready()["checks"]["topics"].startswith(f"topic {topic}: it is being copied from its start [source: ")


def test_failed_topics_missing_users_and_an_outage_show(move, follow, tmp_path):
    topic = move.topic()
    port = follow(move.old.bootstrap, move.new.bootstrap, "--request-timeout-ms", "2000")
    eventually(lambda: port.ready()["code"] == 200 and port["lag_offsets"] == {topic: 0}, port.ready)
    assert all(map(math.isfinite, port["age_seconds"].values()))
    assert port["topic_failed"] == port["topic_afresh"] == port["lacks"] == {}

    (tmp_path / "password").write_text("secret")
    administer(move.old, f"users set carol --password-file {tmp_path / 'password'}")
    eventually(lambda: port["lacks"] == {"users": 1}, port.said)
    assert "carol" in port.ready()["warnings"]["a switch would lack"]

    acl = f"--principal User:other --topic {topic} --operation read"
    administer(move.old, f"acls add {acl}")
    eventually(lambda: port["topic_failed"] == {topic: 1} and topic in port.ready()["checks"]["topics"], port.said)
    administer(move.old, f"acls remove {acl} --force")
    move.write(topic, 1)
    eventually(lambda: move.end(topic) == 11 and port.ready()["code"] == 200, port.ready)

    move.old.brokers[0].kill()
    eventually(lambda: port.ready()["checks"]["records"] != "ok" and min(port["age_seconds"].values()) > 2, port.said)
    assert (get(port.number, "/health/live")[0], port.ready()["code"]) == (200, 503)


def test_the_records_of_a_lost_source_grow_old_although_no_topic_is_being_copied(move, follow):
    port = follow(move.old.bootstrap, move.new.bootstrap, "--request-timeout-ms", "2000")
    eventually(lambda: port.ready()["code"] == 200, port.ready)
    move.old.brokers[0].kill()
    eventually(lambda: port["age_seconds"]["definitions"] > 3, port.said)
    assert port["age_seconds"]["records"] > 3


def test_other_machines_need_the_password_and_an_old_round_is_not_ready(tmp_path, monkeypatch):
    (file := tmp_path / "password").write_text("secret\n")
    watch = Watch(mock.Mock(wall_ms=lambda: 200_000))
    watch.status = lambda: Status({"records": 0, "positions": 199_000}, {}, {"orders": 3}, {"orders": "why"}, (), {})
    monkeypatch.setattr(login, "is_loopback", lambda _: False)
    with mock.patch("odradek.cli.copying.standby_port.note") as note, serving(watch, 0, None, str(file)):
        port = int(re.search(r"port (\d+)", note.call_args[0][0])[1])
        assert get(port, "/metrics") == (401, "log in with the password in --http-password-file\n")
        assert json.loads(get(port, "/health/ready")[1]) == {"status": "not ready"}
        right = {"authorization": "Basic eDpzZWNyZXQ="}
        ages = series(get(port, "/metrics", **right)[1], "odradek_standby_age_seconds")
        assert ages == {"records": 200, "positions": 1, "definitions": math.inf}
        assert json.loads(get(port, "/health/ready", **right)[1])["checks"] == {
            "records": "the last complete round began 200 s ago",
            "positions": "ok",
            "definitions": "no round is complete yet",
            "topics": "topic orders: why",
        }


@pytest.mark.parametrize(
    ("options", "code", "message"),
    [
        *((f"--http-port 0 --{it}", 2, "cannot be combined") for it in ("once", "finish", "dry-run", "give-up")),
        ("--http-host 127.0.0.1", 2, "--http-host needs --http-port"),
        ("--http-password-file x", 2, "--http-password-file needs --http-port"),
        ("--http-port 0 --http-password-file {folder}/absent", 2, "--http-password-file: cannot read"),
        ("--http-port {taken}", 1, "--http-port: cannot listen on 127.0.0.1:"),
    ],
)
def test_mistakes(tmp_path, options, code, message):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        words = f"migrate --from 127.0.0.1:{port} -b 127.0.0.1:{port} {options}".split()
        done = commands.run(*(each.format(folder=tmp_path, taken=port) for each in words))
    assert (done.code, message in done.err) == (code, True), done


def test_only_a_whole_run_moves_the_time_in_the_metrics_file(make_cluster, tmp_path):
    cluster, file = make_cluster(["odradek"]), tmp_path / "shop.prom"
    cluster.create_topic("orders")

    def create(*options, place=tmp_path / "place", code=0):
        backup(cluster.bootstrap, "create", place, "--metrics-file", file, *options, code=code)
        names = "failed", "last_whole_run_timestamp_seconds"
        return tuple(series(file.read_text(), f"odradek_backup_{each}")["shop"] for each in names)

    assert create("--topic", "orders,absent", code=1) == (1, 0)
    before_ms = wire.now_ms()
    failed, first = create()
    assert (failed, before_ms / 1000 <= first <= wire.now_ms() / 1000) == (0, True)
    assert create("--topic", "orders,absent", code=1) == (1, first)
    assert create(place=tmp_path / "not/mounted", code=1) == (1, first)
    failed, second = create()
    assert (failed, second > first) == (0, True)

    done = backup(cluster.bootstrap, "create", tmp_path / "place", "--metrics-file", tmp_path / "no/x.prom", code=1)
    assert ("Run 5 has" in done.out, "--metrics-file: cannot write" in done.err) == (True, True)
    cluster.kill()
    assert create("--request-timeout-ms", 200, code=1) == (1, second)


def test_a_backup_that_systemd_stops_has_failed(tmp_path):
    file = tmp_path / "shop.prom"
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(TIMEOUT_S)
        words = "backup", "create", tmp_path, "--metrics-file", file, "-b", f"127.0.0.1:{silent.getsockname()[1]}"
        with moves.following(words, tmp_path / "output") as process, silent.accept()[0]:
            process.terminate()
            assert process.wait(TIMEOUT_S)
    assert series(file.read_text(), "odradek_backup_failed") == {"shop": 1}
