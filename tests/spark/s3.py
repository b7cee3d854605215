"""An S3 server for tests: SeaweedFS, from the PATH or installed once from conda-forge."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from dataclasses import dataclass

from pyarrow.fs import S3FileSystem

from odradek.dev.ports import free_ports
from tests.reference.kafka import cache_folder
from tests.support.fetched import fetched_once
from tests.support.polling import eventually
from tests.support.prerequisites import require

BUCKET, REGION, ACCESS_KEY, SECRET_KEY = "lake", "us-east-1", "testkey", "testsecret"
VERSION = "4.18"
PORT_FLAGS = [f"-{service}.port{grpc}" for service in ("s3", "master", "volume", "filer") for grpc in ("", ".grpc")]


@dataclass
class S3:
    endpoint: str

    def environment(self):
        return {
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def delta_options(self):
        return {**self.environment(), "AWS_ALLOW_HTTP": "true"}

    def iceberg_properties(self):
        keys = {"s3.access-key-id": ACCESS_KEY, "s3.secret-access-key": SECRET_KEY}
        return {"s3.endpoint": self.endpoint, "s3.region": REGION, "s3.resolve-region": "false", **keys}

    def file_system(self):
        keys = {"access_key": ACCESS_KEY, "secret_key": SECRET_KEY}
        return S3FileSystem(endpoint_override=self.endpoint, region=REGION, allow_bucket_creation=True, **keys)


def weed_program():
    if found := shutil.which("weed"):
        return found
    folder = cache_folder() / f"seaweedfs-{VERSION}"

    def install():
        command = [require("micromamba"), "create", "-q", "-y", "-p", folder / "env", "-c", "conda-forge"]
        subprocess.run([*command, f"seaweedfs={VERSION}"], check=True, timeout=900)

    return fetched_once(folder, install) / "env" / "bin" / "weed"


class SeaweedFs:
    """A server with the bucket BUCKET. It can be killed, and starts again with its data."""

    def __init__(self, data):
        """`data` is a directory with a short name, because it holds Unix sockets."""
        os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
        self._data, self._ports = data, free_ports(len(PORT_FLAGS))
        self.s3 = S3(f"http://127.0.0.1:{self._ports[0]}")
        self._process = None

    def start(self):
        """Does not wait."""
        data = self._data
        command = [weed_program(), f"-logdir={data}", "server", f"-dir={data}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]
        command += ["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-s3"]
        command += ["-s3.port.iceberg=0", f"-s3.localSocket={data}/s3.sock", f"-filer.localSocket={data}/filer.sock"]
        command += [f"{flag}={port}" for flag, port in zip(PORT_FLAGS, self._ports, strict=True)]
        environment = {**os.environ, **self.s3.environment()}
        with open(f"{data}/out.log", "ab") as log:
            self._process = subprocess.Popen(command, env=environment, stdout=log, stderr=log, start_new_session=True)

    def wait_ready(self):
        files = self.s3.file_system()
        eventually(lambda: files.create_dir(f"{BUCKET}/ready") is None, "the S3 server", 90, ignoring=(OSError,))

    def signal(self, number):
        os.killpg(self._process.pid, number)

    def kill(self):
        if self._process is not None and self._process.returncode is None:
            self.signal(signal.SIGKILL)
            self._process.wait()


@contextlib.contextmanager
def s3_server():
    """A server with the bucket BUCKET."""
    with tempfile.TemporaryDirectory(prefix="s3-") as data:
        server = SeaweedFs(data)
        try:
            server.start()
            server.wait_ready()
            yield server.s3
        finally:
            server.kill()
