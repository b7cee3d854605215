"""Runs a command under the filter of system calls that a systemd unit would give it, built with libseccomp.

    python seccomp.py DIRECTORY kill|EPERM CALL,CALL,... COMMAND...

The command runs in `DIRECTORY`, and may leave core files there. This file imports nothing of the product.
"""

import ctypes
import errno
import os
import resource
import subprocess
import sys

_ALLOW = 0x7FFF0000
_REFUSALS = {"kill": 0x80000000, "EPERM": 0x00050000 | errno.EPERM}
_TOO_NEW = {"cachestat": 451}
"""For libseccomp 2.5.4."""


def calls_in(analyze, words):
    """The calls of a `SystemCallFilter=` value. `analyze` is the path of `systemd-analyze`, which has the groups."""
    calls = {word for word in words if not word.startswith("@")}
    if groups := set(words) - calls:
        text = subprocess.run([analyze, "syscall-filter", *groups], capture_output=True, text=True, check=True).stdout
        members = [line.strip() for line in text.splitlines() if line.startswith(" ") and "#" not in line]
        calls |= calls_in(analyze, members)
    return calls


def prefix(directory, refusal, calls):
    """What precedes a command."""
    return [sys.executable, "-I", __file__, str(directory), refusal, ",".join(sorted(calls))]


def _install(refusal, calls):
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(_REFUSALS[refusal])))
    for name in calls:
        number = _TOO_NEW.get(name) or library.seccomp_syscall_resolve_name(name.encode())
        if number >= 0:  # or this architecture lacks it
            assert library.seccomp_rule_add(context, _ALLOW, number, 0) == 0, name
    assert library.seccomp_load(context) == 0  # it sets `NoNewPrivileges` too


if __name__ == "__main__":
    os.chdir(sys.argv[1])
    resource.setrlimit(resource.RLIMIT_CORE, [resource.getrlimit(resource.RLIMIT_CORE)[1]] * 2)
    _install(sys.argv[2], sys.argv[3].split(","))
    os.execv(sys.argv[4], sys.argv[4:])
