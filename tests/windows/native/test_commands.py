"""`odradek dev` and the client commands, through the program that pip has installed."""

import json
import os
import re
import socket
import subprocess
import sys
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
from confluent_kafka import ShareConsumer
from support import IS_WINE, ODRADEK, START_S, descendants, eventually, have_ended, python, run

DEV = ("dev", "--brokers=1", "--port=0", f"--ready-timeout-ms={START_S * 1000}")
REFUSAL = rb"[^\n]* is not available on Windows; use WSL or the container image\s*"


def odradek(*arguments, **options):
    return run(ODRADEK, *arguments, **options)[0]


@pytest.fixture(scope="class")
def note(temporary):
    """That of a detached cluster, which leaves nothing behind."""
    before = os.listdir(temporary)
    assert odradek(*DEV, "--detach", "--override=offsets.topic.num.partitions=3").startswith(b"ready: ")
    notes = Path(os.environ["XDG_STATE_HOME"], "odradek", "dev")
    try:
        [path] = notes.glob("*.json")
        note = json.loads(path.read_text())
        servers = descendants(note["pid"])
        yield note
    finally:
        odradek("dev", "stop")
    assert len(servers) == 2
    assert have_ended(servers)
    assert os.listdir(temporary) == before
    eventually(lambda: not os.listdir(notes))


@pytest.mark.usefixtures("note")
class TestDetached:
    def test_status_and_logs(self, note):
        assert note["bootstrap"].encode() in odradek("dev", "status")
        assert b"WARNING" not in (shown := odradek("dev", "logs", "-n", "1000"))
        assert b"INFO" in shown
        assert b"\\r\n" not in shown

    def test_the_console_and_the_metrics(self, note):
        odradek("topics", "create", "shown")
        url, fetch = note["console"], build_opener(ProxyHandler({})).open
        assert b"<title>" in fetch(url).read()
        assert "javascript" in fetch(url + "app.js").headers["Content-Type"]
        assert b'"shown"' in fetch(url + "api/topics").read()
        assert b"kafka_server" in fetch(url.replace("console/", "metrics")).read()

    def test_the_tour(self):
        odradek("topics", "create", "orders", "-p", "6", "--config", "retention.ms=1d")
        odradek("produce", "orders", "--key-separator", ":", data="zoë:3 äpfel €\r\n".encode())
        shown = odradek("consume", "orders", "--from-beginning", "--max", "1", "--print-key", "--group", "tour")
        assert shown == "zoë\t3 äpfel €\n".encode()
        assert b"tour" in odradek("groups", "list")
        assert b"\\\\?" not in (directories := odradek("log-dirs"))
        assert "Zoë A".encode() in directories

    def test_streams_are_binary(self):
        data = bytes(each for each in range(256) if each != 10) + b"\n\x1a\nend\n"
        odradek("produce", "binary", data=data)
        assert odradek("consume", "binary", "--from-beginning", "--max", "3") == data

    def test_a_line_is_sent_while_the_pipe_stays_open(self):
        odradek("topics", "create", "live")
        with subprocess.Popen([ODRADEK, "produce", "live"], stdin=subprocess.PIPE) as producer:
            producer.stdin.write(b"first\n")
            producer.stdin.flush()
            assert odradek("consume", "live", "--from-beginning", "--max", "1") == b"first\n"
        assert producer.returncode == 0

    def test_a_reader_that_leaves_ends_the_consumer_quietly(self):
        odradek("produce", "many", data=b"%1000d\n" % 1 * 2000)
        command = [ODRADEK, "consume", "many", "--from-beginning"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as consumer:
            consumer.stdout.readline()
            consumer.stdout.close()
            assert len(consumer.stderr.readlines()) == 1  # which names the cluster
        assert consumer.returncode == 0

    def test_a_share_group_reads_stored_records(self, note):
        odradek("configs", "set", "--group", "workers", "share.auto.offset.reset=earliest")
        odradek("produce", "jobs", data=b"4\n5\n")
        consumer = ShareConsumer({"bootstrap.servers": note["bootstrap"], "group.id": "workers"})
        consumer.subscribe(["jobs"])
        assert [job.value() for job in eventually(lambda: consumer.poll(1))] == [b"4", b"5"]
        consumer.close()

    def test_an_argument_is_no_pattern(self, tmp_path):
        (tmp_path / "a file").touch()
        odradek("produce", "starred", "--key-separator", "*", data=b"key*value\n", directory=tmp_path)
        assert odradek("consume", "starred", "--from-beginning", "--max", "1") == b"value\n"


CTRL_C = """
import sys, win32api, win32console
win32console.FreeConsole()
win32console.AttachConsole(int(sys.argv[1]))
win32api.SetConsoleCtrlHandler(None, True)
win32console.GenerateConsoleCtrlEvent(0, 0)
"""
DENIED = """
import os, pathlib, pywintypes, win32file
from odradek.client.errors import CommandError
from odradek.dev.cluster.data_directory import prepare_directory

def create_file(*_):
    raise pywintypes.error(5, "CreateFile", "Access is denied")

def open_file(*_):
    attempts.pop()
    raise PermissionError(13, "Access is denied")

win32file.CreateFile, os.open, attempts = create_file, open_file, [None] * 1000
try:
    prepare_directory(pathlib.Path({directory!r}), 1)
except CommandError as error:
    print(error)
"""


def test_ctrl_c_stops_the_cluster_cleanly(tmp_path):
    command = [ODRADEK, *DEV, f"--data-dir={tmp_path}"]
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, creationflags=subprocess.CREATE_NO_WINDOW, **streams) as dev:
        try:
            assert dev.stdout.readline().startswith(b"ready: ")
            run(sys.executable, "-c", CTRL_C, str(dev.pid))
            assert (dev.wait(90), dev.stdout.read()) == (0, b"")
        finally:
            dev.kill()
    assert (tmp_path / "broker-0" / "data" / ".kafka_cleanshutdown").exists()
    _, refusal = run(ODRADEK, "configs", "delete", f"--zookeeper-dir={tmp_path}", "--broker=0", "log.dirs", code=1)
    assert re.fullmatch(rb"odradek: --zookeeper-dir is not available on Windows; run `odradek zookeeper .*\n", refusal)


def test_a_data_directory_that_denies_new_files_is_refused(tmp_path):
    """Wine has no ACLs that deny its user anything, so the program's own calls are refused."""
    assert "cannot be written: Access is denied" in python(DENIED.format(directory=str(tmp_path)))


def test_any_text_can_be_written_to_nul():
    program = "from odradek.platform.streams import prepare_streams; prepare_streams(); print('\\u6f22')"
    subprocess.run([sys.executable, "-c", program], stdout=subprocess.DEVNULL, check=True)


def test_a_port_in_use_is_not_taken():
    with socket.create_server(("127.0.0.1", 0)) as other:
        errors = run(ODRADEK, *DEV, f"--port={other.getsockname()[1]}", code=1)[1]
    assert b"is in use" in errors


@pytest.mark.skipif(not IS_WINE, reason="only the rules for Wine reserve a known port")
def test_a_reserved_port_is_explained():
    assert b"Hyper-V or WSL may have reserved this port" in run(ODRADEK, *DEV, "--port=20000", code=1)[1]


@pytest.mark.parametrize(
    "arguments",
    [
        "registry --bootstrap-server=127.0.0.1:1",
        "dev --port=0 --registry-port=0",
        "zookeeper --java --port=0",
        "server --config=a --processes=2",
    ],
)
def test_what_is_left_out_is_refused_in_one_line(arguments, tmp_path):
    (tmp_path / "a").write_text("zookeeper.connect=127.0.0.1:1\nlog.dirs=data\n")
    assert re.fullmatch(REFUSAL, run(ODRADEK, *arguments.split(), code=1, directory=tmp_path)[1])


def test_chaos_is_refused_in_one_line(tmp_path):
    command = sys.executable, "-m", "pytest", "-p", "no:asyncio", "--kafka-chaos=1"
    assert re.fullmatch(REFUSAL, run(*command, code=4, directory=tmp_path)[1])
