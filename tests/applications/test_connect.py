"""Kafka Connect copies a growing file to a topic exactly once, and from there to another file."""

from tests.applications.connect import Worker
from tests.applications.records import create_topics

_TRANSFORMS = "org.apache.kafka.connect.transforms"
# Each line becomes its own key, which spreads the lines over the partitions.
LINE_AS_KEY = {
    "transforms": "wrap,copy,key,value",
    "transforms.wrap.type": f"{_TRANSFORMS}.HoistField$Value",
    "transforms.wrap.field": "line",
    "transforms.copy.type": f"{_TRANSFORMS}.ValueToKey",
    "transforms.copy.fields": "line",
    "transforms.key.type": f"{_TRANSFORMS}.ExtractField$Key",
    "transforms.key.field": "line",
    "transforms.value.type": f"{_TRANSFORMS}.ExtractField$Value",
    "transforms.value.field": "line",
}


def test_file_source_and_sink(job):
    source, sink = job.directory / "source.txt", job.directory / "sink.txt"
    source.touch()
    create_topics(job.cluster, "lines")
    worker = Worker(job, "connect-3")
    config = {"connector.class": "FileStreamSource", "file": str(source), "topic": "lines"}
    worker.create("source", {**config, "exactly.once.support": "required", **LINE_AS_KEY})
    worker.create("sink", {"connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"})

    def append(numbers):
        with source.open("a") as file:
            file.writelines(f"{number}\n" for number in numbers)

    results = job.results("lines")
    job.run_through_a_kill(append, results, worker.transaction_coordinator("source"))
    lines = source.read_text().split()
    job.wait(lambda: set(sink.read_text().split()) >= set(lines), "the sink has every line")
    assert worker.task_states("source") == worker.task_states("sink") == ["RUNNING"]
    job.stop()
    assert results.by_key(bytes.decode) == {line: [line] for line in lines}
    # A sink connector delivers at least once.
    assert set(sink.read_text().split()) == set(lines)
