"""The scenarios of docs/start/faults.md pass on its application and fail on a naive one, with both clients."""

import contextlib
import inspect
import re
import sys
import threading
import types
from pathlib import Path

import pytest
from aiokafka.errors import KafkaError
from confluent_kafka import KafkaException

from odradek import Cluster
from tests.cluster.test_pytest_plugin import run_pytest
from tests.support.paths import ROOT
from tests.support.wire import fresh_name

SHOP, TESTS = re.findall(r"```python\n(.*?)```", (ROOT / "docs/start/faults.md").read_text(), re.DOTALL)
SOURCES = {"confluent-kafka": SHOP, "aiokafka": Path(__file__).with_name("shop_aiokafka.py").read_text()}
MISTAKES = {
    1: (r'idempotence": True', 'idempotence": False'),
    2: (r"offset not in dict\(self.ledger\)", "True"),
    3: (r"(assignments \+= 1)\n.*", r"\1"),
    4: (r"any\(errors\)|delivery.done\(\) and delivery.exception\(\)", "False"),
    5: (r'"enable.idempotence": True', '"acks": 0'),
    6: (r"raise TimeoutError.*", "return"),
    7: (r'raise RuntimeError\("another.*', "pass"),
    8: (r"KafkaError.TOPIC_AUTHORIZATION_FAILED|(?<=suppress\()errors.TopicAuthorizationFailedError", "EOFError"),
    9: ('"earliest"', '"latest"'),
    10: ("except ValueError", "except Exception"),
}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(2, {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2}) as made:
        yield made


@contextlib.contextmanager
def application(source):
    shop = types.ModuleType("shop")
    exec(source, vars(shop))
    if not hasattr(shop, "LOOP"):
        yield shop
        return
    thread = threading.Thread(target=shop.LOOP.run_forever)
    thread.start()
    try:
        yield shop
    finally:
        for client in shop.RUNNING:
            with contextlib.suppress(KafkaError):  # a fenced producer
                shop.run(client.stop())
        shop.LOOP.call_soon_threadsafe(shop.LOOP.stop)
        thread.join()
        shop.LOOP.close()


def run_scenario(number, source, cluster, monkeypatch):
    with application(source) as shop:
        monkeypatch.setitem(sys.modules, "shop", shop)
        names = {}
        exec(TESTS, names)
        (test,) = (each for name, each in names.items() if name.startswith(f"test_{number}_"))
        given = {"kafka": cluster, "kafka_cluster": cluster, "kafka_topic": fresh_name()}
        cluster.create_topic(given["kafka_topic"])
        wanted = inspect.signature(test).parameters
        test(*(given.get(name) or cluster.start_schema_registry() for name in wanted))


@pytest.mark.parametrize("number", MISTAKES)
@pytest.mark.parametrize("client", SOURCES)
def test_a_scenario_tells_a_correct_application_from_a_naive_one(cluster, monkeypatch, client, number):
    run_scenario(number, SOURCES[client], cluster, monkeypatch)
    naive, changes = re.subn(*MISTAKES[number], SOURCES[client])
    assert changes == 1
    with pytest.raises((AssertionError, pytest.fail.Exception, KafkaError, KafkaException)) as failure:
        run_scenario(number, naive, cluster, monkeypatch)
    assert "never fired" not in str(failure.value)


def test_the_guide_works_as_written(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    assert "10 passed" in run_pytest(tmp_path, TESTS)
