"""The import loses nothing silently: damaged files, an interrupted import, two stores in one directory."""

from __future__ import annotations

import itertools
import os
import random
import shutil
import subprocess
import sys
import tracemalloc
import zlib
from unittest import mock

import pytest

from odradek import Cluster, ClusterError
from odradek.controller.zk.embedded.java.migration import RECEIPT, JavaStore, import_if_needed
from odradek.controller.zk.embedded.storage.frames import StoreError
from tests.support.paths import ROOT
from tests.support.release_data import TOPICS
from tests.support.releases import EMBEDDED_RELEASE, JAVA_RELEASE, checksums, data_of, serving, source_of
from tests.support.zookeeper import zookeeper_client
from tests.zookeeper.test_import import create, java, recovered, zxid_of

ALL_TOPICS = {*TOPICS, "__consumer_offsets", "__transaction_state"}


@pytest.fixture
def directory(tmp_path):
    return data_of(JAVA_RELEASE, tmp_path / "it's old") / "zookeeper"


def files(directory, kind):
    return sorted(directory.glob(f"data/version-2/{kind}.*"), key=zxid_of)


def keep_only_first_snapshot(directory):
    for path in files(directory, "snapshot")[1:]:
        path.unlink()


def entries(log):
    """Start and end of each entry."""
    start = 16
    while length := int.from_bytes(log[start + 8 : start + 12], "big"):
        yield start, start + length + 13
        start += length + 13


def refusal(directory, *options):
    """The error of `odradek zookeeper`, which must have changed no data."""
    before = checksums(directory)
    command = [sys.executable, "-m", "odradek", "zookeeper", "--port=0", f"--data-dir={directory}", *options]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 1
    assert "Traceback" not in done.stderr
    assert {path.name for path, _ in checksums(directory).items() ^ before.items()} <= {"lock"}
    return done.stderr


def follow(message, store):
    """Run the command that the message gives for keeping a store."""
    subprocess.run(["sh", "-c", message.partition(f"To keep the {store} store")[2].splitlines()[1]], check=True)


def topics(start, directory):
    server = start("--data-dir", str(directory))
    with zookeeper_client(server.connect) as client:
        found = set(client.get_children("/brokers/topics"))
    server.process.stop()
    return found


@pytest.mark.parametrize("padding", [0, 4096])
def test_a_torn_last_transaction_is_dropped(directory, padding):
    keep_only_first_snapshot(directory)
    last_zxid = recovered(directory)[0]
    log = files(directory, "log")[-1]
    data = log.read_bytes()
    *_, (start, end) = entries(data)
    for cut in range(start, end):
        log.write_bytes(data[:cut] + bytes(padding))
        assert recovered(directory)[0] == last_zxid - 1


def test_an_incomplete_snapshot_is_replaced_by_the_previous_one(directory):
    state = recovered(directory)
    newest = files(directory, "snapshot")[-1]
    for size in (newest.stat().st_size // 2, 5, 0):
        os.truncate(newest, size)
        assert recovered(directory) == state
    for log in files(directory, "log")[1:]:
        log.unlink()
    assert "are missing" in refusal(directory)


@pytest.mark.parametrize(
    ("kind", "which", "message"),
    [("log", slice(1, 2), "are missing"), ("log", slice(None), "dataLogDir"), ("snapshot", slice(None), "no snapshot")],
)
def test_missing_files_are_refused(directory, kind, which, message):
    keep_only_first_snapshot(directory)
    for path in files(directory, kind)[which]:
        path.unlink()
    assert message in refusal(directory)


def test_a_damaged_length_is_not_taken_for_a_torn_write(directory):
    log = files(directory, "log")[-1]
    data = log.read_bytes()
    for (start, _), length in itertools.product(entries(data), (0, 50_000, 60 << 20, 0xFFFFFFFF)):
        log.write_bytes(data[: start + 8] + length.to_bytes(4, "big") + data[start + 12 :])
        with pytest.raises(StoreError, match=f"{log.name} is damaged at byte {start}"):
            recovered(directory)


def test_random_damage_gives_an_error_or_the_whole_state(directory):
    keep_only_first_snapshot(directory)
    state, rng, refused = recovered(directory), random.Random(1), 0
    for _ in range(500):
        path = rng.choice(files(directory, "*"))
        data = path.read_bytes()
        position, noise = rng.randrange(len(data.rstrip(b"\0"))), rng.randbytes(rng.choice([1, 4, 64]))
        path.write_bytes(data[:position] + noise + data[position + len(noise) :])
        try:
            assert recovered(directory) == state
        except StoreError as error:
            refused += path.name in str(error)
        path.write_bytes(data)
    assert refused > 480


def test_invalid_content_with_a_valid_checksum_raises_no_other_error(directory):
    rng, refused = random.Random(2), 0
    snapshot, log = files(directory, "snapshot")[-1], files(directory, "log")[-1]
    for path in [snapshot, log] * 300:
        original = path.read_bytes()
        data = bytearray(original)
        if path == log:
            checksum_at, end = rng.choice(list(entries(data)))
            start, end = checksum_at + 12, end - 1
        else:
            start, end, checksum_at = 0, len(data) - 13, len(data) - 13
        data[rng.randrange(start, end)] = rng.choice([0, 0x2F, 0x7F, 0xFF])
        data[checksum_at : checksum_at + 8] = zlib.adler32(data[start:end]).to_bytes(8, "big")
        path.write_bytes(data)
        try:
            recovered(directory)
        except StoreError:
            refused += 1
        path.write_bytes(original)
    assert refused


@pytest.mark.parametrize("kind", ["log", "snapshot"])
def test_a_huge_damaged_file_is_not_loaded(directory, kind):
    keep_only_first_snapshot(directory)
    with files(directory, kind)[-1].open("r+b") as file:
        file.seek(256 << 20)
        file.write(b"garbage")
    tracemalloc.start()
    try:
        with pytest.raises(StoreError, match="is damaged"):
            recovered(directory)
        assert tracemalloc.get_traced_memory()[1] < 16 << 20
    finally:
        tracemalloc.stop()


def test_acls_that_would_lock_every_client_out_are_refused(directory):
    with java(
        directory, "-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    ) as at:
        create(at, "/secured", [(31, "sasl", "kafka")])
    assert "sasl ACL of znode /secured" in refusal(directory)


@pytest.mark.parametrize(("snapshots", "logs"), [(".", "."), ("data", "datalog")])
def test_layouts_of_zookeeper_and_its_image(directory, tmp_path, snapshots, logs):
    for kind, name in (("snapshot", snapshots), ("log", logs)):
        folder = tmp_path / "other" / name / "version-2"
        folder.mkdir(parents=True, exist_ok=True)
        for path in files(directory, kind):
            shutil.copy(path, folder)
    assert recovered(tmp_path / "other") == recovered(directory)
    shutil.copytree(folder, directory / "version-2")
    assert "different servers" in refusal(directory)


@pytest.mark.parametrize("step", range(4))
def test_an_import_interrupted_at_any_sync_is_completed_by_the_next_start(directory, start, step):
    calls = itertools.count()

    def fsync(descriptor):
        if next(calls) == step:
            raise SystemExit

    with mock.patch.object(os, "fsync", fsync), pytest.raises(SystemExit):
        import_if_needed(directory, print)
    for unsynced in directory.glob("*.tmp"):
        os.truncate(unsynced, 10)
    assert topics(start, directory) == ALL_TOPICS


def test_a_write_during_the_import_is_refused(directory, monkeypatch):
    recover = JavaStore.recover
    with java(directory) as address:
        monkeypatch.setattr(JavaStore, "recover", lambda *args: (recover(*args), create(address, "/late"))[0])
        with pytest.raises(StoreError, match="Stop the Java server"):
            import_if_needed(directory, print)
    assert not (directory / RECEIPT).exists()


def test_an_accidental_empty_store_beside_the_real_data(directory, tmp_path, start):
    source = source_of(EMBEDDED_RELEASE, tmp_path / "source")
    with serving(source, tmp_path / "log", "zookeeper", "--port=0", f"--data-dir={directory}") as address:
        create(address, "/brokers")
    with pytest.raises(ClusterError, match=r"(?s)two ZooKeeper stores.*To keep the embedded store"):
        Cluster(brokers=2, data_dir=directory.parent).start()
    for message in (refusal(directory, "--java"), refusal(directory)):
        assert "Java store: 5 topics" in message
        assert "embedded store: 0 topics" in message
    follow(message, "Java")
    assert topics(start, directory) == ALL_TOPICS


@pytest.mark.parametrize("kept", ["Java", "embedded"])
def test_both_stores_changed_after_the_import(directory, tmp_path, start, kept):
    server = start("--data-dir", str(directory), "--log-bytes", "1")
    create(server.connect, "/brokers/topics/embedded")
    server.process.stop()
    assert topics(start, shutil.copytree(directory, tmp_path / "moved")) == ALL_TOPICS | {"embedded"}
    assert "the Java server cannot read" in refusal(directory, "--java")
    # As the old release does, which knows nothing of the embedded store.
    (tmp_path / "java").mkdir()
    (tmp_path / "java" / "data").symlink_to(directory / "data")
    with java(tmp_path / "java") as address:
        create(address, "/brokers/topics/Java")
    message = refusal(directory)
    assert "has changed since it was imported" in message
    follow(message, kept)
    assert topics(start, directory) == ALL_TOPICS | {kept}


def test_java_refuses_an_embedded_store(tmp_path):
    data = data_of(EMBEDDED_RELEASE, tmp_path)
    assert "Start without --java" in refusal(data / "zookeeper", "--java")
    with pytest.raises(ClusterError, match="Start without --java"):
        Cluster(brokers=2, data_dir=data, zookeeper="java").start()
