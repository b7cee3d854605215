"""The image's entry point."""

from __future__ import annotations

import contextlib
import gc
import os
import signal
import sys
from collections.abc import Sequence
from typing import NoReturn

from odradek.container.layout import Layout
from odradek.platform import deny_others
from odradek.platform.processes import STOP_SIGNALS

_REFUSED = 2
_NOT_FOUND = 127


def main(command: Sequence[str]) -> NoReturn:
    """Runs the broker, or becomes `command` if there is one."""
    # Process 1 ignores signals that it has no handler for, so these are set before the slow imports.
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: sys.exit(0))
    if command:
        _become(command)
    sys.exit(_serve())


def _serve() -> int:
    deny_others()
    gc.disable()  # imports create no garbage
    from odradek.container import health
    from odradek.container.configuration.planning import make_plan, write_files
    from odradek.container.plan import RefusedError
    from odradek.timer.clock import SystemClock

    try:
        plan = make_plan(os.environ)
        for note in plan.notes:
            print(f"odradek: {note}", file=sys.stderr)
        write_files(plan)
        health.report(plan.layout.status, SystemClock(), "the broker is starting")
        os.environ.update(plan.exports)
        from odradek.broker.api import import_handlers
        from odradek.container.service import Service

        import_handlers()
        gc.freeze()
        gc.enable()
        return Service(plan).run()
    except RefusedError as error:
        print(f"odradek: {error}", file=sys.stderr)
        return _REFUSED


def _become(command: Sequence[str]) -> NoReturn:
    """The command finds the generated configuration. If that is refused, it runs without one: it may be a shell that
    repairs the volume."""
    from odradek.container.configuration.planning import make_plan, write_files
    from odradek.container.plan import RefusedError

    layout = Layout.of(os.environ)
    with contextlib.suppress(OSError):
        layout.status.unlink(missing_ok=True)
        layout.effective.unlink(missing_ok=True)
    try:
        plan = make_plan(os.environ)
        if plan.embedded:  # which only the entry point itself starts
            del plan.settings["zookeeper.connect"]
        write_files(plan)
        if str(layout.effective) in " ".join(command):
            os.environ.update(plan.exports)
    except RefusedError as error:
        print(f"odradek: {layout.effective} was not written: {error}", file=sys.stderr)
    try:
        os.execvp(command[0], list(command))
    except OSError as error:
        print(
            f"odradek: cannot run {command[0]}: {error.strerror}; remove `command` to start the broker", file=sys.stderr
        )
        sys.exit(_NOT_FOUND)
