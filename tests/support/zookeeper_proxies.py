"""Proxies in front of a ZooKeeper server that act on single requests."""

import struct

from odradek.controller.zk.embedded.protocol import codes
from tests.support.proxy import Proxy

_WRITES = (codes.CREATE, codes.DELETE, codes.SET_DATA, codes.MULTI)


class _RequestProxy(Proxy):
    def __init__(self, target):
        self._unread = {}
        self._muted = set()
        super().__init__(target)

    def _forward(self, data, source, sink):
        if source in self._muted:
            raise ConnectionResetError
        if source.getsockname()[1] != self.port:
            sink.sendall(data)
            return
        data = self._unread.get(source, b"") + data
        while len(data) >= 4 and len(data) >= (size := 4 + int.from_bytes(data[:4])):
            frame, data = data[:size], data[size:]
            self._on_request(*struct.unpack_from(">ii", frame, 4), frame, source, sink)
        self._unread[source] = data


class LostAnswers(_RequestProxy):
    """The next write that contains the bytes `lose` is applied, and the connection ends before its answer."""

    lose = None

    def _on_request(self, xid, kind, frame, client, server):
        if self.lose is not None and kind in _WRITES and self.lose in frame:
            self.lose = None
            self._muted.add(server)
        server.sendall(frame)


class WithoutMultiRead(_RequestProxy):
    """Refuses multiRead as ZooKeeper 3.5 does: ahead of a response that is due, and then it disconnects.

    It keeps back the request that contains `overtaken`. Unless it `answers`, the disconnect overtakes the refusal.
    """

    overtaken, answers, refused = b"/overtaken", True, 0

    def _on_request(self, xid, kind, frame, client, server):
        if kind == codes.MULTI_READ:
            self.refused += 1
            if self.answers:
                client.sendall(struct.pack(">iiqi", 16, xid, -1, codes.UNIMPLEMENTED))
            raise ConnectionResetError
        if self.refused or self.overtaken not in frame:
            server.sendall(frame)
