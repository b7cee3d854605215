"""Delays the default action of SIGTERM until a function has run.

A handler in Python needs the GIL, so it would keep a busy process from ending, and `signal.signal` works only in the
main thread, whereas a write in `foreachBatch` starts in another. So the handler is installed once, and `PyOS_setsig`,
which works in any thread, switches between it and the default action.
"""

from __future__ import annotations

import ctypes
import os
import queue
import signal
import sys
import threading
from collections.abc import Callable

_DEFAULT = None
"""The address of the default action, as `ctypes` has it."""


class Sigterm:
    """Runs `before_end`, which must return within seconds, and then raises the signal again. Not for Windows."""

    def __init__(self, before_end: Callable[[], None]) -> None:
        self._before_end = before_end
        self._armed: int | None = None
        """The address of the interpreter's function that calls `_handle`."""
        self._signals: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._is_ending = False
        """Lock-free: only the handler sets it, and nothing clears it."""
        self._has_survived = threading.Event()
        self._masks: dict[int, set[int | signal.Signals]] = {}

    def install(self) -> None:
        """Prepare the handler, but leave the signal its default action until `arm`.

        It does nothing outside the main thread, or if the signal has another action.
        """
        if sys.platform == "win32" or threading.current_thread() is not threading.main_thread():
            return
        if self._is_installed() or _action() is not _DEFAULT:
            return
        if self._armed is None:
            os.register_at_fork(before=self._block, after_in_parent=self._unblock, after_in_child=self._leave)
            threading.Thread(target=self._await, name="odradek-sigterm", daemon=True).start()
        signal.signal(signal.SIGTERM, self._handle)
        self._armed = _set_action(_DEFAULT)

    def arm(self) -> None:
        """Activate the handler.

        Like `disarm`, it works in any thread, and leaves a handler that the program has installed since.
        """
        if self._is_installed() and _action() is _DEFAULT and not self._is_ending:
            _set_action(self._armed)

    def disarm(self) -> None:
        if self._is_installed() and _action() == self._armed:
            _set_action(_DEFAULT)

    def hold(self) -> None:
        """After the signal, keep the calling thread from going on with the program."""
        if self._is_ending:
            self._has_survived.wait()

    def _is_installed(self) -> bool:
        return signal.getsignal(signal.SIGTERM) == self._handle

    def _handle(self, *_: object) -> None:
        """Handle SIGTERM by waking the thread that runs `before_end`.

        It takes no lock, since the main thread may hold any. A second signal ends the process at once.
        """
        _set_action(_DEFAULT)
        self._is_ending = True
        self._signals.put(None)

    def _await(self) -> None:
        self._signals.get()
        try:
            self._before_end()
        finally:
            os.kill(os.getpid(), signal.SIGTERM)  # a container's first process survives this
            self._has_survived.set()

    def _block(self) -> None:
        """Block SIGTERM in the thread that is about to fork.

        A new child would forget a signal that it catches before it has the default action again.
        """
        self._masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])

    def _unblock(self) -> None:
        if (mask := self._masks.pop(threading.get_ident(), None)) is not None:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _leave(self) -> None:
        if self._is_installed() and _action() in (self._armed, _DEFAULT):
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        self._unblock()


def _action() -> int | None:
    """The handler's address. `signal.getsignal` misses what C code has installed."""
    getsig = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))
    address: int | None = getsig(signal.SIGTERM)
    return address


def _set_action(address: int | None) -> int | None:
    """Set SIGTERM's action to the C handler at this address, and return the previous one."""
    setsig = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_int, ctypes.c_void_p)(("PyOS_setsig", ctypes.pythonapi))
    previous: int | None = setsig(signal.SIGTERM, address)
    return previous
