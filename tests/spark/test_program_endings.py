"""A program that ends during a batch leaves no transaction open. One task has finished, and the other never does."""

import contextlib
import os
import signal

import pytest

from tests.spark.programs import NUMBERS, PYTHON, SPARK_SUBMIT, running
from tests.spark.test_effectively_once import seen
from tests.spark.topics import make_topic, open_on
from tests.support.polling import eventually

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def topic(cluster):
    return make_topic(cluster, 1)


@pytest.fixture
def options(cluster, topic):
    return {"kafka.bootstrap.servers": cluster.bootstrap, "topic": topic, "odradek.write.id": topic}


@pytest.fixture
def still_open(cluster, topic):
    with cluster.client() as client:
        yield lambda: open_on(client, topic)


@pytest.fixture
def stalled(tmp_path, options, still_open):
    @contextlib.contextmanager
    def start(kind, launcher=PYTHON):
        (tmp_path / "stall").touch()
        with running(tmp_path, kind, options, launcher) as program:
            program.run_until(still_open)
            yield program
            assert "cannot abort" not in program.log()
            assert 'patch "' not in program.log()
            assert program.log().count("one slow task can fail the job") == 1

    return start


@pytest.mark.parametrize("kind", ["sink", "foreachBatch", "job"])
def test_sigterm(stalled, still_open, tmp_path, kind):
    with stalled(kind) as program:
        program.process.terminate()
        assert program.process.wait(10) == -signal.SIGTERM
        assert still_open() == []
    assert not (tmp_path / "went on").exists()
    assert not list(tmp_path.glob("tmp/odradek-writes-*"))


@pytest.mark.parametrize("kind", ["sink", "foreachBatch", "job"])
def test_ctrl_c(stalled, still_open, kind):
    with stalled(kind) as program:
        os.killpg(program.process.pid, signal.SIGINT)
        assert program.process.wait(60) != 0
        assert still_open() == []


def test_the_failure_of_another_query_and_the_replay(spark, cluster, topic, stalled, still_open, tmp_path, options):
    (tmp_path / "beside").touch()
    with stalled("sink") as program:
        (tmp_path / "fail").touch()
        assert program.process.wait(60) == 1
        assert "the other query has failed" in program.log()
        assert still_open() == []
    for name in ("stall", "beside"):
        (tmp_path / name).unlink()
    with running(tmp_path, "sink", options) as program:
        program.finish()
    assert (still_open(), seen(spark, cluster, topic)) == ([], NUMBERS)


@pytest.mark.parametrize("kind", ["sink", "job"])
def test_a_lost_jvm(stalled, still_open, tmp_path, kind):
    with stalled(kind) as program:
        os.kill(int((tmp_path / "jvm").read_text()), signal.SIGKILL)
        assert program.process.wait(60) == 1
        assert still_open() == []


@pytest.mark.parametrize(
    ("send", "number"), [(os.kill, signal.SIGTERM), (os.killpg, signal.SIGTERM), (os.killpg, signal.SIGINT)]
)
def test_a_signal_to_spark_submit(stalled, still_open, send, number):
    """The program outlives the JVM, which is its parent here."""
    with stalled("sink", SPARK_SUBMIT) as program:
        send(program.process.pid, number)
        program.process.wait(60)
        eventually(lambda: not still_open(), program.log)
