"""MinIO 2025.01 keeps two runs apart, although it accepts a write with the version of a deleted object."""

import os
import subprocess

import pytest

from odradek.dev.ports import free_ports
from odradek.log.remote.store.opening import SETTING
from tests.reference.kafka import cache_folder
from tests.spark.s3 import ACCESS_KEY, BUCKET, REGION, S3, SECRET_KEY
from tests.support.backups import backup
from tests.support.fetched import fetched_once
from tests.support.polling import eventually
from tests.support.prerequisites import require

VERSION = "2025.01.20.14.49.07"


def minio_program():
    folder = cache_folder() / f"minio-{VERSION}"

    def install():
        command = [require("micromamba"), "create", "-q", "-y", "-p", folder / "env", "-c", "conda-forge"]
        subprocess.run([*command, f"minio-server={VERSION}"], check=True, timeout=900)

    return fetched_once(folder, install) / "env" / "bin" / "minio"


@pytest.fixture
def store_config(tmp_path, monkeypatch):
    """The file with the options of a running server, which has no console and looks for no update."""
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    address = f"127.0.0.1:{free_ports(1)[0]}"
    command = [minio_program(), "server", "--address", address, "--certs-dir", tmp_path / "certs", tmp_path / "minio"]
    variables = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "HOME": str(tmp_path)}
    variables |= dict.fromkeys(("MINIO_BROWSER", "MINIO_UPDATE", "MINIO_CALLHOME_ENABLE"), "off")
    options = {"endpoint": f"http://{address}", "region": REGION}
    options |= {"access.key.id": ACCESS_KEY, "secret.access.key": SECRET_KEY}
    (file := tmp_path / "store.properties").write_text("".join(f"{SETTING}.{k}={v}\n" for k, v in options.items()))
    with (
        (tmp_path / "minio.log").open("wb") as log,
        subprocess.Popen(command, env=os.environ | variables, stdout=log, stderr=log) as server,
    ):
        try:
            files = S3(options["endpoint"]).file_system()
            eventually(lambda: files.create_dir(BUCKET) is None, "MinIO", ignoring=(OSError,))
            yield file
        finally:
            server.kill()


def test_keep_deletes_earlier_runs(site, other, store_config):
    site.place = other.place = f"s3://{BUCKET}/shop"
    site.fill("orders")
    for value in "ab":
        site.cluster.produce("orders", value)
        assert "warning" not in site.create("--store-config", store_config, "--keep", 1).err
    assert [
        each["run"] for each in backup(None, "list", site.place, "--store-config", store_config, "--json").json
    ] == [2]
    other.restore("--store-config", store_config)
    assert other.values("orders") == ["a", "b"]
