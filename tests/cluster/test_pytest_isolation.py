"""Nothing that a test does to the `kafka` fixture breaks the next one."""

from tests.cluster.test_pytest_plugin import run_pytest

SERVICE = """
import sys, confluent_kafka
settings = {"bootstrap.servers": sys.argv[1], "group.id": sys.argv[2], "group.protocol": sys.argv[2]}
consumer = confluent_kafka.Consumer({**settings, "auto.offset.reset": "earliest"})
consumer.subscribe(["orders"])
while not consumer.poll(1):
    pass
print("received", flush=True)
consumer.poll(60)
"""

SUITE = f"""
import os, subprocess, sys, time
import pytest
from confluent_kafka import Producer
from odradek import ClusterError

pytestmark = pytest.mark.kafka(config={{"offsets.topic.num.partitions": 1}})

def works(kafka, topic):
    producer = Producer(kafka.client_config)
    producer.produce(topic, "a")
    producer.flush(30)
    return len(kafka.consume(topic)) == 1

@pytest.mark.xfail(strict=True)
@pytest.mark.timeout(0.05, func_only=True)
def test_interrupted(kafka):
    kafka.restart(0)

def test_each_call_gets_its_own_answer(kafka):
    with pytest.raises(ClusterError):
        kafka.create_topic("no spaces allowed")
    kafka.create_topic("orders")

@pytest.mark.parametrize("outage", ["pause", "stop_broker"])
def test_left_down(kafka, kafka_topic, outage):
    assert works(kafka, kafka_topic)
    getattr(kafka, outage)(0)

def test_a_fault_without_a_block_never_fires(kafka):
    kafka.inject("Produce", error="INVALID_RECORD", times=None)

def test_the_fault_has_ended(kafka, kafka_topic):
    assert works(kafka, kafka_topic)

@pytest.mark.xfail(strict=True)
def test_interrupted_while_it_injects(kafka, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("odradek.cluster.supervisor.Connection._answer_to", lambda *_: pytest.fail("Timeout"))
        kafka.inject("Produce", error="INVALID_RECORD", times=None)

@pytest.fixture(scope="module")
def lasting(kafka):
    kafka.create_topic("lasting")
    return Producer({{**kafka.client_config, "message.timeout.ms": 0}})

def test_leaves_a_request_waiting(kafka, lasting):
    with kafka.inject("Produce", topic="lasting", delay=3600) as fault:
        lasting.produce("lasting", "a")
        fault.wait()
    assert kafka.consume("lasting") == []

def test_the_request_was_served_when_its_test_ended(kafka, lasting):
    assert lasting.flush(20) == 0

class TestWiderFixture:
    @pytest.fixture(scope="class")
    @staticmethod
    def rejecting(kafka):
        kafka.inject("Produce", error="INVALID_RECORD", times=None)

    @pytest.mark.parametrize("turn", [1, 2])
    def test_keeps_its_fault(self, rejecting, kafka, kafka_topic, turn):
        assert not works(kafka, kafka_topic)

@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_reset_after_a_terminated_consumer(kafka, protocol):
    assert works(kafka, "orders")
    command = [sys.executable, "-c", {SERVICE!r}, kafka.bootstrap_servers, protocol]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as service:
        assert service.stdout.readline()
        service.terminate()
    kafka.reset()

def test_a_frozen_clock_does_not_stop_timeouts(kafka, kafka_topic, monkeypatch):
    for name in ("monotonic", "monotonic_ns"):
        monkeypatch.setattr(time, name, lambda: 0)
    with pytest.raises(TimeoutError):
        kafka.consume(kafka_topic, 1, timeout=0.1)

def test_a_forked_process_does_not_end_the_cluster(kafka, kafka_topic):
    if not (child := os.fork()):
        kafka.stop()  # as the teardown under pytest-forked does
        os._exit(0)
    os.waitpid(child, 0)
    assert kafka.running() == [0]

def test_stops_the_cluster(kafka, kafka_topic):
    kafka.stop()

def test_gets_another(kafka, kafka_topic):
    assert works(kafka, kafka_topic)
"""

UNDER_CHAOS = """
import pytest
from confluent_kafka import Producer

@pytest.mark.parametrize("turn", range(6))
@pytest.mark.parametrize("idempotent", [True, False])
def test_once(kafka, kafka_topic, idempotent, turn):
    producer = Producer({**kafka.client_config, "enable.idempotence": idempotent})
    producer.produce(kafka_topic, "a")
    producer.flush(30)
    assert len(kafka.consume(kafka_topic)) == 1
"""

SHARED = """
import pytest

def test_needs_an_aim(kafka, kafka_topic):
    with pytest.raises(ValueError, match="workers share this cluster"):
        kafka.inject("Produce", delay=1, broker=0)
    kafka.inject("Produce", delay=1, topic=kafka_topic).remove()
"""


def test_outages_faults_and_interrupted_calls_end_with_their_test(tmp_path):
    shown = run_pytest(tmp_path, SUITE, passes=False)
    assert "1 failed, 14 passed, 2 xfailed in" in shown, shown
    assert "Fault(Produce, error='INVALID_RECORD', times=None) never fired" in shown


def test_chaos_finds_a_naive_producer_and_reports_what_fired(tmp_path):
    shown = run_pytest(tmp_path, UNDER_CHAOS, "--kafka-chaos=2", passes=False)
    assert "FAILED test_it.py::test_once[False" in shown
    assert "FAILED test_it.py::test_once[True" not in shown
    assert "faults of --kafka-chaos=2" in shown
    assert "Set enable.idempotence=true, or the retry stores it twice." in shown


def test_a_fault_on_a_shared_broker_needs_an_aim(tmp_path):
    assert "1 passed" in run_pytest(tmp_path, SHARED, "-n", "2")
