"""What a process with effectively-once writes does at its end, and at SIGTERM. Each case is a program of its own."""

import os
import signal
import subprocess
import sys
import textwrap

import pytest

from odradek.spark_jobs.connector.writing.unfinished import ProgramEndedError, Unfinished
from tests.support.cluster import python_environment

SIGTERM = """
import ctypes, faulthandler, multiprocessing, os, signal, sys, threading, time
from odradek.spark_jobs.connector.patches.sigterm import Sigterm

def say(text):
    print(text, flush=True)

def terminate():
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(30)

def own(*_):
    say("own")
    sys.exit(0)

def intercept():
    sigterm.install()
    sigterm.arm()

def in_thread(function):
    (thread := threading.Thread(target=function)).start()
    thread.join()

sigterm = Sigterm(lambda: say("aborted"))
"""
WRITES = """
import ctypes, os, signal, sys, time
from odradek.spark_jobs.connector.patches import program

def abort(_, tokens):
    time.sleep(float(min(tokens)))
    os.write(1, b"aborted ")

program.abort_write, writes = abort, program.Program()
writes.sigterm.install()

def write(seconds):
    run = writes.begin({"kafka.bootstrap.servers": "127.0.0.1:1"}, os.environ["TMPDIR"])
    run.record.add(str(seconds))
    return run
"""


@pytest.fixture
def run(tmp_path):
    def outcome(start, text):
        command = [sys.executable, "-c", start + textwrap.dedent(text)]
        environment = {**os.environ, **python_environment(), "TMPDIR": str(tmp_path)}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
        return done.returncode, done.stdout.split(), done.stderr

    return outcome


@pytest.mark.parametrize(
    "text",
    [
        "intercept(); intercept()",
        "sigterm.install(); in_thread(sigterm.arm)",
        "intercept(); signal.signal(15, signal.signal(15, own)); intercept()",
        "intercept(); before = signal.signal(15, lambda *arguments: before(*arguments))",
    ],
    ids=["main thread", "another thread", "after a passing handler", "called by a later handler"],
)
def test_the_signal_is_raised_again(run, text):
    assert run(SIGTERM, f"{text}; terminate()") == (-signal.SIGTERM, ["aborted"], "")


@pytest.mark.parametrize(
    "text",
    [
        "signal.signal(15, own); intercept()",
        "intercept(); signal.signal(15, own); sigterm.disarm(); intercept()",
    ],
    ids=["before", "after"],
)
def test_a_programs_own_handler_is_the_only_one(run, text):
    assert run(SIGTERM, f"{text}; terminate()") == (0, ["own"], "")


def test_only_the_main_thread_installs_the_handler(run):
    assert run(SIGTERM, "in_thread(intercept); terminate()") == (-signal.SIGTERM, [], "")


def test_without_a_write_the_signal_needs_no_gil(run):
    text = "sigterm.install(); libc = ctypes.PyDLL(None); libc.kill(os.getpid(), 15); libc._exit(0)"
    assert run(SIGTERM, text) == (-signal.SIGTERM, [], "")


def test_busy_threads_neither_crash_the_process_nor_prevent_the_abort(run):
    text = """
        def compute(depth):
            return depth and sum(compute(depth - 1) for _ in range(2))

        intercept()
        assert not faulthandler.unregister(15)  # its handler reads the frames of running threads
        for _ in range(3):
            threading.Thread(target=compute, args=(60,), daemon=True).start()
        terminate()
    """
    assert run(SIGTERM, text) == (-signal.SIGTERM, ["aborted"], "")


def test_a_handler_of_c_code_is_left_alone(run):
    code, said, errors = run(SIGTERM, "faulthandler.register(15, chain=True); intercept(); terminate()")
    assert (code, said, "in terminate" in errors) == (-signal.SIGTERM, [], True)


@pytest.mark.parametrize(
    ("install", "outcome"),
    [("signal.signal(15, own)", (0, ["own"], False)), ("faulthandler.register(15)", (0, ["alive"], True))],
    ids=["Python", "faulthandler"],
)
def test_a_later_handler_survives_a_fork_and_the_release(run, install, outcome):
    text = f"""
        intercept()
        {install}
        if os.fork():
            sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
        sigterm.disarm()
        signal.raise_signal(15)
        say("alive")
    """
    code, said, errors = run(SIGTERM, text)
    assert (code, said, "most recent call first" in errors) == outcome


def test_a_forked_child_ends_at_once_and_alone(run):
    text = """
        intercept()
        for _ in range(20):
            child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(30,))
            child.start()
            child.terminate()
            child.join()
            assert child.exitcode == -15
        time.sleep(0.5)
        say("alive")
        terminate()
    """
    assert run(SIGTERM, text)[:2] == (-signal.SIGTERM, ["alive", "aborted"])


def test_writes_are_aborted_side_by_side_and_silent_brokers_do_not_keep_the_program(run):
    text = """
        program.SIGTERM_MS = 3000
        for seconds in (600, 1, 1, 1, 1, 1):
            write(seconds)
        os.kill(os.getpid(), signal.SIGTERM)
        time.sleep(30)
    """
    code, said, errors = run(WRITES, text)
    assert (code, said) == (-signal.SIGTERM, ["aborted"] * 5)
    assert "cannot abort the transactions of this write (the program is ending" in errors


def test_the_jvm_starts_no_write_after_the_programs_end(run, tmp_path):
    code, said, _ = run(WRITES, "options = write(0).internal_options; writes.exit(); print(*options.values())")
    aborted, stem, ended = said
    assert (code, aborted, os.path.exists(os.path.dirname(stem))) == (0, "aborted", False)
    with pytest.raises(ProgramEndedError):
        Unfinished(stem, ended=ended).add("late")


def test_a_program_whose_writes_are_done_ends_even_while_it_holds_the_gil(run, tmp_path):
    text = """
        for each in [write(0), write(0)]:
            each.end()
            each.wait()
        sys.setswitchinterval(60)
        libc = ctypes.PyDLL(None)
        libc.kill(os.getpid(), signal.SIGTERM)
        libc._exit(0)
    """
    assert run(WRITES, text) == (-signal.SIGTERM, ["aborted"] * 2, "")
    assert not list(tmp_path.glob("odradek-writes-*"))


@pytest.mark.parametrize("is_overlapping", [True, False], ids=["beside another", "after another"])
def test_the_end_of_one_write_leaves_the_next_protected(run, is_overlapping):
    text = f"""
        first = write(0)
        {"write(0)" if is_overlapping else ""}
        first.end()
        first.wait()
        {"" if is_overlapping else "write(0)"}
        os.kill(os.getpid(), signal.SIGTERM)
        time.sleep(30)
    """
    assert run(WRITES, text) == (-signal.SIGTERM, ["aborted"] * 2, "")


def test_a_containers_first_process_notices_the_signal_between_two_writes(run):
    text = """
        import threading
        pid, kill, raised = os.getpid(), os.kill, threading.Event()
        os.getpid, os.kill = lambda: 1, lambda *_: raised.set()
        (first := write(0)).end()
        first.wait()
        kill(pid, signal.SIGTERM)
        raised.wait()
        print(os.path.exists(first.internal_options[program.ENDED_OPTION]))
    """
    assert run(WRITES, text) == (0, ["aborted", "True"], "")
