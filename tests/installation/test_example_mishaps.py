"""examples/orders survives bad orders, large loads and lost brokers, and stops cleanly."""

import importlib
import os
import signal
import subprocess
import sys
import time
import uuid
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer

from odradek import Cluster
from tests.cluster.test_python_api import processes_of
from tests.support.paths import ROOT
from tests.support.polling import eventually

FOLDER = ROOT / "examples" / "orders"


@pytest.fixture
def orders(monkeypatch):
    monkeypatch.syspath_prepend(FOLDER)
    names = ("model", "producer", "service", "topics")
    return SimpleNamespace(**{name: importlib.import_module(f"orders.{name}") for name in names})


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def topics(orders, cluster):
    topics = orders.topics.Topics(cluster.bootstrap_servers, f"orders-{uuid.uuid4().hex}")
    topics.create()
    return topics


def order(orders, at=None, id_="one", country="CZ"):
    return orders.model.Order(id_, at or datetime.now(UTC), country, 100).to_json()


def served(orders, cluster, topics, accepted, rejected):
    """The accepted values and the dead letters, once the service has caught up."""
    with orders.service.running(topics):
        cluster.wait_for_commit(topics.group, topics.placed)
    cluster.consume(topics.accepted, accepted)
    cluster.consume(topics.dead_letters, rejected)
    return sorted(each.value for each in cluster.consume(topics.accepted)), cluster.consume(topics.dead_letters)


def test_an_order_that_would_make_later_ones_late_does_not_reach_spark(orders, cluster, topics):
    now = datetime.now(UTC)
    good = [order(orders, now), order(orders, now + timedelta(minutes=1))]
    bad = [order(orders, now + timedelta(days=36_500)), order(orders, now + timedelta(minutes=10))]
    cluster.produce(topics.placed, *bad, *good)
    accepted, letters = served(orders, cluster, topics, 2, 1)
    assert (accepted, sorted(each.value for each in letters)) == (sorted(good), sorted(bad))


@pytest.mark.parametrize("large", ["value", "key", "valid order"])
def test_a_record_that_is_too_large_to_copy_becomes_a_dead_letter(orders, cluster, topics, large):
    value, key = {
        "value": (b"x" * 1_010_000, None),
        "key": (None, b"x" * 1_010_000),
        "valid order": (order(orders, id_="x" * 600_000), None),  # its id would also be the key
    }[large]
    producer = Producer({**cluster.client_config, "message.max.bytes": 2_000_000})
    producer.produce(topics.placed, value, key, partition=2)
    assert producer.flush(30) == 0
    cluster.produce(topics.placed, good := order(orders), partition=2)
    accepted, [letter] = served(orders, cluster, topics, 1, 1)
    assert accepted == [good]
    assert (letter.value, letter.key) == (value and value[:900_000], key and key[:10_000])
    assert dict(letter.headers)["origin"] == b"2:0"


def test_more_orders_than_the_producers_queue_holds(orders, cluster, topics):
    orders.producer.send(topics, [order(orders)] * 150_000)
    assert len(cluster.consume(topics.placed, timeout=120)) == 150_000


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_the_service_gets_past_the_loss_of_its_groups_coordinator(orders, fault):
    """With the checklist's quick refresh of the metadata, librdkafka drops a silent broker while it waits for it."""
    with Cluster(brokers=3) as cluster:
        topics = orders.topics.Topics(cluster.bootstrap_servers)
        topics.client_config["topic.metadata.refresh.interval.ms"] = "5000"
        topics.create()
        victim = cluster.coordinator(topics.group)
        survivor = next(each for each in range(3) if cluster.leader(topics.placed, each) != victim)
        values = [order(orders, id_=f"order-{number}") for number in range(60)]
        with orders.service.running(topics):
            try:
                cluster.produce(topics.placed, *values[:30], partition=survivor)  # enough to open every connection
                cluster.wait_for_commit(topics.group, topics.placed)
                getattr(cluster, fault)(victim)
                cluster.produce(topics.placed, *values[30:], partition=survivor, timeout=60)
                cluster.consume(topics.accepted, 60, timeout=120)
                assert sorted(each.value for each in cluster.consume(topics.accepted)) == sorted(values)
            finally:
                cluster.start_broker(victim)  # so that the consumer can leave its group at once


@contextmanager
def command(tmp_path, edit=""):
    """`python -m orders` as a terminal's foreground job, after an edit. Its output goes to the file `shown`."""
    program = f"import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n{edit}\n"
    with (tmp_path / "shown").open("w") as output:
        process = subprocess.Popen(
            [sys.executable, "-c", f"{program}from orders.__main__ import main; main()"],
            cwd=FOLDER,
            env={**os.environ, "TMPDIR": str(tmp_path), "PYTHONPATH": str(ROOT)},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def shown(tmp_path):
    return (tmp_path / "shown").read_text()


def test_an_error_of_the_service_ends_the_command(tmp_path):
    with command(tmp_path, "import orders.service; orders.service.route = lambda *_: 1 / 0") as process:
        assert process.wait(300) == 1
    assert shown(tmp_path).endswith("ZeroDivisionError: division by zero\n")
    assert "caught up" not in shown(tmp_path)
    assert "TimeoutError" not in shown(tmp_path)


@pytest.mark.parametrize("moment", ["Spark's start", "the kill"])
def test_ctrl_c_leaves_nothing_running(tmp_path, moment):
    has_come = {
        "Spark's start": lambda: any("SparkSubmit" in each for each in processes_of(tmp_path)),
        "the kill": lambda: "Killed broker" in shown(tmp_path),
    }[moment]
    with command(tmp_path) as process:
        eventually(has_come, lambda: shown(tmp_path), timeout_s=300)
        time.sleep(1.5 if moment == "the kill" else 0)  # until the queries' next trigger has met the dead broker
        os.killpg(process.pid, signal.SIGINT)
        assert process.wait(120) == -signal.SIGINT, shown(tmp_path)
        eventually(lambda: not processes_of(tmp_path), lambda: str(processes_of(tmp_path)), timeout_s=20)


@pytest.mark.parametrize("broker", range(3))
def test_any_broker_can_be_the_one_that_is_killed(tmp_path, broker):
    with command(tmp_path, f"import odradek; odradek.Cluster.leader = lambda *_: {broker}") as process:
        assert process.wait(500) == 0, shown(tmp_path)
    assert f"Killed broker {broker}," in shown(tmp_path)
    assert "The totals are equal." in shown(tmp_path)
