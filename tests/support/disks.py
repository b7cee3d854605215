"""Small file systems that can be filled, and disks that hang and fail."""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from tests.support.polling import eventually
from tests.support.prerequisites import require, unavailable


@contextlib.contextmanager
def small_file_system(path: Path, size: str, kind: str = "tmpfs", options: Sequence[str] = ()) -> Iterator[Path]:
    """A file system of so many bytes (``24m``) at a new folder. `options` are for `mkfs`. Needs root."""
    path.mkdir()
    image = path.with_suffix(".image")
    source = ["-o", f"size={size}", "tmpfs"] if kind == "tmpfs" else ["-o", "loop", str(image)]
    if kind != "tmpfs":
        subprocess.run(["truncate", "-s", size.upper(), image], check=True)
        subprocess.run([require(f"mkfs.{kind}"), "-q", *options, image], check=True, capture_output=True)
    mounted = subprocess.run([require("mount"), "-t", kind, *source, path], capture_output=True, text=True, check=False)
    image.unlink(missing_ok=True)  # the loop device keeps it until the end
    if mounted.returncode:
        unavailable(f"no {kind} can be mounted here: {mounted.stderr.strip()}")
    try:
        yield path
    finally:
        subprocess.run(["umount", "-l", str(path)], check=True)


class LoopDisk:
    """A file system at `path`, on a sparse image, for a `with` block. `options` are for `mkfs`. Needs root."""

    _SHUTDOWN, _WITHOUT_FLUSH = 0x8004587D, 2

    def __init__(self, path: Path, image: Path, size: str, kind: str, options: Sequence[str] = ()) -> None:
        self.path, self.image = path, image
        path.mkdir()
        subprocess.run(["truncate", "-s", size, image], check=True)
        subprocess.run([require(f"mkfs.{kind}"), "-q", *options, image], check=True, capture_output=True)

    def __enter__(self) -> LoopDisk:
        command = [require("mount"), "-o", "loop", self.image, self.path]
        if (mounted := subprocess.run(command, capture_output=True, text=True, check=False)).returncode:
            unavailable(f"no loop device can be mounted here: {mounted.stderr.strip()}")
        return self

    def __exit__(self, *_: object) -> None:
        subprocess.run(["umount", "-l", self.path], check=True)
        self.image.unlink()

    def remount(self) -> None:
        """Write out and drop the page cache. No process may be using the disk."""
        eventually(lambda: not subprocess.run(["umount", self.path], check=False).returncode, "the unmount")
        # While another namespace has it mounted, a new mount would get the same file system with its cache.
        eventually(lambda: not subprocess.check_output(["losetup", "-j", self.image]), "the end of its loop device")
        self.__enter__()

    def flushes(self) -> int:
        """How often the file system has had the device empty its cache."""
        device = self.path.stat().st_dev
        return int(Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[15])

    def lose_power(self) -> None:
        """Shut the file system down without writing anything more, also of its own log, and mount it again."""
        import fcntl

        assert os.path.ismount(self.path), "or this would shut down the file system around it"
        fd = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(fd, self._SHUTDOWN, self._WITHOUT_FLUSH.to_bytes(4, sys.byteorder))
        finally:
            os.close(fd)
        self.remount()


def as_ordinary_user() -> list[str]:
    """The prefix of a command. Of root's rights, it keeps only the access to the files of the test and the product."""
    rights = ["--inh-caps=+dac_override", "--ambient-caps=+dac_override", "--securebits=+no_setuid_fixup"]
    return [require("setpriv"), "--reuid=4321", "--regid=4321", "--clear-groups", "--pdeathsig=keep", *rights]


def fill(path: Path, leave: int = 0) -> Path:
    """A file that takes all space but about `leave` bytes."""
    ballast = path / "ballast"
    if leave:  # the disk is never fuller than that, which would fail a broker's write
        with ballast.open("ab") as file:
            if (size := shutil.disk_usage(path).free - leave) > 0:
                os.posix_fallocate(file.fileno(), file.tell(), size)
                os.fsync(file.fileno())
        return ballast
    fd = os.open(ballast, os.O_WRONLY | os.O_CREAT)
    try:
        while True:
            os.write(fd, b"x" * 4096)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
    finally:
        os.close(fd)
    return ballast


def _preload(name: str, path: Path, environment: dict[str, str]) -> None:
    """Build a library beside `path`, which it finds in the variable of its own name."""
    path.parent.mkdir(parents=True, exist_ok=True)
    library, source = path.with_suffix(".so"), Path(__file__).with_name("native") / f"{name}.c"
    subprocess.run([require("cc", "gcc"), "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True, timeout=120)
    environment |= {"LD_PRELOAD": f"{environment.get('LD_PRELOAD', '')} {library}".strip(), name.upper(): str(path)}


def slow_syncs(path: Path, delay_ms: float, environment: dict[str, str]) -> None:
    """Make each sync of a broker's next start take so much longer. `path` is a new file."""
    _preload("slow_syncs", path, environment)
    path.write_text(str(round(delay_ms * 1000)))


def counted_syncs(path: Path, environment: dict[str, str]) -> Callable[[], int]:
    """Count a broker's syncs from its next start on. `path` is a new file. The result tells their number so far."""
    _preload("counted_syncs", path, environment)
    path.touch()
    return lambda: path.stat().st_size


class BadSectors:
    """For a broker's next start. `path` is a new file, which lists them."""

    def __init__(self, path: Path, environment: dict[str, str]) -> None:
        self._path = path
        _preload("bad_sectors", path, environment)

    def add(self, file: Path, position: int, size: int = 512) -> None:
        """A link keeps the file's inode from going to a new file."""
        inode = file.stat().st_ino
        os.link(file, self._path.with_suffix(f".{inode}"))
        with self._path.open("a") as listed:
            listed.write(f"{inode} {position} {position + size - 1}\n")


class FailingDisk:
    """A log directory of a broker that has not started yet."""

    EVERYTHING = "write sync read send open close stat name"

    def __init__(self, path: Path, environment: dict[str, str]) -> None:
        self._path = path
        _preload("failing_disk", path, environment)

    def hang(self, calls: str = "write sync", *, once: bool = False) -> None:
        """Calls of these kinds wait (see the library), or only the first of them."""
        self._path.with_suffix(".hanging").unlink(missing_ok=True)
        order = self._path.with_suffix(".order")
        order.write_text(calls + " once" * once)
        order.rename(self._path.with_suffix(".hangs"))

    @property
    def is_hanging(self) -> bool:
        """Whether a call has had to wait since `hang`."""
        return self._path.with_suffix(".hanging").exists()

    def recover(self) -> None:
        self._path.with_suffix(".hangs").unlink(missing_ok=True)

    def fail(self) -> None:
        """Writes and syncs give EIO, also those that have been waiting."""
        self._path.with_suffix(".fails").touch()
        self.recover()

    def replace(self) -> None:
        """An empty disk that works."""
        self._path.with_suffix(".fails").unlink()
        shutil.rmtree(self._path)
