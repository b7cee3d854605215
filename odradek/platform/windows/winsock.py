"""Two calls of Winsock that neither the standard library nor pywin32 offers."""

from __future__ import annotations

import ctypes
import ipaddress
import math
import selectors
import socket
import struct
import sys
from ctypes import byref, c_char_p, c_int, c_short, c_size_t, c_ulong, c_void_p
from typing import Any

assert sys.platform == "win32"

from odradek.timer.clock import SystemClock, pause

_SIO_TCP_INITIAL_RTO = 0x98000011
_NO_RETRANSMISSIONS = struct.pack("HBx", 0xFFFF, 0xFE)
"""TCP_INITIAL_RTO_PARAMETERS: the usual round-trip time, and no second SYN."""
_POLL_READ, _POLL_WRITE = 0x100, 0x10
_MASKS = (0, _POLL_READ, _POLL_WRITE, _POLL_READ | _POLL_WRITE)
"""By the events of `selectors`."""
_MAX_TIMEOUT_MS = 2**31 - 1

_winsock = ctypes.WinDLL("ws2_32", use_last_error=True)
_winsock.WSAIoctl.argtypes = c_size_t, c_ulong, c_char_p, c_ulong, c_void_p, c_ulong, c_void_p, c_void_p, c_void_p
_winsock.WSAPoll.argtypes = c_void_p, c_ulong, c_int


def refuse_quickly(sock: socket.socket, address: Any) -> None:
    """Turn off the repetition of SYN for a connection to this machine.

    Windows repeats a refused SYN for 2 s. Before its version 1709 this call fails, which only costs that time.
    """
    if ipaddress.ip_address(address[0]).is_loopback:
        setting = _SIO_TCP_INITIAL_RTO, _NO_RETRANSMISSIONS, len(_NO_RETRANSMISSIONS)
        _winsock.WSAIoctl(sock.fileno(), *setting, None, 0, byref(c_ulong()), None, None)


def connect(address: tuple[str, int], timeout_s: float) -> socket.socket:
    failure = OSError("no address")
    for family, kind, protocol, _, found in socket.getaddrinfo(*address, type=socket.SOCK_STREAM):
        sock = socket.socket(family, kind, protocol)
        try:
            sock.settimeout(timeout_s)
            refuse_quickly(sock, found)
            sock.connect(found)
        except OSError as error:
            sock.close()
            failure = error
        else:
            return sock
    raise failure


class _Polled(ctypes.Structure):
    _fields_ = (("fd", c_size_t), ("events", c_short), ("revents", c_short))


class Selector(selectors.SelectSelector):
    """Waits for sockets with `WSAPoll`, because `select` takes only 512.

    `WSAPoll` may miss a failed `connect`, so this is for servers.
    """

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        keys = list(self.get_map().values())
        timeout_ms = _MAX_TIMEOUT_MS if timeout is None else min(max(0, math.ceil(timeout * 1000)), _MAX_TIMEOUT_MS)
        if not keys:
            pause(SystemClock(), timeout_ms)
            return []
        polled = (_Polled * len(keys))(*(_Polled(key.fd, _MASKS[key.events]) for key in keys))
        if _winsock.WSAPoll(polled, len(keys), timeout_ms) < 0:
            raise ctypes.WinError(ctypes.get_last_error())
        found = zip(keys, (each.revents for each in polled), strict=True)
        return [(key, _events(mask) & key.events) for key, mask in found if mask]


def _events(mask: int) -> int:
    """An error or a hang-up wakes both the reader and the writer."""
    return selectors.EVENT_READ * bool(mask & ~_POLL_WRITE) | selectors.EVENT_WRITE * bool(mask & ~_POLL_READ)
