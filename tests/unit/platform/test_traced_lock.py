"""A lock shows its holder and its waiters."""

import threading

from odradek.platform.traced_lock import WAITS, TracedLock, first_in_line
from tests.support.polling import TIMEOUT_S, eventually


def test_it_names_its_holder_until_the_last_release():
    lock, me = TracedLock(), threading.get_ident()
    assert lock.holder() is None
    with lock:
        with lock:
            assert lock.holder() == me
        assert (lock.holder(), first_in_line(me)) == (me, me)
    assert lock.holder() is None


def test_a_waiter_is_known_only_while_it_waits():
    lock, taken = TracedLock(), []
    thread = threading.Thread(
        target=lambda: taken.append(lock.take(0.01)) or taken.extend((lock.take(), lock.holder()))
    )
    with lock:
        thread.start()
        eventually(lambda: taken and first_in_line(thread.ident) == threading.get_ident())
    thread.join(TIMEOUT_S)
    assert (taken, thread.ident in WAITS) == ([False, True, thread.ident], False)


def test_a_circle_of_waits_ends_the_search(monkeypatch):
    lock, me = TracedLock(), threading.get_ident()
    with lock:
        monkeypatch.setitem(WAITS, me, lock.holder)
        assert first_in_line(me) == me
