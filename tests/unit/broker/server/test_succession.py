"""Only proof of a death ends a session. The sessions, the server, the files and the locks are real."""

import errno
import fcntl
import logging
import os
import shutil
from contextlib import ExitStack, closing

import pytest

from odradek.broker.cluster.registration import StoppedAtStartError
from odradek.broker.server.succession import CRASH_LOOP_MS, Life, Succession
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.ops import Create
from odradek.controller.zk.znodes.machines import write_machine
from odradek.log.directory import life_note
from odradek.log.directory.life_note import NOTE_FILE, LifeNote
from tests.support.cluster import CLOCK
from tests.support.platforms import linux_only
from tests.support.polling import eventually

pytestmark = linux_only("the boot id")


class Process:
    """It does what a broker's start does with its session. It is asked to stop whenever it would wait."""

    def __init__(self, connect, *directories):
        self.directories = list(map(str, directories))
        self.session = KazooSession(connect)
        self.session.start()
        self.succession = Succession(CLOCK, lambda: True)
        self.succession.end_previous(self.session, self.directories)

    def register(self):
        self.succession.record(self.session, 0, self.directories)
        ZkClient(self.session).create_startup_paths()
        assert self.session.submit([Create("/brokers/ids/0", b"", ephemeral=True)])[0].ok
        self.life = self.succession.life
        return self

    def hold_back(self):
        self.succession.hold_back(self.session)

    def die(self):
        """The lock is released, and the client never connects again."""
        self.session._handle._threads.lost = True
        self.succession._has_failed = True  # the note stays
        self.succession.close()

    def close(self):
        self.session.close()
        self.succession.close()


@pytest.fixture
def data(tmp_path):
    (tmp_path / "data").mkdir()
    return tmp_path / "data"


@pytest.fixture
def start(chroot, data):
    with ExitStack() as stack:
        yield lambda *directories: stack.enter_context(closing(Process(chroot, *directories or [data])))


def test_a_dead_session_is_ended_and_its_password_stays_secret(start, data, caplog):
    caplog.set_level(1)
    caplog.set_level(1, "kazoo")
    old = start(data / "failed", data).register()
    assert (data / NOTE_FILE).stat().st_mode & 0o777 == 0o600
    old.die()
    assert not old.life.is_registered(start(data / "failed", data).session)
    assert "Sending request" in caplog.text
    for secret in (old.life.password, repr(bytes.fromhex(old.life.password))):
        assert secret not in caplog.text + repr(old.life)


@pytest.mark.parametrize("copy", [shutil.copy2, os.link, os.symlink])
@pytest.mark.parametrize("is_put_back", [False, True])
def test_a_copy_proves_nothing(start, data, tmp_path, copy, is_put_back):
    live = start().register()
    copy(data / NOTE_FILE, tmp_path / NOTE_FILE)
    if is_put_back:
        (tmp_path / NOTE_FILE).replace(data / NOTE_FILE)
    assert live.life.is_registered(start(tmp_path, data).session)


@pytest.mark.parametrize("other", ["boot id", "no boot id", "device"])
def test_a_snapshot_with_the_same_inode_proves_nothing(start, monkeypatch, other):
    old, fstat = start().register(), os.fstat
    old.die()
    if other == "device":
        monkeypatch.setattr(os, "fstat", lambda fd: os.stat_result((*fstat(fd)[:2], 12345, *fstat(fd)[3:])))
    else:
        monkeypatch.setattr(life_note, "boot_id", {"boot id": lambda: "another", "no boot id": lambda: None}[other])
    assert old.life.is_registered(start().session)


@pytest.mark.parametrize(
    "spoil",
    [lambda _: b"", lambda _: b"[]", lambda _: b"\xff" * 999, lambda text: text.replace(b"null", b"7, 7")],
)
def test_a_damaged_note_proves_nothing(start, data, spoil):
    old = start().register()
    old.die()
    (data / NOTE_FILE).write_bytes(spoil((data / NOTE_FILE).read_bytes()))
    assert old.life.is_registered(start().session)


@pytest.mark.parametrize(
    ("age_ms", "other", "is_ended"),
    [
        (0, "ids/1", True),
        (12_000, "ids/1", False),
        (12_000, "registrations/1", False),
        (-60_000, "ids/1", False),
        (10**7, "ids/1001", True),
    ],
)
def test_an_old_session_is_ended_only_if_no_other_machine_can_have_later_records(start, data, age_ms, other, is_ended):
    old = start().register()
    write_machine(zk := ZkClient(old.session), {0: 0, 1: 1001})
    zk.create_recursive(f"/brokers/{other}", b"")
    old.die()
    with closing(LifeNote(str(data))) as note:
        note.write([*note.read()[:-1], CLOCK.monotonic_ms() - age_ms])
    assert old.life.is_registered(start().session) is not is_ended


def test_a_broker_that_has_taken_the_id_keeps_it(start, tmp_path):
    old = start().register()
    old.die()
    old.session.close()
    live = start(tmp_path).register()
    assert live.life.is_registered(start().session)


def _no_space(*_):
    raise OSError(errno.ENOSPC, "No space left on device")


@pytest.mark.parametrize("fault", [(fcntl, "flock", lambda *_: None), (os, "pwrite", _no_space)])
def test_a_broker_runs_on_a_disk_without_locks_or_space(start, monkeypatch, caplog, fault):
    monkeypatch.setattr(*fault)
    with caplog.at_level(logging.WARNING):
        assert start().register().life.is_registered(start().session)
    assert "cannot store the ZooKeeper session" in caplog.text


def test_the_note_follows_a_new_session_and_goes_at_a_stop(start, data):
    live = start().register()

    def is_renewed():
        start().session.end_other(live.life.session_id, bytes.fromhex(live.life.password), 30_000)
        return not live.life.is_registered(start().session)  # a live client can win its session back

    eventually(is_renewed)
    eventually(lambda: live.succession.life != live.life)
    eventually(lambda: live.session.credentials[1].hex() in (data / NOTE_FILE).read_text())
    live.close()
    eventually(lambda: not any(data.iterdir()))


def test_a_second_crash_delays_the_registration_even_if_a_start_fails_in_between(start):
    start().register().die()
    second = start().register()
    second.hold_back()
    second.die()
    assert not second.life.is_registered(start().session)
    with pytest.raises(StoppedAtStartError):
        start().hold_back()


def test_the_delay_is_the_timeout_that_the_server_grants(chroot):
    with closing(KazooSession(chroot, session_timeout_ms=10**7)) as session:
        session.start()
        assert 18_000 < session.timeout_ms <= 60_000


def test_a_crash_counts_once_and_for_a_minute():
    first = Life(0, 1, "", None, 0).crash(0)
    assert Life(0, 1, "", first, 0).crash(5) == first
    assert [Life(0, 2, "", first, 0).crash(CRASH_LOOP_MS + late).is_repeated for late in (-1, 0)] == [True, False]
