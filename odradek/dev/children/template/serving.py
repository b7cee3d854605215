"""What the template, a keeper and a new server do. Each function that forks returns only in the child."""

from __future__ import annotations

import contextlib
import fcntl
import importlib
import os
import select
import signal
import socket
import sys
from typing import NoReturn

from odradek.dev.children.template.channel import CANNOT_FORK, ENDED, READY, STARTED, Order, report
from odradek.platform.children.parent import PARENT
from odradek.platform.children.program import ODRADEK

_STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


def exit_if_threaded() -> None:
    """A process with the threads of a debugger or a `sitecustomize` cannot be forked."""
    if len(os.listdir("/proc/self/task")) > 1:
        os._exit(CANNOT_FORK)  # a debugger would stop at a SystemExit


def serve(descriptor: int) -> None:
    """Be the template. This returns in each server, which is then like a program that has just been started."""
    exit_if_threaded()
    os.chdir("/")
    with socket.socket(fileno=descriptor) as requests:
        requests.setblocking(True)
        channel = _fork_keepers(requests)
    with channel:
        os.setsid()
        report(channel, READY)
        order = Order.receive(channel)
        _fork_server(channel, order)
        os.setsid()
        report(channel, STARTED, os.getpid())
    _take_over(order)


def _fork_keepers(requests: socket.socket) -> socket.socket:
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps them
    while descriptors := socket.recv_fds(requests, 1, 1)[1]:
        channel = socket.socket(fileno=descriptors[0])
        if os.fork() == 0:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            channel.setblocking(True)
            return channel
        channel.close()
    os._exit(0)


def _fork_server(channel: socket.socket, order: Order) -> None:
    order.environment[PARENT] = str(os.getpid())
    # They stay blocked in the keeper, because a signal to all processes must not turn into a kill of the server.
    signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)
    if server := os.fork():
        order.close()
        _keep(server, channel, tied=order.tied)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


def _keep(server: int, channel: socket.socket, *, tied: bool) -> NoReturn:
    """Watch a forked server, report its end to the owner, and exit.

    The server stays a zombie until the owner has closed the channel, so that no signal can hit another process.
    """
    woken, wake = os.pipe2(os.O_NONBLOCK)
    signal.set_wakeup_fd(wake)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
    while (end := os.waitid(os.P_PID, server, os.WEXITED | os.WNOHANG | os.WNOWAIT)) is None:
        if channel.fileno() in select.select([channel.fileno(), woken], [], [])[0]:
            if tied:
                os.kill(server, signal.SIGKILL)
            break
        os.read(woken, 4096)
    else:
        with contextlib.suppress(OSError):
            report(channel, ENDED, end.si_status if end.si_code == os.CLD_EXITED else -end.si_status)
            channel.recv(1)
    os.waitpid(server, 0)
    os._exit(0)


def _take_over(order: Order) -> None:
    os.fchdir(order.directory)
    # First out of the way, because a descriptor may have the number that another one needs.
    above = max(order.descriptors) + 1
    copies = {number: fcntl.fcntl(each, fcntl.F_DUPFD, above) for number, each in order.descriptors.items()}
    order.close()
    for number, copy in copies.items():
        os.dup2(copy, number)
        os.close(copy)
    os.environ.clear()
    os.environ.update(order.environment)
    sys.orig_argv, sys.argv[1:] = order.command, order.command[len(ODRADEK) :]
    importlib.invalidate_caches()  # a user's module may be newer than the template
