"""Options of sockets that not every system has."""

import errno
import socket

from odradek.platform.sockets import limit_silence


def test_an_option_that_the_kernel_refuses_leaves_the_others_in_force():
    class Refusing(socket.socket):
        def setsockopt(self, level, name, value):
            if name == socket.TCP_KEEPCNT:
                raise OSError(errno.ENOPROTOOPT, "Protocol not available")
            super().setsockopt(level, name, value)

    with Refusing() as sock:
        limit_silence(sock, 5)
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL) == 1
