"""The command ``odradek``, as a script, as ``python -m odradek``, and as the program of every child process."""

from __future__ import annotations

import gc
import os
import sys

if not __package__:  # a child is run by file name, so that it uses its parent's copy of Odradek
    _root = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    if _root not in sys.path:
        sys.path.insert(0, _root)

_WRITE_PROGRAMS = (["spark", "package"], ["spark", "launcher"], ["spark", "python"])
"""Other users run what these commands write."""
_MOVE_RECORDS = (["backup"], ["copy"], ["migrate"], ["produce"])


def main() -> None:
    """Run the command line."""
    from odradek.errors import unsupported_platform

    if problem := unsupported_platform():
        sys.exit(f"odradek: {problem}")
    from odradek.platform import deny_others

    if sys.argv[1:3] not in _WRITE_PROGRAMS:
        deny_others()
    if sys.argv[1:2] == ["_template"]:
        from odradek.dev.children.template.serving import exit_if_threaded

        exit_if_threaded()  # before the imports, for which the first cluster waits
        from odradek.cli.servers.template import run_template

        run_template(int(sys.argv[2]))
    from odradek.platform.children.parent import end_with_parent

    is_child = end_with_parent()
    from odradek.platform.streams import prepare_streams

    prepare_streams()
    if is_child and sys.argv[1:2] == ["_server-process"]:
        from odradek.cli.servers.server import run_for_supervisor

        sys.exit(run_for_supervisor(*sys.argv[2:]))
    if is_child and sys.argv[1:2] == ["_dev-server"]:
        from odradek.cli.servers.server import run_for_dev

        sys.exit(run_for_dev(*sys.argv[2:]))
    if sys.argv[1:2] in _MOVE_RECORDS:
        gc.disable()
        from odradek.cli.main import load_for_records

        load_for_records(sys.argv[1])
    from odradek.cli.main import main as run

    run()
    if sys.argv[1:3] == ["dev", "--control"]:
        os._exit(0)  # its owner waits for it, and unloading the modules would take longer than the stop


if __name__ == "__main__":
    main()
