"""Recognising a request above the servers' `jute.maxbuffer`.

A server does not publish the limit and sends no error for it: it closes the connection. Retried like any other lost
request, such a request would break every following connection too. So before a large request is retried, a read of the
same size, which changes nothing, shows whether size was the cause.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

from odradek.controller.zk.kazoo.handle import KazooHandle
from odradek.controller.zk.ops import Code, Exists, GetMany, Multi, Request
from odradek.controller.zk.session import RequestTooLargeError

logger = logging.getLogger("controller.zk.kazoo.size_limit")

DEFAULT_MAX_BUFFER = 0xFFFFF
_ALWAYS_ACCEPTED_BYTES = 4096
# Few servers have a limit below the default, so a smaller request is given up only after this many lost probes.
_PROBES_BELOW_DEFAULT = 4
_SMALL_PROBE = Exists("/size-probe")


def raise_if_too_large(handle: KazooHandle, lost: Sequence[Request]) -> None:
    """Raises `RequestTooLargeError` if the size of one of these requests ended the connection that they were on."""
    largest = max(lost, key=handle.frame_bytes)
    size = handle.frame_bytes(largest)
    if size <= _ALWAYS_ACCEPTED_BYTES:
        return
    large_probe = Exists(_SMALL_PROBE.path + "-" * (size - handle.frame_bytes(_SMALL_PROBE)))
    for _ in range(1 if size > DEFAULT_MAX_BUFFER else _PROBES_BELOW_DEFAULT):
        if _is_lost(handle, _SMALL_PROBE) or not _is_lost(handle, large_probe):
            return
    error = RequestTooLargeError(_path_of(largest), size)
    logger.warning("%s", error)  # the cause of the lost connections that were just logged
    raise error


def _is_lost(handle: KazooHandle, probe: Exists) -> bool:
    handle.wait_connected()
    return handle.await_response(probe, handle.issue(probe)).code is Code.CONNECTION_LOSS


def _path_of(request: Request) -> str:
    match request:
        case Multi(ops):
            return ops[-1].path  # the first is usually the controller's fence
        case GetMany(paths):
            return paths[0]
        case _:
            return request.path
