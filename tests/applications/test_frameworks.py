"""Stream processors and messaging frameworks, each with a program in `programs/`."""

from tests.applications.packages import java_program, python_program
from tests.applications.records import running_totals, squares, without_repeats
from tests.support.coordinators import TRANSACTION


def test_kafka_streams(job):
    command = java_program("streams", job.directory, "StreamsTotals")
    results = job.process_orders(command, job.coordinator("totals"))
    assert results == running_totals(job.written)


def test_flink(job):
    command = java_program("flink", job.directory, "FlinkTotals")
    results = job.process_orders(command, job.controller)
    assert results == running_totals(job.written)


def test_spring_kafka(job):
    command = java_program("spring", job.directory, "SpringSquares")
    results = job.process_orders(command, job.coordinator("squares-0", TRANSACTION))
    assert results == squares(job.written)


def test_quix_streams(job):
    def victim():
        # librdkafka 2.12.2 can block for ever in send_offsets_to_transaction once the group's coordinator has left
        # the metadata: https://github.com/confluentinc/librdkafka/issues/5511
        spared = job.coordinator("totals")()
        return next(broker for broker in job.cluster.brokers if broker is not spared)

    results = job.process_orders(python_program("quixstreams", "quix_totals.py"), victim)
    assert results == running_totals(job.written)


def test_faststream(job):
    results = job.process_orders(python_program("faststream", "faststream_squares.py"), job.coordinator("squares"))
    assert without_repeats(results) == squares(job.written)


def test_faust(job):
    results = job.process_orders(python_program("faust", "faust_totals.py"), job.coordinator("totals"))
    assert without_repeats(results) == running_totals(job.written)
