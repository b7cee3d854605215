"""The S3 server of the Compose overlay, run outside a container on ports of its own."""

import os
import signal
import subprocess
import tempfile

import pytest

from odradek.dev.ports import free_ports
from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.opening import open_store
from odradek.log.remote.store.probe import probe
from tests.spark.s3 import PORT_FLAGS, weed_program
from tests.support.compose import services
from tests.support.polling import eventually


def test_a_healthy_server_has_the_bucket_and_asks_for_the_keys():
    service, weed = services("docker-compose.tiered.yml")["s3"], weed_program()
    ports = dict(zip(PORT_FLAGS, free_ports(len(PORT_FLAGS)), strict=True))
    master = f"127.0.0.1:{ports['-master.port']}.{ports['-master.port.grpc']}"
    is_healthy = service["healthcheck"]["test"][1].replace("127.0.0.1:9333", master)
    path = f"{os.path.dirname(weed)}:{os.environ['PATH']}"
    with tempfile.TemporaryDirectory(prefix="s3-") as data, open(f"{data}/out.log", "wb") as log:
        words = [word.replace("/data", data).replace("0.0.0.0", "127.0.0.1") for word in service["command"]]
        words += [f"-s3.localSocket={data}/s3.sock", f"-filer.localSocket={data}/filer.sock"]
        words += [f"{flag}={port}" for flag, port in ports.items()]
        run = {"env": {**service["environment"], "PATH": path, "HOME": data}, "stdout": log, "stderr": log, "cwd": data}
        with subprocess.Popen([*service["entrypoint"], *words], start_new_session=True, **run) as server:
            try:
                check = ["timeout", "10", "sh", "-c", is_healthy]
                eventually(lambda: subprocess.run(check, check=False, **run).returncode == 0, "a healthy server", 120)
                key, secret = service["environment"].values()
                options = {"endpoint": f"http://127.0.0.1:{ports['-s3.port']}", "region": "us-east-1"}
                options |= {"access.key.id": key, "secret.access.key": secret}
                store = open_store("s3://odradek", options)
                eventually(lambda: probe(store, "test") is None, "the S3 port", 60, ignoring=(StoreError,))
                with pytest.raises(StoreError, match="403"):
                    open_store("s3://odradek", {**options, "secret.access.key": "mistyped"}).put("a", b"")
            finally:
                os.killpg(server.pid, signal.SIGKILL)
