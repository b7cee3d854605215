"""The topic and the instances that share it."""

import asyncio
import contextlib
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.client.admin.configs import TOPIC_RESOURCE, alter_configs
from odradek.client.producer import ProducerSettings
from odradek.dev.ports import free_ports
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.registry.errors import RestError
from odradek.registry.highest_ids import SUFFIX, HighestIds
from odradek.registry.records import Record, Writer
from odradek.registry.settings import Change
from odradek.registry.store import FAILURES, Epoch, Store
from odradek.registry.topic import SchemasTopic
from tests.registry.topics import REDPANDA, fill
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.registry import avro


def test_a_foreign_topic_is_served_and_its_text_is_compared_by_meaning(cluster, topic, make_registry):
    fill(cluster, topic, REDPANDA)
    registry = make_registry().start()
    assert registry.get("/subjects") == ["a"]
    assert registry.get("/schemas/ids/1")["schema"] == '{ "type" : "int" }'
    assert registry.ok("POST", "/subjects/a", {"schema": '"int"'})["id"] == registry.register("a", '"int"') == 1
    assert registry.register("a", '"float"') == 5
    assert registry.stop() == 0
    assert "Traceback" not in registry.log()


@pytest.mark.parametrize(
    ("policy", "partitions", "message"),
    [("delete", 1, "cleanup.policy=delete"), ("compact,delete", 1, "retention"), ("compact", 2, "2 partitions")],
)
def test_an_unsafe_topic_is_refused(cluster, topic, make_registry, policy, partitions, message):
    fill(cluster, topic, configs=[("cleanup.policy", policy)], partitions=partitions)
    (line,) = make_registry().fail_to_start().splitlines()
    assert message in line


def test_writes_are_refused_while_the_cleanup_policy_is_unsafe(cluster, topic, monkeypatch):
    monkeypatch.setattr("odradek.registry.store.POLICY_INTERVAL_S", 0.05)

    async def write(store):
        try:
            await store.claim(store.state.writer)
            return await store.commit(lambda: Change([Record(b'{"keytype":"NOOP"}', None)], "written"))
        except RestError as error:
            return str(error)

    with cluster.client() as client, contextlib.ExitStack() as stack, asyncio.Runner() as runner:
        me = Writer("me", "http://127.0.0.1")
        store = Store(SchemasTopic(client, topic), me, lambda _, size: stack.enter_context(ThreadPoolExecutor(size)))
        runner.run(store.load(None))
        following = runner.get_loop().create_task(store.follow())
        for policy, outcome in (("compact,delete", "cleanup.policy=compact,delete"), ("compact", "written")):
            assert alter_configs(client, TOPIC_RESOURCE, topic, [("cleanup.policy", policy)])[0] == 0
            eventually(
                lambda outcome=outcome: outcome in runner.run(asyncio.sleep(0.05, "")) + runner.run(write(store))
            )
        assert not following.done()


def test_a_recreated_topic_ends_writes_but_not_reads(cluster, topic, make_registry):
    registry = make_registry().start()
    registry.register("s", '"int"')
    with cluster.client() as client:
        request = DeleteTopicsRequest(topic_names=[topic], timeout_ms=60_000)
        assert client.call_controller(request, max_version=5).responses[0].error_code == 0
    eventually(lambda: fill(cluster, topic) or True, ignoring=FAILURES)
    assert registry.try_register("s", '"long"').status == 500
    eventually(lambda: registry.call("GET", "/health").status == 503)
    assert registry.try_register("s", '"long"').code == 50001
    assert registry.get("/schemas/ids/1/schema") == "int"
    assert make_registry().start().get("/subjects") == []


def test_no_id_is_assigned_again_after_the_topic_was_deleted(cluster, topic, make_registry):
    registry = make_registry().start()
    assert [registry.register(name, avro(name[-1])) for name in ("a", "b", ":.eu:c")] == [1, 2, 1]
    registry.kill()
    cluster.delete_topic(topic)
    registry.start()
    assert [registry.register(name, avro(name[-1])) for name in ("d", ":.eu:e", ":.us:f")] == [3, 2, 1]
    registry.ok("PUT", "/mode/a", {"mode": "IMPORT"})
    assert registry.register("a", avro("a"), id=1, version=1) == 1


def test_the_ids_of_a_topic_that_was_only_loaded_outlive_it(cluster, topic, make_registry):
    fill(cluster, topic, REDPANDA)
    registry = make_registry().start()
    with cluster.client() as client:
        eventually(lambda: SchemasTopic(client, topic + SUFFIX).committed_end(1000), ignoring=FAILURES)
    registry.kill()
    cluster.delete_topic(topic)
    assert registry.start().register("a", '"float"') == 5


def test_a_deleted_topic_of_highest_ids_is_written_again(cluster, topic, make_registry):
    registry = make_registry().start()
    assert registry.register("a", avro("a")) == 1
    cluster.delete_topic(topic + SUFFIX)
    assert registry.try_register("b", avro("b")).code == 50001
    assert registry.register("b", avro("b")) == 2
    registry.kill()
    cluster.delete_topic(topic)
    assert registry.start().register("c", avro("c")) == 3


def test_a_killed_instance_returns_with_everything_and_writes_again(make_registry):
    registry = make_registry(port=free_ports(1)[0]).start()
    assert [registry.register(name, avro(name)) for name in ("kept", "erased")] == [1, 2]
    registry.ok("DELETE", "/subjects/erased")
    registry.ok("DELETE", "/subjects/erased?permanent=true")
    registry.kill()
    registry.start()
    assert registry.get("/subjects?deleted=true") == ["kept"]
    assert registry.register("new", avro("new")) == 3


def test_the_brokers_refuse_a_former_epoch(cluster, topic):
    with cluster.client() as client:
        log = SchemasTopic(client, topic)
        log.open(None)
        ids = HighestIds(log, ProducerSettings())
        former = Epoch(log, ids)
        former.commit([Record(b"first", b"")])
        current = Epoch(log, ids)
        with pytest.raises(FAILURES, match=r"PRODUCER_FENCED|INVALID_PRODUCER_EPOCH"):
            former.commit([Record(b"fenced", b"")])
        end, position, keys = current.commit([Record(b"second", b"")]), 0, []
        while position < end:
            records, position = log.poll()
            keys += [key for _, key, _ in records]
    assert keys == [b"first", b"second"]


def test_instances_forward_to_one_writer_and_replace_it_when_it_stalls(make_registry):
    one, two = (each.wait_ready() for each in [make_registry().launch() for _ in range(2)])

    def writers():
        return [each.get("/health")["writer"] for each in (one, two)]

    for number in range(1, 11):
        through, other = (one, two) if number % 2 else (two, one)
        assert through.register("a/b c", avro("R", f"f{number}")) == number
        assert other.get(f"/schemas/ids/{number}/schema") == avro("R", f"f{number}")
    assert two.ok("DELETE", "/subjects/a%2Fb%20c/versions/10") == 10
    assert two.get("/subjects/a%2Fb%20c/versions/latest")["version"] == 9
    assert writers() == [True, False]

    one.pause()
    assert two.register("s", avro("R", "two")) == 11
    one.resume()
    assert one.register("s", avro("R", "one")) == 12
    assert writers() == [False, True]

    stray = {"Odradek-Forwarded-To": one.get("/health")["instance"]}
    assert one.call("PUT", "/config", {"compatibility": "NONE"}, stray).status == 503
    assert writers() == [False, True]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--advertised-url=http://user:secret@127.0.0.1:1", "--advertised-url must have the form"),
        ("--advertised-url=127.0.0.1:1", "--advertised-url must have the form"),
        (f"--tls-key={__file__}", "need --tls-certificate"),
        (f"--tls-certificate={__file__}", "--tls-certificate"),
    ],
)
def test_a_bad_option_is_one_line(cluster, arguments, message):
    done = run("registry", "-b", cluster.bootstrap, "--port=0", arguments)
    assert (done.code, len(done.err.splitlines())) == (2, 1)
    assert message in done.err
    assert "secret" not in done.err


def test_a_port_in_use_is_one_line(cluster):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        done = run("registry", "-b", cluster.bootstrap, f"--port={taken.getsockname()[1]}")
    assert (done.code, len(done.err.splitlines())) == (1, 1)
    assert "cannot listen" in done.err


def test_brokers_and_commands_do_not_import_the_http_server():
    code = """if True:
        import importlib, sys
        import odradek.broker.server.broker_server
        from odradek.cli.main import COMMANDS
        for module, _ in COMMANDS.values():
            importlib.import_module(module)
        print([name for name in sys.modules if name.startswith("aiohttp")])
    """
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "[]\n"
