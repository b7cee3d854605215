"""The commands of the pages on a standby, a lost site and bad records, on secured clusters."""

import contextlib
import os
import re
import shlex
import sys
from datetime import UTC, datetime
from pathlib import Path
from unittest import mock

import pytest
from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

import odradek
from odradek.copying.transfer import Transfer
from tests.cluster.test_backup import Operator
from tests.cluster.test_standby_port import Port, series
from tests.operations.pages import command_of, page_text
from tests.support import commands, moves, wire
from tests.support.backups import content
from tests.support.copy_models import Killed
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.replication import QUIET

pytestmark = pytest.mark.timeout(600)


def steps(page):
    return [each.splitlines() for each in re.findall(r"```sh\n(.*?)```", page_text(page), re.DOTALL)]


class Site:
    """A cluster with a registry, and the application `shop`, which has only the rights that ACLs give it."""

    def __init__(self, cluster, folder):
        folder.mkdir()
        self.cluster, self.admin = cluster, Operator(cluster, folder)
        self.admin("echo secret | odradek users set shop --password-file -")
        self.shop = cluster.client_config | {"sasl.username": "shop", "sasl.password": "secret"} | QUIET

    def admit(self):
        self.cluster.create_topic("orders")
        self.admin("odradek acls add --principal User:shop --operation read --operation write --topic orders")
        self.admin("odradek acls add --principal User:shop --operation read --group billing")
        self.admin("odradek acls add --principal User:bob --deny --operation read --topic orders")

    def write(self, value, **options):
        """Returns the record's offset, or the code of the error."""
        producer, found = Producer(self.shop), []
        producer.produce("orders", value, on_delivery=lambda *result: found.extend(result), **options)
        assert not producer.flush(TIMEOUT_S)
        return found[0].code() if found[0] else found[1].offset()

    def bill(self, last):
        """Returns what the group reads up to this value, and commits."""
        settings, values = self.shop | {"group.id": "billing", "auto.offset.reset": "earliest"}, []
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe(["orders"])
            while last not in values:
                record = consumer.poll(TIMEOUT_S)
                assert not record.error(), record.error()
                values.append(record.value().decode())
        return values

    def records(self, topic="orders"):
        return {each[0]: each[3].decode() for each in content(self.cluster.client_config | QUIET, topic)[0][2]}

    def acls(self):
        return self.admin("odradek acls list").stdout

    @property
    def registry(self):
        return SchemaRegistryClient(self.cluster.schema_registry.client_config)

    def register(self, subject, kind):
        return self.registry.register_schema(subject, Schema(f'"{kind}"', "AVRO"))


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setenv("ODRADEK_PROFILES", str(tmp_path / "profiles.toml"))
    with contextlib.ExitStack() as stack:

        def start(name):
            cluster = odradek.Cluster(security="SASL_SSL", schema_registry=True)
            found = Site(stack.enter_context(cluster), tmp_path / name)
            (line,) = (each for each in steps("standby.md")[0] if f" set {name} " in each)
            line = line.replace(f"{name}-0:9093", cluster.bootstrap_servers)
            found.admin(
                line.replace(f"/etc/odradek/{name}.properties", found.admin.variables["ODRADEK_COMMAND_CONFIG"])
            )
            return found

        yield start


def operate(lines, code=0):
    """Runs commands that have nothing but the profiles to go by, and returns all that they print."""
    results = [commands.run(*shlex.split(line)[1:]) for line in lines]
    assert [each.code for each in results] == [code] * len(lines), results
    return "".join(each.out + each.err for each in results)


@contextlib.contextmanager
def service(folder):
    """Runs the command of the unit, on loopback. Yields its process and its port."""
    (password := folder / "metrics.password").write_text("secret")
    line = command_of("odradek-standby.service").replace("0.0.0.0", "127.0.0.1").replace("8090", "0")
    words, output = (
        line.replace("/etc/odradek/metrics.password", str(password)).split(),
        folder / wire.fresh_name("log"),
    )
    assert " ".join(words).startswith(*steps("standby.md")[1])
    program = "env", f"ODRADEK_PROFILES={os.environ['ODRADEK_PROFILES']}", sys.executable, "-m", "odradek"
    with moves.following(words[1:], output, program) as process:
        yield process, Port(output)


def until_copied(main, standby, port):
    def state(site):
        return site.records(), site.cluster.committed("billing", "orders")

    eventually(lambda: port.ready()["code"] == 200 and state(main) == state(standby), port.said)


def test_standby(site, tmp_path):
    _, _, cure, switch, give_up, way_back = steps("standby.md")
    main, standby = site("main"), site("standby")
    main.admit()
    assert (main.write("a"), main.bill("a"), main.write("b")) == (0, ["a"], 1)
    with service(tmp_path) as (process, port):
        until_copied(main, standby, port)
        assert (standby.write("early"), port["lacks"]) == (KafkaError.POLICY_VIOLATION, {})
        with mock.patch.object(Transfer, "open", side_effect=Killed), pytest.raises(Killed):
            operate(switch)
        assert main.write("closed") == standby.write("closed") == KafkaError.POLICY_VIOLATION
        operate(give_up)
        assert main.write("c") == 2
        operate(switch)
        assert process.wait(TIMEOUT_S) == 0, port.said()
    assert "the target has taken over" in operate(give_up, code=1)
    assert (main.write("forgotten"), standby.write("d")) == (KafkaError.POLICY_VIOLATION, 3)
    assert (standby.bill("d"), standby.write("e"), standby.acls()) == (["b", "c", "d"], 4, main.acls())

    operate(way_back)
    assert (standby.write("forgotten"), main.write("f")) == (KafkaError.POLICY_VIOLATION, 5)
    assert (main.bill("f"), main.records()) == (["e", "f"], dict(enumerate("abcdef")))

    main.cluster.delete_topic("orders")
    main.cluster.create_topic("orders")
    assert main.write("anew") == 0
    assert "[source: main, target: standby]" in operate(cure)
    assert standby.records() == {0: "anew"}


@pytest.mark.parametrize("conflicts", [False, True])
def test_lost_site(site, tmp_path, conflicts):
    fail_over, reclaim, replay, switch, empty_registry = steps("lost-site.md")
    main, standby = site("main"), site("standby")
    main.admit()
    first_id = main.register("orders-value", "string")
    assert (main.write("a"), main.bill("a"), main.write("b")) == (0, ["a"], 1)
    with service(tmp_path) as (_, port):
        until_copied(main, standby, port)
    assert main.write("uncopied") == 2
    lost_id = main.register("refunds-value" if conflicts else "orders-key", "int")
    main.cluster.stop_schema_registry()
    main.cluster.kill(0)

    operate(fail_over)
    assert (standby.write("c"), standby.bill("c")) == (2, ["b", "c"])
    assert standby.registry.get_latest_version("orders-value").schema_id == first_id
    second_id = standby.register("refunds-value", "long")
    assert second_id > lost_id

    main.cluster.start_broker(0)
    main.cluster.start_schema_registry()
    if conflicts:
        assert "refunds-value" in operate(reclaim, code=1)
        main.cluster.stop_schema_registry()
        operate(empty_registry)
        main.cluster.start_schema_registry()
    with service(tmp_path) as (_, port):  # nobody has disabled it
        eventually(lambda: port["topic_failed"] == {"orders": 1}, port.said)
    assert standby.records() == {0: "a", 1: "b", 2: "c"}
    (saved,) = set(re.findall(r"saved\.orders\.[0-9a-f]{8}", operate(reclaim)))
    assert (main.records(saved), main.records()) == ({2: "uncopied"}, standby.records())
    assert re.search(rf"{saved}.*User:bob|User:bob.*{saved}", main.acls())
    operate([each.replace("saved.orders.ID", saved) for each in replay])
    operate(switch)

    assert (standby.write("forgotten"), main.write("d")) == (KafkaError.POLICY_VIOLATION, 4)
    assert main.bill("d") == ["uncopied", "d"]
    assert main.registry.get_latest_version("refunds-value").schema_id == second_id
    assert conflicts or main.registry.get_schema(lost_id).schema_str == '"int"'
    with service(tmp_path) as (_, port):
        until_copied(main, standby, port)
    assert list(standby.records().values()) == ["a", "b", "c", "uncopied", "d"]


def test_bad_records(site, tmp_path):
    main, since_s = site("main"), wire.now_ms() // 60_000 * 60 - 600
    since = f"{datetime.fromtimestamp(since_s, UTC):%Y-%m-%dT%H:%M}"
    look, undo, take_back = (" && ".join(it).replace("2027-01-31T14:00", since) for it in steps("bad-records.md"))
    main.admit()
    main.register("orders-value", "string")
    for value, after_ms in (("a", -60_000), ("b", -1), ("garbage", 0), ("more garbage", 60_000)):
        main.write(value, timestamp=since_s * 1000 + after_ms)
    everything, acls = dict(enumerate(main.bill("more garbage"))), main.acls()

    main.admin(look)
    assert main.records() == everything
    main.admin(undo)
    assert main.records() == {0: "a", 1: "b"}
    main.admin(take_back)
    assert main.records() == everything
    main.admin(undo)
    assert (main.write("c"), main.bill("c")) == (4, ["c"])
    assert (main.records(), main.acls()) == ({0: "a", 1: "b", 4: "c"}, acls)

    main.admin(command_of("odradek-backup.service").replace("/var/lib/odradek-backup", str(tmp_path)))
    assert series((tmp_path / "records.prom").read_text(), "odradek_backup_failed") == {"records": 0}
