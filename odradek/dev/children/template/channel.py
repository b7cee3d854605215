"""The connection between the owner of a server and its keeper.

The owner hands one end to the template, which forks the keeper. The keeper reports READY, the owner sends its `Order`,
the server reports STARTED, and at last the keeper reports ENDED. The owner then closes its end.
"""

from __future__ import annotations

import os
import socket
import struct
from typing import NamedTuple

from odradek.dev.unmocked import from_json, to_json

READY, STARTED, ENDED = range(3)
"""The number in a report of STARTED is the server's process id, and in one of ENDED its exit status."""
CANNOT_FORK = 3
"""The exit status of a template whose successor would fail too."""
_REPORT = struct.Struct("ii")
_SIZE = struct.Struct("I")
_MAX_DESCRIPTORS = 253  # what Linux passes in one message


class Order(NamedTuple):
    command: list[str]
    environment: dict[str, str]
    directory: int
    """A descriptor of the working directory."""
    descriptors: dict[int, int]
    """By the numbers that they have in the server."""
    tied: bool
    """Whether the server ends with its owner."""

    def send(self, channel: socket.socket) -> None:
        body = to_json([self.command, self.environment, list(self.descriptors), self.tied])
        send_descriptors(channel, _SIZE.pack(len(body)), [self.directory, *self.descriptors.values()])
        channel.sendall(body, socket.MSG_NOSIGNAL)

    @classmethod
    def receive(cls, channel: socket.socket) -> Order:
        """Read an order and its descriptors from the channel. Raises an error if the owner has given up."""
        size, (directory, *received), _, _ = socket.recv_fds(channel, _SIZE.size, _MAX_DESCRIPTORS)
        with channel.makefile("rb") as file:
            command, environment, numbers, tied = from_json(file.read(*_SIZE.unpack(size)))
        return cls(command, environment, directory, dict(zip(numbers, received, strict=True)), tied)

    def close(self) -> None:
        for each in (self.directory, *self.descriptors.values()):
            os.close(each)


def send_descriptors(channel: socket.socket, data: bytes, descriptors: list[int]) -> None:
    """Send data with file descriptors, without risking SIGPIPE.

    `socket.send_fds` drops its flags, and a user's process may not ignore that signal.
    """
    rights = struct.pack(f"{len(descriptors)}i", *descriptors)
    channel.sendmsg([data], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, rights)], socket.MSG_NOSIGNAL)


def report(channel: socket.socket, kind: int, number: int = 0) -> None:
    channel.sendall(_REPORT.pack(kind, number))


def read_report(channel: socket.socket) -> tuple[int | None, int]:
    """The kind and the number. The kind is None if the other end is closed."""
    try:
        data = channel.recv(_REPORT.size)
    except ConnectionError:
        data = b""
    return _REPORT.unpack(data) if data else (None, 0)
