"""Real helper processes: messages, limits, and how they end."""

import os
import signal
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

import pytest

from odradek.platform.helper_link import Message
from odradek.platform.helper_process import Helper, HelperError
from tests.support.cluster import python_environment
from tests.support.platforms import linux_only
from tests.support.polling import eventually

MODULE = """
import os, struct
from odradek.platform.helper_link import Message
from odradek.platform.helper_process import run_helper

def serve(parent):
    while True:
        request = parent.receive()
        if request.value == "loop":
            print(os.getpid(), file=open(request.data, "w"), flush=True)
            while True:
                pass
        if request.value == "sum":
            sum(range(1 << 60))  # runs no signal handler
        if request.value == "grow":
            bytearray(1 << 30)
        if request.value == "abort":
            os.abort()
        if request.value == "raw":
            parent._link._socket.sendall(struct.pack(">IId", len(request.data), 0, 0) + request.data)
        else:
            parent.respond(request._replace(fd=0) if request.value == "descriptor" else request)

print("what a helper prints is no message", flush=True)
run_helper(serve, is_limited=True)
"""


@pytest.fixture
def helper(tmp_path, monkeypatch):
    (tmp_path / "sample_helper.py").write_text(MODULE)
    monkeypatch.syspath_prepend(tmp_path)
    with closing(Helper("sample_helper", "the sample")) as helper:
        helper.start()
        yield helper


def test_values_bytes_and_descriptors_travel_both_ways(helper, tmp_path):
    large = Message({"text": "\udcff€" * 100_000}, os.urandom(3 << 20))
    assert helper.ask(large, max_bytes=3 << 20) == large
    with open(tmp_path / "file", "wb") as file:
        response = helper.ask(large._replace(fd=file.fileno()), 60_000, 3 << 20)
        assert response[:2] == large[:2]
        assert os.path.sameopenfile(response.fd, file.fileno())
        os.close(response.fd)
    assert helper.ask(Message("descriptor")).fd is None  # nobody would close it
    assert helper.close() == 0


@pytest.mark.parametrize(
    "asked",
    [Message(data=bytes(2 << 20)), Message("raw", b"\x80\x04N."), Message("raw", b"[" * 500_000)],
    ids=["too large", "a pickle", "too deep"],
)
def test_a_bad_response_ends_the_process(helper, asked):
    with pytest.raises(HelperError, match=r"^the sample exited with status -9$") as raised:
        helper.ask(asked)
    assert (raised.value.is_late, helper.pid) == (False, None)
    helper.start()
    assert helper.ask(Message(1)) == Message(1)


def test_a_late_response(helper):
    with pytest.raises(HelperError) as raised:
        helper.ask(Message("sum"), 200)
    assert (raised.value.is_late, helper.pid) == (True, None)


@linux_only("only Linux enforces the limit on address space")
@pytest.mark.parametrize("asked", ["grow", "abort"])
def test_the_memory_limit(helper, asked):
    with pytest.raises(HelperError) as raised:
        helper.ask(Message(asked))
    assert raised.value.lacks_memory


def test_the_kernel_ends_a_process_whose_parent_does_not(helper):
    process, link = helper._child
    helper.ask(Message())
    link.write(Message("sum"), helper._clock.monotonic_ms() + 1_000)
    assert process.wait(60) == -signal.SIGALRM


PARENT = """
import sys
from odradek.platform.helper_link import Message
from odradek.platform.helper_process import Helper
sys.path.insert(0, sys.argv[1])
helper = Helper("sample_helper", "the sample")
helper.start()
helper.ask(Message("loop", sys.argv[2].encode()))
"""


@linux_only("needs /proc")
def test_a_busy_process_without_a_deadline_ends_with_its_parent(tmp_path):
    (tmp_path / "sample_helper.py").write_text(MODULE)
    (note := tmp_path / "pid").touch()
    with subprocess.Popen([sys.executable, "-c", PARENT, tmp_path, note], env=python_environment()) as parent:
        try:
            pid = int(eventually(note.read_text))
        finally:
            parent.kill()

    def has_ended():
        with suppress(FileNotFoundError, ProcessLookupError):
            return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] in "ZX"
        return True

    try:
        eventually(has_ended, "the end of the helper")
    finally:
        if not has_ended():
            os.kill(pid, signal.SIGKILL)
