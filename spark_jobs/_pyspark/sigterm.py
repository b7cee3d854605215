"""Delays the default action of SIGTERM until a function has run.

`signal.signal` works only in the main thread, whereas a write in `foreachBatch` starts in another. `faulthandler`
works in any: its handler writes to a pipe, which wakes a thread. To the module `signal`, the action stays the default,
so a program can install its own handler at any time.

This has two costs, so the caller releases the signal as soon as it can. The woken thread needs the GIL. And the handler
reads all threads' stacks without a lock, which can crash the process if one of them is busy. With `all_threads=False`,
it would write nothing in a thread of a C library, and the signal would be lost.
"""

from __future__ import annotations

import ctypes
import faulthandler
import io
import os
import signal
import threading
import time
import weakref
from collections.abc import Callable

_DUMP_S = 0.05
"""The woken thread keeps still until the handler has read the stacks."""


class Sigterm:
    """Runs `before_end`, which must return within seconds, and then raises the signal again. Not for Windows."""

    def __init__(self, before_end: Callable[[], None]) -> None:
        self._before_end = before_end
        self._lock = threading.Lock()
        self._ending = threading.Lock()
        self._pipe: tuple[int, int] | None = None
        self._handler: int | None = None
        self._file: Callable[[], object] = lambda: None
        """Only `faulthandler` keeps this file, so it vanishes when the program registers the signal there itself."""
        self._masks: dict[int, set[int | signal.Signals]] = {}
        self._owner = os.getpid()

    def intercept(self) -> None:
        """Does nothing unless the signal has its default action."""
        with self._lock:
            if not hasattr(faulthandler, "register") or _current_handler() is not None or self._ending.locked():
                return
            if self._pipe is None:
                self._pipe = os.pipe()
                os.set_blocking(self._pipe[1], False)
                os.register_at_fork(before=self._block, after_in_parent=self._unblock, after_in_child=self._leave)
                threading.Thread(target=self._await, args=self._pipe[:1], name="odradek-sigterm", daemon=True).start()
            faulthandler.unregister(signal.SIGTERM)  # it takes itself for installed after a program's handler has gone
            file = io.FileIO(self._pipe[1], "w", closefd=False)
            faulthandler.register(signal.SIGTERM, file)
            self._handler, self._file = _current_handler(), weakref.ref(file)

    def release(self) -> None:
        """Restore the default action, unless the program has since installed a handler."""
        if self._file() is not None and _current_handler() == self._handler:
            faulthandler.unregister(signal.SIGTERM)

    def hold(self) -> None:
        """After the signal, keep the calling thread from going on with the program."""
        if os.getpid() == self._owner:
            with self._ending:
                pass

    def _await(self, pipe: int) -> None:
        while os.read(pipe, 1 << 20):
            time.sleep(_DUMP_S)
            with self._ending:
                self.release()  # so a second signal ends the process at once
                try:
                    self._before_end()
                finally:
                    os.kill(os.getpid(), signal.SIGTERM)  # a container's first process survives this

    def _block(self) -> None:
        """A signal for a new child must not reach the parent's pipe."""
        self._masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])

    def _unblock(self) -> None:
        if (mask := self._masks.pop(threading.get_ident(), None)) is not None:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _leave(self) -> None:
        self.release()
        self._unblock()


def _current_handler() -> int | None:
    """Its address, or None for the default action. `signal.getsignal` misses the handlers that C code has installed."""
    getsig = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))
    address: int | None = getsig(signal.SIGTERM)
    return address
