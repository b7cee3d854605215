"""`odradek apply` on three brokers with a registry: schemas, replication factors, and runs that are killed."""

import contextlib
import itertools
import json
import random
import subprocess

import pytest

from odradek.cluster_file.reading import read_files
from odradek.network.client.connection_pool import ConnectionPool
from odradek.schemas.registry.admin import RegistryAdmin
from tests import sized
from tests.site.test_site import commands_in
from tests.support.cluster_files import RISKY, Applier, guarded
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.registry import running_registry
from tests.support.terminals import Output, running_command


@contextlib.contextmanager
def with_registry(directory, zookeeper, brokers):
    with (
        guarded("odradek", directory, zookeeper, brokers) as site,
        running_registry(site.cluster.bootstrap, directory / "registry") as registry,
    ):
        site.options = ("-b", site.cluster.bootstrap, "--schema-registry", registry.url)
        site.registry = RegistryAdmin(registry.url)
        yield site


@pytest.fixture(scope="module")
def site(tmp_path_factory, zookeeper):
    with with_registry(tmp_path_factory.mktemp("rollouts"), f"{zookeeper}/rollouts", 3) as site:
        yield site


@pytest.fixture
def root(site, tmp_path):
    return Applier(tmp_path, *site.options)


def record(name, *optional, **required):
    fields = [{"name": each, "type": "int", "default": 0} for each in optional]
    fields += [{"name": each, "type": kind} for each, kind in required.items()]
    return json.dumps({"type": "record", "name": name, "fields": fields})


def replicas(site, topic):
    with site.cluster.client() as client:
        return [each.replicas for each in client.topic(topic).partitions.values()]


def test_a_schema_that_the_registry_refuses_stops_everything(site, root):
    text = "topics: {typed: {value-schema: {schema: s.avsc, compatibility: %s}}, %s: }"
    root.write(record("S", "a"), "s.avsc")
    root.ensure(text % ("FULL", "first"))
    root.write(json.dumps(json.loads(record("S", "a")), indent=3, sort_keys=True), "s.avsc")
    assert not root.changes(text % ("FULL", "first"))
    for schema in (record("S", "a", b="int"), record("S", b="Unknown")):
        root.write(schema, "s.avsc")
        done = root.apply(text % ("FULL_TRANSITIVE", "second"), *RISKY)
        assert (done.code, "nothing was changed" in done.err, "cluster.yaml:1: subject typed-value" in done.err) == (
            1,
            True,
            True,
        ), done
    assert "second" not in root.exported().topics
    root.write(record("S", "a", b="int"), "s.avsc")
    root.ensure(text % ("NONE", "second"))
    root.write(record("S", "a"), "s.avsc")
    assert "s.avsc is version 1 of typed-value, whose latest is 2" in root.ensure(text % ("NONE", "second")).err
    assert site.registry.versions("typed-value") == [1, 2]


def test_a_weaker_compatibility_level_is_risky_for_a_subject_that_has_schemas(root):
    text = "subjects: {%s: {schema: s.avsc, compatibility: %s}}"
    root.write(record("S", "a"), "s.avsc")
    root.ensure(text % ("promised", "BACKWARD"))
    risks = [root.changes(text % ("promised", each))[0][4] for each in ("NONE", "FORWARD", "FULL")]
    assert risks == [True, True, False]
    assert not any(each[4] for each in root.changes(text % ("unpromised", "NONE")))
    assert root.changes("default-compatibility: NONE")[0][4]


def test_an_export_gives_an_empty_cluster_the_same_export(site, root, tmp_path, zookeeper):
    files = {
        "part.avsc": record("Part", "a"),
        "whole.avsc": record("Whole", part="Part"),
        "base.proto": 'syntax = "proto3";\n// A comment.\nmessage Base { int32 a = 1; }',
        "top.proto": 'syntax = "proto3"; import "base.proto"; message Top { Base base = 1; }',
        "text.json": '{"type": "string"}',
        "noted.json": json.dumps({"schema": record("Noted"), "metadata": {"properties": {"owner": "us"}}}),
    }
    for name, text in files.items():
        root.write(text, name)
    secrets = {"environment": {"EXPORTED_PASSWORD": "secret"}}
    root.ensure(
        """
        topics:
          whole:
            partitions: 2
            configs: {cleanup.policy: compact}
            key-schema: text.json
            value-schema: {schema: whole.avsc, references: {Part: ":.eu:part"}}
        subjects:
          ":.eu:part": part.avsc
          ":.eu:whole": {schema: whole.avsc, references: {Part: part}}
          a/base.proto: {schema: base.proto, compatibility: FORWARD}
          top: {schema: top.proto, references: {base.proto: a/base.proto}}
          noted: noted.json
        default-compatibility: FULL
        users: {exported: {password: {env: EXPORTED_PASSWORD}, produces: whole, quotas: {producer_byte_rate: 1000}}}
        """,
        **secrets,
    )
    root.write(record("Part", "a", "b"), "part.avsc")
    root.ensure("subjects: {':.eu:part': part.avsc}")
    first = root.export()
    assert "earlier:" in first.read_text()
    assert root.run("apply", first).out == "The cluster agrees with the files.\n"
    with with_registry(tmp_path / "empty", f"{zookeeper}/rollouts-empty", 3) as empty:
        other = Applier(tmp_path / "other", *empty.options)
        done = other.run("apply", first, *RISKY, **secrets)
        assert done.code == 0, done
        second = other.export()
    one, two = ({it.name: it.read_text() for it in each.parent.rglob("*.*")} for each in (first, second))
    assert one == two
    assert len(one) >= 9


def test_the_factor_changes_by_a_reassignment_and_the_minimum_isr_follows_it(site, root):
    text = "topics: {resized: {partitions: %d, replication-factor: %d, configs: {min.insync.replicas: %d}}}"
    root.ensure(text % (3, 1, 1))
    plain = Applier(root.folder, "-b", site.cluster.bootstrap)
    assert plain.run("produce", "resized", stdin=b"one\ntwo\n").code == 0
    leaders = [each[0] for each in replicas(site, "resized")]
    done = root.ensure(text % (4, 3, 2), "--throttle=10000000")
    assert [each.split()[4] for each in done.out.splitlines() if each.startswith("done")] == [
        "partitions",
        "replication-factor",
        "min.insync.replicas",
    ]
    assert [len(each) for each in replicas(site, "resized")] == [3] * 4
    assert "throttled" not in plain.run("topics", "describe", "resized").out
    assert ("resized", "replication-factor", "3", "2", True) in root.changes(text % (4, 2, 2))

    assert "add --config min.insync.replicas=1" in plain.run("topics", "alter", "resized", "-r", "1").err
    assert "needs as many brokers" in plain.run("topics", "alter", "resized", "-r", "4", "-p", "5").err
    assert plain.run("topics", "alter", "resized", "-r", "1", "-c", "min.insync.replicas=1").code == 0
    assert replicas(site, "resized")[:3] == [[each] for each in leaders]
    assert not root.changes(text % (4, 1, 1))
    assert sorted(plain.run("consume", "resized", "--from-beginning", "--max=2").out.split()) == ["one", "two"]


def test_a_killed_process_has_said_what_it_did_and_a_repetition_finishes_its_move(site, root):
    root.ensure("topics: {slow: {partitions: 1, replication-factor: 1}}")
    plain = Applier(root.folder, "-b", site.cluster.bootstrap)
    assert plain.run("produce", "slow", stdin=(b"x" * 9999 + b"\n") * 600).code == 0
    text = "topics: {slow: {replication-factor: 2}, quick: }"
    arguments = ("apply", str(root.write(text)), *root.options, "--force", "--throttle=1000")
    with running_command(*arguments, stdout=subprocess.PIPE) as process:
        assert Output(process.stdout).wait_for(4)[3] == "done: + topic quick"
        eventually(lambda: len(replicas(site, "slow")[0]) == 2)
    assert root.changes(text) == [("slow", "replication-factor", "1", "2", False)]
    with running_command(*arguments[:-1], "--throttle=2000", stdout=subprocess.PIPE):
        eventually(lambda: "throttled.rate=2000" in plain.run("configs", "describe", "--entity-type=brokers").out)
    root.ensure(text, "--throttle=100000000")
    assert "throttled" not in plain.run("topics", "describe", "slow").out


class Killed(BaseException):
    pass


@contextlib.contextmanager
def killed_at(number, *, is_carried_out):
    """The command ends at its nth request that changes something, before or after the other side has it."""
    counter = itertools.count()

    def ending(call, changes):
        def calling(*arguments, **more):
            if not changes(*arguments) or next(counter) != number:
                return call(*arguments, **more)
            if is_carried_out:
                call(*arguments, **more)
            raise Killed

        return calling

    def is_change(_pool, _address, message, *_):
        names = ("Create", "Delete", "Alter", "Incremental")
        return type(message).__name__.startswith(names) and not getattr(message, "validate_only", False)

    with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
        patch.setattr(ConnectionPool, "call", ending(ConnectionPool.call, is_change))
        patch.setattr(RegistryAdmin, "register", ending(RegistryAdmin.register, lambda *it: it[2]["schema"] != "{"))
        yield


CONFIGS = {
    "retention.ms": {"1h": "3600000", "3600000": "3600000", "-1": "-1"},
    "cleanup.policy": {"compact": "compact", " delete": "delete"},
    "preallocate": {"FALSE": "false"},
    "min.cleanable.dirty.ratio": {".25": "0.25", "0.50": "0.5"},
}


class Model:
    """What all files so far have said, in plain values. Each new file writes some of the sections."""

    def __init__(self, seed):
        self.chance, self.prefix = random.Random(seed), f"s{seed}-"
        self.facts, self.passwords = {}, {}

    def some(self, items):
        return [each for each in items if self.chance.random() < 0.6]

    def names(self, kind):
        return self.some(f"{self.prefix}{kind}{number}" for number in range(3))

    def draw(self, root):
        topics = {name: self.topic(name, root) for name in self.names("t")}
        groups = {name: self.group(name) for name in self.names("g")}
        return json.dumps({"topics": topics, "users": {it: self.user(it) for it in self.names("u")}, "groups": groups})

    def topic(self, name, root):
        chance, facts, written = self.chance, self.facts, {}
        written["partitions"] = facts["partitions", name] = facts.get(("partitions", name), 1) + chance.randrange(2)
        for key in self.some(["replication-factor", "configs", "value-schema"]):
            if key == "replication-factor":
                written[key] = facts["factor", name] = chance.choice([1, 2, 2, 3])
            elif key == "configs":
                written[key] = {each: chance.choice(list(CONFIGS[each])) for each in self.some(CONFIGS)}
                facts["configs", name] = {each: CONFIGS[each][text] for each, text in written[key].items()}
            else:
                facts["fields", name] = facts.get(("fields", name), 0) + chance.randrange(2)
                root.write(record("R", *(f"f{n}" for n in range(facts["fields", name]))), f"{name}.avsc")
                written[key] = f"{name}.avsc"
        return written

    def user(self, name):
        self.passwords[name] = self.chance.choice(["one", "two"])
        written = {"password": {"env": name}}
        if self.chance.random() < 0.7:
            produces, groups, denied = self.names("t"), self.names("g"), self.names("t")
            written |= {"produces": produces, "consumes": {"groups": [f"{each}*" for each in groups]}}
            written["acls"] = [{"topic": each, "operations": "delete", "permission": "deny"} for each in denied]
            self.facts["acls", name] = {
                *(f"topic {each}: allow User:{name} write from *" for each in produces),
                *(f"group {each} (prefixed): allow User:{name} read from *" for each in groups),
                *(f"topic {each}: deny User:{name} delete from *" for each in denied),
            }
        if self.chance.random() < 0.7:
            keys = self.some(["producer_byte_rate", "consumer_byte_rate"])
            written["quotas"] = self.facts["quotas", name] = {key: self.chance.randint(1, 2) * 10**6 for key in keys}
        return written

    def group(self, name):
        self.facts["group", name] = dict.fromkeys(self.some(["consumer.session.timeout.ms"]), "50000")
        return {"configs": self.facts["group", name]}

    def seen_in(self, found):
        readers = {
            "partitions": lambda name: found.topics[name].partitions,
            "factor": lambda name: found.topics[name].replication_factor,
            "configs": lambda name: found.topics[name].configs or {},
            "fields": lambda name: len(
                json.loads(found.subjects[f"{name}-value"].schemas[-1].content["schema"])["fields"]
            ),
            "acls": lambda name: set(map(str, found.acls.get(f"User:{name}", ()))),
            "quotas": lambda name: found.quotas.get((name, None, None), {}),
            "group": lambda name: found.groups.get(name, {}),
        }
        return {(kind, name): readers[kind](name) for kind, name in self.facts}


@pytest.mark.parametrize("seed", sized.seeds(4))
def test_random_files_with_kills_end_as_the_last_file_says(site, root, seed):
    model = Model(seed)
    deployer = "users: {deployer: {password: {env: P}, acls: [%s]}}"
    rights = ", ".join(f"{{{each}, operations: all}}" for each in ("cluster: true", "topic: '*'", "group: '*'"))
    root.ensure(deployer % rights, environment={"P": "p"})
    user = site.as_user(root.folder, "deployer", "p")
    user.options += site.options[2:]
    for _ in range(5):
        text = model.draw(root)
        for _ in range(model.chance.randrange(3)):
            with killed_at(model.chance.randrange(6), is_carried_out=model.chance.random() < 0.5):
                done = user.apply(text, *RISKY, environment=model.passwords)
                assert done.code == 0, done
        user.ensure(text, environment=model.passwords)
        assert model.seen_in(root.exported()) == model.facts
        for name, password in model.passwords.items():
            assert site.as_user(root.folder, name, password).run("topics", "list").code == 0


def test_the_page(site, root, monkeypatch):
    page = ROOT / "docs/operations/cluster-file.md"
    blocks = [each.partition("```")[0] for each in page.read_text().split("```yaml\n")[1:]]
    monkeypatch.chdir(root.folder)
    root.write(blocks[0])
    root.write(record("Order"), "schemas/order.avsc")
    root.write(blocks[1], "more.yaml")
    root.write(record("Money"), "schemas/money.avsc")
    root.write(record("Invoice", total="Money"), "schemas/invoice.avsc")
    secrets = {"environment": {"BILLING_PASSWORD": "b", "CI_PASSWORD": "c"}}
    assert root.run("apply", root.write(blocks[-1], "ci.yaml"), *RISKY, **secrets).code == 0
    ci = site.as_user(root.folder, "ci", "c")
    ci.options += site.options[2:]
    commands = [each.split()[1:] for each in commands_in(page)]
    assert [ci.run(*each, stdin=b"y\n", **secrets).code for each in commands] == [3, 0, 0]
    assert ci.run("apply", "cluster.yaml", "more.yaml", *RISKY, **secrets).code == 0
    assert read_files(["cluster.yaml"]).topics.items() <= root.exported().topics.items()
