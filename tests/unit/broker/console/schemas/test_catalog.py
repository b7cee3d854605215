"""The console's registry calls, where the registry is absent. tests/console/test_subjects.py has the others."""

import contextlib
import socket
import subprocess
import sys

from odradek.broker.console.api.schemas import Schemas
from odradek.broker.console.records.registry_values import RegistryLookups
from odradek.broker.console.schemas.worker import SchemaWorker
from tests.support.schema_registries import folder, framed


def test_nothing_is_decoded_while_the_permissions_cannot_be_checked(tmp_path):
    with socket.socket() as unused, contextlib.ExitStack() as stack:
        unused.bind(("127.0.0.1", 0))
        absent, working = (
            stack.enter_context(contextlib.closing(SchemaWorker(place, deadline_ms=120_000, record_ms=120_000)))
            for place in (f"http://127.0.0.1:{unused.getsockname()[1]}", folder(tmp_path, {"1.avsc": '"int"'}))
        )
        schemas, data = Schemas(absent, has_authorizer=True), framed(1, b"\2")
        assert RegistryLookups(working).result(data).value == 1
        assert "Connection refused" in RegistryLookups(working, lambda each: schemas.owners(None, each)).result(data)


def test_a_broker_imports_only_what_it_needs():
    script = (
        "import sys, odradek.broker.assembly.console\n"
        "assert 'odradek.broker.console.api.schemas' not in sys.modules\n"
        "import odradek.broker.console.api.schemas\n"
        "heavy = ['odradek.schemas.registry.admin', 'odradek.schemas.registry.text', 'fastavro']\n"
        "assert sys.modules.keys().isdisjoint(heavy)\n"
    )
    subprocess.run([sys.executable, "-c", script], check=True, timeout=120)
