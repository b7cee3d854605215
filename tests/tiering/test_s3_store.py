"""The S3 store on SeaweedFS."""

import itertools

import pytest

from odradek.log.remote.store.interface import NotFound, StoreError
from odradek.log.remote.store.opening import open_store
from tests.spark.s3 import ACCESS_KEY, BUCKET, REGION, SECRET_KEY, s3_server
from tests.support import wire
from tests.support.backups import backup, content
from tests.support.store_conformance import StoreConformance

_prefixes = itertools.count()


@pytest.fixture(scope="module")
def options():
    with s3_server() as s3:
        yield {"endpoint": s3.endpoint, "region": REGION, "access.key.id": ACCESS_KEY, "secret.access.key": SECRET_KEY}


class TestSeaweedFs(StoreConformance):
    racing_rounds = 2
    many = 1005
    lists_emptied_folders = True

    @pytest.fixture
    def store(self, options):
        return open_store(f"s3://{BUCKET}/stores/{next(_prefixes)}", options)


def test_a_missing_bucket_is_an_outage(options):
    store = open_store("s3://no-such-bucket/prefix", options)
    for request in (lambda: store.get("a"), lambda: store.get_range("a", 0, 1), lambda: list(store.keys("a/"))):
        with pytest.raises(StoreError, match="NoSuchBucket") as raised:
            request()
        assert not isinstance(raised.value, NotFound)


def test_a_wrong_key_is_reported_without_the_key(options):
    store = open_store(f"s3://{BUCKET}", {**options, "secret.access.key": "mistyped"})
    with pytest.raises(StoreError) as raised:
        store.get("a")
    assert str(raised.value) == f"cannot read a in s3://{BUCKET}: the server answered 403 SignatureDoesNotMatch"


def test_a_backup_is_restored_from_a_bucket(options, make_cluster, tmp_path):
    cluster, file = make_cluster(["odradek"]), tmp_path / "store.properties"
    file.write_text("".join(f"odradek.remote.store.{key}={value}\n" for key, value in options.items()))
    place, config = (f"s3://{BUCKET}/backups/shop", "--store-config", file), {"bootstrap.servers": cluster.bootstrap}
    cluster.create_topic("orders")
    for value in (b"first", b"second"):
        assert not wire.produce(cluster.brokers[0], "orders", wire.batch([value])).error_code
        backup(cluster.bootstrap, "create", *place, "--keep", 1)
    assert backup(None, "check", *place, "--output", "json").json[0].items() >= {"runs": 1, "files": 2}.items()
    backup(cluster.bootstrap, "restore", *place, "--topic", "orders", "--as", "copy")
    assert content(config, "copy") == content(config, "orders")
