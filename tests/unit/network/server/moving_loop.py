"""Moves an event loop away from a stuck thread. It needs only the standard library, so that any Python can run it."""

import queue
import selectors
import socket
import threading

from odradek.network.server.event_loop import EventLoop
from odradek.network.server.reactor.baton import Replaced

PLACES = ("reader", "soon", "timer", "selector", "first")
TIMEOUT_S = 30


def move_while_stuck_in(place):
    loop, seen, over = EventLoop(), queue.SimpleQueue(), threading.Event()
    ours, theirs = socket.socketpair()

    def note(what):
        seen.put((what, threading.current_thread().name))

    def get_stuck():
        loop.call_soon(note, "left behind")
        loop.call_later(0, note, "timer")
        timers.append(loop.call_later(3600, note, "never"))
        note("stuck")
        over.wait()
        raise Replaced

    def on_readable():
        get_stuck() if ours.recv(1) == b"s" else note("read")

    def on_writable():
        loop.remove_writer(ours.fileno())
        note("written")

    class Selector(selectors.DefaultSelector):
        def select(self, timeout=None):
            if place == "selector":
                get_stuck()
            return super().select(timeout)

    def first():
        loop.add_reader(ours.fileno(), on_readable)
        {
            "reader": lambda: theirs.send(b"s"),
            "soon": lambda: loop.call_soon(get_stuck),
            "timer": lambda: loop.call_later(0, get_stuck),
            "selector": lambda: None,
            "first": get_stuck,
        }[place]()

    def start(name, first):
        def run():
            try:
                loop.run(first)
            except Replaced:
                note("unwound")

        thread = threading.Thread(target=run, name=name, daemon=True)
        thread.start()
        return thread

    def expect(thread, *events):
        assert {seen.get(timeout=TIMEOUT_S) for _ in events} == {(each, thread) for each in events}

    timers, old_loop = [], loop.prepare(Selector())
    loop.move_to(old_loop)
    old = start("old", first)
    expect("old", "stuck")
    loop.call_soon_threadsafe(note, "from outside")
    loop.add_writer(ours.fileno(), on_writable)
    loop.move_to(loop.prepare(selectors.DefaultSelector()))
    new = start("new", timers[0].cancel)
    theirs.send(b"r")  # for the callback that the old thread may still be in
    expect("new", "left behind", "timer", "from outside", "written", "read")
    over.set()
    expect("old", "unwound")
    old.join(TIMEOUT_S)
    assert old_loop.is_closed()
    theirs.send(b"r")
    expect("new", "read")
    loop.call_soon_threadsafe(loop.stop)
    new.join(TIMEOUT_S)
    loop.close()
    assert seen.empty()
    ours.close()
    theirs.close()


def change_readers_within_select():
    loop, seen = EventLoop(), []
    ours, theirs = socket.socketpair()

    class Selector(selectors.DefaultSelector):
        def select(self, timeout=None):
            if not seen:
                seen.append("select")
                loop.remove_reader(theirs.fileno())
                loop.add_reader(ours.fileno(), loop.stop)
                loop.call_soon(seen.append, "soon")
            return super().select(TIMEOUT_S)

    with ours, theirs:
        ours.send(b"x"), theirs.send(b"x")
        loop.move_to(loop.prepare(Selector()))
        loop.run(lambda: loop.add_reader(theirs.fileno(), seen.append, "removed"))
        loop.close()
    assert seen == ["select", "soon"]


if __name__ == "__main__":
    for each in PLACES:
        move_while_stuck_in(each)
    change_readers_within_select()
