"""The process that `odradek.dev.children.template` forks servers from. It is no command."""

from __future__ import annotations

import importlib
import itertools

from odradek.cli.servers.server import imports_for_a_broker
from odradek.dev.children.template.serving import serve
from odradek.network.protocol.api import API, ApiKey

MODULES = """
    odradek.cli.main odradek.cli.servers.dev odradek.cli.servers.zookeeper odradek.dev.control.controlled
    odradek.controller.zk.embedded.__main__ odradek.broker.server.process odradek.dev.faults.server
    odradek.processes.count ctypes encodings.idna encodings.ascii encodings.utf_16_be
"""
"""What every cluster needs. An import may not open a file for good, start a thread or draw an id."""
_VERSIONS = {
    ApiKey.API_VERSIONS: (3, 4),
    ApiKey.METADATA: (12, 13),
    ApiKey.LEADER_AND_ISR: (7,),
    ApiKey.UPDATE_METADATA: (8,),
    ApiKey.ALLOCATE_PRODUCER_IDS: (0,),
    ApiKey.FETCH: (17,),
}
"""What brokers and their supervisor send. Each process would otherwise compile these codecs."""


def run_template(descriptor: int) -> None:
    """Returns in each server, with its arguments in `sys.argv`."""
    with imports_for_a_broker():
        for name in MODULES.split():
            importlib.import_module(name)
        _compile_codecs()
    serve(descriptor)


def _compile_codecs() -> None:
    for key, versions in _VERSIONS.items():
        for kind, version in itertools.product((API[key].request, API[key].response), versions):
            kind.decode(kind().encode(version), version)
