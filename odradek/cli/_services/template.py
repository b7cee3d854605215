"""The process that `odradek.dev._template` forks servers from. It is no command."""

from __future__ import annotations

import importlib

from odradek.cli._services.server import _imports_for_a_broker
from odradek.dev._template.serving import serve

MODULES = """
    odradek.cli.main odradek.cli._services.dev odradek.cli._services.zookeeper odradek.dev.controlled
    odradek.controller.zk.embedded.__main__ odradek.broker.server_process odradek.dev._faults.server
    odradek._processes.count ctypes encodings.idna encodings.ascii encodings.utf_16_be
"""
"""What every cluster needs. An import may not open a file for good, start a thread or draw an id."""


def run_template(descriptor: int) -> None:
    """Returns in each server, with its arguments in `sys.argv`."""
    with _imports_for_a_broker():
        for name in MODULES.split():
            importlib.import_module(name)
    serve(descriptor)
