"""TLS on an accepted socket, without blocking.

OpenSSL works on two buffers in memory; this moves bytes between them and the socket. One `recv` may bring many
records. A large answer is encrypted piece by piece, each when the socket has taken the one before.

Bytes that were encrypted must go out before others are, yet the socket may take only some of them. Then the last byte
of what was offered is not reported as taken, so that the caller comes again; it has been encrypted, and is left out
when it is offered once more.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
from collections.abc import Callable, Sequence
from typing import Final

from odradek.platform.files import fs

HANDSHAKE_BYTES: Final = 128 << 10
"""What a peer may send before the handshake is done; more ends it. A chain of certificates fits many times."""

_RECORD: Final = 16 << 10
_RECEIVE: Final = 64 << 10
_RECEIVE_MUCH: Final = 512 << 10
_OFFER: Final = 256 << 10
"""So many bytes are read or joined for one call. None of them is kept."""
_ENCRYPT: Final = 32 << 10
"""So many are encrypted for one `send`. A peer that does not read costs about twice this in memory."""
_UNREAD: Final = 64 << 10

PrincipalOf = Callable[[bytes], str]
"""From the DER of the peer's certificate to `Type:name`; raises OSError when it has no name."""


class HandshakeFailed(ConnectionError):
    """The peer does not speak TLS, or not in a way that is accepted."""


class TlsTransport:
    """The server's side. OpenSSL's state is made when the first byte comes: silent connections cost none."""

    __slots__ = (
        "_context",
        "_encrypted",
        "_handshake_bytes",
        "_incoming",
        "_outgoing",
        "_owed",
        "_principal_of",
        "_receive",
        "_session",
        "_socket",
        "_unsent",
        "buffers_input",
        "handshake_done",
        "principal",
        "recv_into",
        "send",
        "supports_sendfile",
    )

    def __init__(self, sock: socket.socket, context: ssl.SSLContext, principal_of: PrincipalOf) -> None:
        self._socket = sock
        self._context = context
        self._principal_of = principal_of
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._session: ssl.SSLObject | None = None
        self._handshake_bytes = 0
        self._receive = _RECEIVE
        self._unsent: bytes | memoryview = b""  # encrypted, and not yet taken by the socket
        self._owed = 0  # bytes at the head of the next offer that lie in `_unsent` already
        self.handshake_done = False
        self.buffers_input = True
        self.supports_sendfile = True
        self.principal: str | None = None
        self.recv_into: Callable[[memoryview], int] = self._recv_into
        self.send: Callable[[bytes | bytearray | memoryview], int] = self._send

    def fileno(self) -> int:
        return self._socket.fileno()

    # -- handshake -----------------------------------------------------------------------------------------------

    def handshake(self) -> None:
        self._flush()
        while True:
            try:
                if self._session is not None:
                    self._session.do_handshake()
                    break
            except ssl.SSLWantReadError:
                self._take_out()
                self._flush()
            except ssl.SSLError as error:
                self._take_out()
                with contextlib.suppress(OSError):
                    self._flush()  # the alert says to the peer what is wrong
                raise HandshakeFailed(f"SSL handshake failed: {error.reason or error}") from None
            data = self._socket.recv(_RECEIVE)
            if not data:
                raise HandshakeFailed("SSL handshake failed: closed by the peer")
            if self._session is None:
                self._session = self._context.wrap_bio(self._incoming, self._outgoing, server_side=True)
            self._handshake_bytes += len(data)
            if self._handshake_bytes > HANDSHAKE_BYTES:
                raise HandshakeFailed(
                    f"SSL handshake failed: more than {HANDSHAKE_BYTES} bytes were received before it completed"
                )
            self._incoming.write(data)
        assert self._session is not None
        self._take_out()
        certificate = self._session.getpeercert(binary_form=True)
        if certificate is not None:
            self.principal = self._principal_of(certificate)
        self.handshake_done = True
        with contextlib.suppress(BlockingIOError):  # tickets of the session may go out with the first answer
            self._flush()

    @property
    def wants_write(self) -> bool:
        return bool(self._unsent)

    # -- input ---------------------------------------------------------------------------------------------------

    def pending(self) -> bool:
        return self._incoming.pending > 0 or (self._session is not None and self._session.pending() > 0)

    def _recv_into(self, buffer: memoryview) -> int:
        session = self._session
        if session is None:
            raise ConnectionError("the connection is closed")
        incoming, size = self._incoming, len(buffer)
        got = 0
        if not (incoming.pending or session.pending() or incoming.eof):
            self._fill()  # OpenSSL would ask for it with an exception, which costs more than decrypting a small request
        try:
            while got < size:
                try:
                    count = session.read(size - got, buffer[got:])
                except ssl.SSLWantReadError:
                    if self._outgoing.pending:
                        self._answer()
                    if got:
                        break
                    self._fill()
                    continue
                except (ssl.SSLZeroReturnError, ssl.SSLEOFError):
                    break
                assert isinstance(count, int)
                got += count
                if not count or not (incoming.pending or session.pending()):
                    break
        except ssl.SSLError as error:
            raise ConnectionError(f"TLS failed: {error.reason or error}") from None
        return got

    def _fill(self) -> None:
        """Take what the socket has; more at once while it has much."""
        data = self._socket.recv(self._receive)
        if data:
            self._incoming.write(data)
            self._receive = _RECEIVE_MUCH if len(data) >= _RECEIVE else _RECEIVE
        else:
            self._incoming.write_eof()

    def _answer(self) -> None:
        """Send what OpenSSL has to say while it reads (new keys, a renegotiation refused). Such bytes do not pile up
        for a peer that does not take them."""
        self._take_out()
        with contextlib.suppress(BlockingIOError):
            self._flush()
        if len(self._unsent) > _UNREAD and not self._owed:
            raise ConnectionError("the peer is not reading TLS protocol messages")

    # -- output --------------------------------------------------------------------------------------------------

    def _send(self, data: bytes | bytearray | memoryview) -> int:
        session = self._session
        if session is None:
            raise ConnectionError("the connection is closed")
        if self._unsent:
            self._flush()
        at, self._owed = self._owed, 0
        size = len(data)
        if not at and 0 < size <= _RECORD:
            return self._write(session, data, size)
        view, size = memoryview(data), min(size, _OFFER)
        for start in range(at, size, _ENCRYPT):
            end = min(size, start + _ENCRYPT)
            if (taken := self._write(session, view[start:end], end)) < end:
                return taken
        return size

    def _write(self, session: ssl.SSLObject, piece: bytes | bytearray | memoryview, end: int) -> int:
        """Encrypt and send the piece of an offer that ends at `end`. Returns how much of the offer is taken."""
        try:
            at = session.write(piece)
            while at < len(piece):
                at += session.write(piece[at:])
        except ssl.SSLError as error:
            raise ConnectionError(f"TLS failed: {error.reason or error}") from None
        self._unsent = self._outgoing.read()
        try:
            self._flush()
        except BlockingIOError:
            self._owed = 1
            if end <= 1:
                raise
            return end - 1
        return end

    def sendmsg(self, parts: Sequence[bytes | bytearray | memoryview], more: bool) -> int:
        """Join as many of the parts as are encrypted at once, and send them. Returns the number of bytes taken."""
        joined: list[bytes | bytearray | memoryview] = []
        size = 0
        for part in parts:
            joined.append(part)
            size += len(part)
            if size >= _OFFER:
                break
        return self._send(b"".join(joined))

    def sendfile(self, fd: int, position: int, count: int) -> int:
        """Read, encrypt and send bytes of a file, and return how many.

        The caller has made sure that they are cached.
        """
        sent = 0
        while sent < count:
            data = fs.pread(fd, min(count - sent, _OFFER), position + sent)
            if not data:
                break
            try:
                taken = self._send(data)
            except BlockingIOError:
                if sent:
                    break
                raise
            sent += taken
            if taken < len(data):
                break
        return sent

    def _take_out(self) -> None:
        """Append what OpenSSL has written to the bytes that are still unsent."""
        if self._outgoing.pending:
            data = self._outgoing.read()
            self._unsent = b"".join((self._unsent, data)) if self._unsent else data

    def _flush(self) -> None:
        """Send the unsent encrypted bytes. Raises BlockingIOError while the socket does not take everything."""
        unsent = self._unsent
        while unsent:
            sent = self._socket.send(unsent)
            if sent == len(unsent):
                break
            unsent = self._unsent = memoryview(unsent)[sent:]
        self._unsent = b""

    def close(self) -> None:
        if self.handshake_done and self._session is not None and not self._unsent:
            with contextlib.suppress(OSError, ValueError):
                with contextlib.suppress(ssl.SSLError):
                    self._session.unwrap()  # says to the peer that nothing was cut off
                self._take_out()
                self._flush()
        self._socket.close()
        # OpenSSL's state goes now. The bound methods make a circle that only a collection of garbage would find, and
        # that comes late: until then every connection that is gone would hold some 45 KB.
        self._session = None
        self.recv_into, self.send = self._socket.recv_into, self._socket.send
