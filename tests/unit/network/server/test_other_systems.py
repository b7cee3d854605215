"""What only Linux has is done without where it is not."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
from pathlib import Path

import pytest

from odradek.network.server.connections import outbox
from tests.support.paths import ROOT
from tests.support.platforms import linux_only


@linux_only("it hides a name that only Linux has")
def test_a_gathered_write_without_msg_more() -> None:
    program = (
        "import socket\n"
        "del socket.MSG_MORE\n"
        "from odradek.network.server.connections.transport import PlaintextTransport\n"
        "ours, theirs = socket.socketpair()\n"
        "assert PlaintextTransport(ours).sendmsg([b'one', b'two'], True) == 6\n"
        "assert theirs.recv(10) == b'onetwo'\n"
    )
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True, timeout=60)


@linux_only("it hides a name that only Linux has")
def test_reads_without_a_probe_of_the_page_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outbox, "_probe_supported", False)
    monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    path = tmp_path / "file"
    path.write_bytes(b"0123456789")
    with path.open("rb") as file:
        assert outbox.in_page_cache(file.fileno(), 0, 10)
        assert outbox.read_cached(file.fileno(), 2, 3) == b"234"  # type: ignore[comparison-overlap]


@pytest.fixture
def probing(monkeypatch):
    """Some builds of Python lack the flag. These tests replace the call that takes it."""
    monkeypatch.setattr(outbox, "_probe_supported", True)
    monkeypatch.setattr(os, "RWF_NOWAIT", 8, raising=False)


@linux_only("RWF_NOWAIT")
def test_a_cold_range_is_found_where_a_filter_refuses_the_probe(tmp_path, monkeypatch, probing):
    def preadv(_fd, _buffers, position, flags):
        assert flags == os.RWF_NOWAIT
        if position >= 4096:
            raise BlockingIOError
        return 1

    monkeypatch.setattr("odradek.platform.page_cache._usable_calls", lambda: (False, False))
    monkeypatch.setattr(os, "preadv", preadv)
    with (tmp_path / "file").open("wb") as file:
        assert [outbox.in_page_cache(file.fileno(), 0, size) for size in (0, 4096, 4097)] == [True, True, False]


@linux_only("RWF_NOWAIT")
def test_a_file_that_never_shows_in_the_page_cache_is_sent_from_the_loop(tmp_path, monkeypatch, probing):
    def preadv(*_):
        raise OSError(errno.EOPNOTSUPP, "not supported")

    monkeypatch.setattr("odradek.platform.page_cache._are_resident", lambda *_: False)
    monkeypatch.setattr(os, "preadv", preadv)
    with (tmp_path / "file").open("wb") as file:
        assert outbox.in_page_cache(file.fileno(), 0, 100_000)
