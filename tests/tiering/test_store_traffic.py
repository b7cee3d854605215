"""The bytes and requests that a broker sends to an S3 server, counted by a proxy that can also refuse them."""

import threading
import time
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition

from odradek.log.remote.store.opening import open_store
from tests.spark.s3 import ACCESS_KEY, BUCKET, REGION, SECRET_KEY, s3_server
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.release_data import read
from tests.support.tiered_records import LAST_UPLOADED, offsets
from tests.support.tiering import QUICK, TIERED_TOPIC, local_start, wait_tiered, write

MIB = 1 << 20
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1"}


class Proxy(BaseHTTPRequestHandler):
    """`server.refusal(size)` and `server.refuses(request)` may return the status and code of a refusal."""

    def forward(self):
        server, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if refusal := server.refusal(len(body)) or server.refuses(self):
            status, headers, data = refusal[0], [], f"<Error><Code>{refusal[1]}</Code></Error>".encode()
        else:
            connection = HTTPConnection(server.target, timeout=60)
            connection.request(self.command, self.path, body, dict(self.headers))
            response = connection.getresponse()
            status, headers, data = response.status, response.getheaders(), response.read()
            connection.close()
        server.seen.append((self.command, self.path, len(body), len(data), status))
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_PUT = do_POST = do_DELETE = forward


@pytest.fixture(scope="module")
def server():
    with s3_server() as s3, ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        server.target, server.seen, server.refusal = s3.endpoint.removeprefix("http://"), [], lambda _: None
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        yield server
        server.shutdown()


@pytest.fixture
def cluster(chroot, tmp_path, server):
    store = {
        "": f"s3://{BUCKET}/{wire.fresh_name()}",
        ".endpoint": f"http://127.0.0.1:{server.server_port}",
        ".region": REGION,
        ".access.key.id": ACCESS_KEY,
        ".secret.access.key": SECRET_KEY,
    }
    settings = QUICK | {f"odradek.remote.store{name}": value for name, value in store.items()}
    server.refusal = server.refuses = lambda _: None
    with running_cluster(["odradek"], tmp_path, chroot, settings) as cluster:
        server.seen.clear()
        yield cluster


def fill(cluster, topic, partition, batches, values):
    data = wire.batch(values)
    for _ in range(batches):
        assert not wire.produce(cluster.brokers[0], topic, data, partition=partition).error_code


def test_a_segment_gets_through_a_store_that_slows_down_after_every_40_mib(cluster, server):
    accepted, until = 0, 0.0

    def slow_down(size):
        nonlocal accepted, until
        if accepted >= 40 * MIB:
            accepted, until = 0, time.monotonic() + 1
        if time.monotonic() < until:
            return 503, "SlowDown"
        accepted += size
        return None

    server.refusal = slow_down
    topic = cluster.create_topic(configs=TIERED | {"segment.bytes": str(64 * MIB)})
    fill(cluster, topic, 0, 68, [bytes(1_000_000)])
    eventually(lambda: offsets(cluster, topic, 1, LAST_UPLOADED) == [66], cluster.brokers[0].log_tail)
    parts = [(path, size, status) for verb, path, size, _, status in server.seen if verb == "PUT" and ".log" in path]
    stored = [path for path, _, status in parts if status == 200]
    assert len(stored) == len(set(stored)) == 9 < len(parts)
    assert sum(size for _, size, _ in parts) < 2 * 64 * MIB


def test_small_fetches_of_100_partitions_download_less_than_twice_their_bytes(cluster, server):
    count, values = 100, [bytes(1000)] * 15
    topic = cluster.create_topic(partitions=count, configs=TIERED)
    for partition in range(count):
        fill(cluster, topic, partition, 70, values)
    assert run("topics", "alter", topic, "-c", "local.retention.ms=1", "-b", cluster.bootstrap).code == 0
    for partition in range(count):
        eventually(lambda each=partition: local_start(cluster.brokers[0], topic, each) == 70 * 15)
    server.seen.clear()
    limits = {"max.partition.fetch.bytes": 64 << 10, "fetch.queue.backoff.ms": 10}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic, **limits})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(count)])
    served = []

    def has_all():
        served.extend(len(each.value()) for each in consumer.consume(20_000, 1))
        return len(served) == count * 70 * 15

    try:
        eventually(has_all, "the records", 120)
    finally:
        consumer.close()
    assert sum(served) < sum(size for _, _, _, size, _ in server.seen) < 2 * sum(served)


def test_an_idle_broker_makes_almost_no_request_and_still_notices_a_refusal(cluster, server):
    count = 10
    topic = cluster.create_topic(partitions=count, configs=TIERED | {"segment.bytes": "16384"})
    for partition in range(count):
        fill(cluster, topic, partition, 3, [bytes(10_000)])
    eventually(lambda: offsets(cluster, topic, count, LAST_UPLOADED) == [1] * count)

    def is_done():
        """The intent is written after the manifest."""
        writes = [path for verb, path, *_ in server.seen if verb == "PUT"]
        return all(
            "/intents/" in next(path for path in reversed(writes) if path.endswith(f"/{number}.json"))
            for number in range(count)
        )

    eventually(is_done)
    server.seen.clear()
    time.sleep(10)  # 50 runs of each partition's two tasks
    assert len(server.seen) <= count + 4, server.seen  # a sweep of each partition, and the broker's checks
    server.refusal = lambda _: (403, "AccessDenied")
    health = "cluster", "health", "--disk-warning=101", "--disk-critical=101", "-b", cluster.bootstrap
    assert "403 AccessDenied" in eventually(lambda: (done := run(*health)).code == 1 and done.out)


def uploaded(cluster, tmp_path):
    """A topic whose first records are only in the store, and the words of `remote verify`."""
    topic = cluster.create_topic(configs=TIERED_TOPIC)
    values = write(cluster.brokers[0], topic, 50)
    wait_tiered(cluster.brokers, topic, 35)
    settings = (f"{key}={value}\n" for key, value in cluster.brokers[0].settings.items())
    (tmp_path / "store.properties").write_text("".join(settings))
    return topic, values, ("remote", "verify", "--store-config", str(tmp_path / "store.properties"))


def test_an_archived_object_is_named_and_not_taken_for_lost(cluster, server, tmp_path):
    topic, values, verify = uploaded(cluster, tmp_path)
    path = min(path for verb, path, *_ in server.seen if verb == "PUT" and path.endswith(".log"))
    key = path[path.index("/data/") + 1 :]
    server.refuses = lambda request: request.path == path and (403, "InvalidObjectState")
    with closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        assert eventually(lambda: consumer.poll(1)).error().code() == KafkaError.POLICY_VIOLATION
    done = run("consume", topic, "--from-beginning", "-e", "-b", cluster.bootstrap)
    assert (done.code, "archived" in done.err) == (1, True)
    health = "cluster", "health", "--disk-warning", "100", "-b", cluster.bootstrap
    assert f"{key} in s3://" in run(*health).out
    done = run(*verify)
    assert (done.code, f"archived: {key}" in done.out) == (1, True)
    assert "0 missing, 0 damaged, 0 unlisted, 1 archived" in done.err
    done = run("remote", "restore", topic, "--as", "copy", "--allow-gaps", "--dry-run", *verify[2:], *health[-2:])
    assert (done.code, "is archived" in done.err) == (1, True)
    server.refuses = lambda _: None
    eventually(lambda: run(*health).code == 0)
    eventually(lambda: not wire.fetch(cluster.brokers[0], topic, 0, max_wait_ms=500).error_code)
    assert [value for _, _, value in read(cluster.bootstrap, topic)] == values


def test_a_store_that_refuses_the_checksum_header_is_used_without_it(cluster, server, tmp_path):
    [broker] = cluster.brokers
    broker.stop()
    server.refuses = lambda request: "x-amz-checksum-sha256" in request.headers and (501, "NotImplemented")
    broker.start()
    cluster.wait_ready()
    assert run(*uploaded(cluster, tmp_path)[2]).code == 0
    assert broker.log_file.read_text().count("refuses the checksum header x-amz-checksum-sha256") == 1


def test_a_long_listing_continues_after_a_busy_moment(server):
    options = {"endpoint": f"http://127.0.0.1:{server.server_port}", "region": REGION}
    options |= {"access.key.id": ACCESS_KEY, "secret.access.key": SECRET_KEY}
    server.refusal = server.refuses = lambda _: None
    store = open_store(f"s3://{BUCKET}/{wire.fresh_name()}", options, patience_ms=60_000)
    keys = [f"data/{number // 100:02d}/{number:04d}" for number in range(1100)]
    for key in keys:
        store.put(key, b"")
    server.refuses = lambda request: "continuation-token" in request.path and (503, "SlowDown")
    assert list(store.keys("data/")) == keys
