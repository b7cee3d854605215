"""A client's TLS socket that another thread shuts down."""

import socket
import ssl

import pytest

from odradek.network.tls.client import TlsSocket


def test_nothing_is_sent_in_plain_text_while_it_shuts_down():
    """A socket whose reading half alone is shut down stays at the moment before the system call."""
    context, (ours, theirs) = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), socket.socketpair()
    context.sslsocket_class = TlsSocket
    with theirs, context.wrap_socket(ours, server_hostname="broker", do_handshake_on_connect=False) as wrapped:
        wrapped.shutdown(socket.SHUT_RD)
        with pytest.raises(ssl.SSLError):
            wrapped.send(b"secret")
        assert b"secret" not in theirs.recv(1 << 16)
