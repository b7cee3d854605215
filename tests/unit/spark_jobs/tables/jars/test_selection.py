"""Which jars a job gets for the installed Spark, and how they are downloaded."""

import hashlib

import click
import pytest
from click.testing import CliRunner

from odradek.spark_jobs.driver.session import Launch, pairs
from odradek.spark_jobs.jobs import archive, table
from odradek.spark_jobs.tables.jars import cache, selection
from odradek.spark_jobs.tables.jars.checksums import SHA256

HADOOP = {"4.0.5": "3.4.1", "4.1.4": "3.4.2", "4.2.0": "3.5.0", "4.3.0": "3.5.0"}


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Makes SPARK_HOME look like a release. Jars are named instead of downloaded."""
    monkeypatch.setattr(
        selection, "local_jars", lambda all, _: [each.split(":", 1)[1].replace(":", "-") for each in all]
    )
    monkeypatch.setattr("pyspark.sql.SparkSession.getActiveSession", lambda: None)
    monkeypatch.setenv("SPARK_HOME", str(tmp_path))
    for name in (
        "SPARK_CONF_DIR",
        "SPARK_REMOTE",
        "PYSPARK_GATEWAY_PORT",
        "PYSPARK_SUBMIT_ARGS",
        "AWS_ENDPOINT_URL_S3",
    ):
        monkeypatch.delenv(name, raising=False)

    def release(version, *more, defaults=""):
        for directory in ("jars", "conf"):
            (tmp_path / directory).mkdir()
        for name in (f"spark-core_2.13-{version}.jar", f"hadoop-client-api-{HADOOP[version]}.jar", *more):
            (tmp_path / "jars" / name).touch()
        (tmp_path / "conf" / "spark-defaults.conf").write_text(defaults)

    return release


def settings(path, kind, *confs, master=None):
    return pairs(selection.with_jars(Launch(master, confs), path, kind).confs, "--conf")


@pytest.mark.parametrize(
    ("version", "runtime"),
    [
        ("4.0.5", "4.0_2.13-4.4.1"),
        ("4.1.4", "4.1_2.13-4.4.1"),
        ("4.2.0", "4.2_2.13-4.4.1"),
        ("4.3.0", "4.3_2.13-4.5.0"),
    ],
)
def test_a_delta_archive_on_s3_gets_matching_jars(install, version, runtime):
    install(version)
    found = pairs(archive.with_settings(Launch(None, ()), "s3a://bucket/a", "delta").confs, "--conf")
    class_path = found["spark.driver.extraClassPath"].split(":")
    assert {f"delta-spark_{runtime}", f"hadoop-aws-{HADOOP[version]}"} <= set(class_path)
    assert found.items() >= selection.DELTA_SETTINGS.items()


def test_exactly_the_selectable_jars_have_checksums():
    selectable = {each for version in HADOOP for each in selection.format_jars("delta", version)}
    selectable |= {each for version in ("4.0.5", "4.1.4") for each in selection.format_jars("iceberg", version)}
    selectable |= {each for version in HADOOP.values() for each in selection.s3_jars(version)}
    assert selectable == SHA256.keys()


@pytest.mark.parametrize("version", ["4.2.0", "4.3.0"])
def test_iceberg_names_the_spark_to_install_before_anything_starts(install, version, monkeypatch):
    install(version)
    monkeypatch.setattr(table, "open_for_topics", lambda *_, **__: pytest.fail("Spark was started"))
    done = CliRunner().invoke(table.main, ["t", "--format", "iceberg", "--topics", "a", "-b", "127.0.0.1:1"])
    assert done.exit_code == 1
    assert f"no known runtime for Spark {version}" in done.output
    assert "pip install 'pyspark==4.1.*'" in done.output


def test_the_users_jars_and_settings_are_kept(install, monkeypatch):
    install("4.2.0", defaults="spark.jars mine.jar\nspark.master yarn\n")
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
    monkeypatch.setenv("AWS_REGION", "variable")
    found = settings("s3a://b/t", "delta", "spark.sql.extensions=Mine", "spark.hadoop.fs.s3a.endpoint.region=option")
    assert found["spark.jars"].startswith("mine.jar,delta-spark_4.2_2.13-4.4.1,")
    assert found["spark.sql.extensions"] == "Mine,io.delta.sql.DeltaSparkSessionExtension"
    assert found["spark.hadoop.fs.s3a.endpoint"] == "http://127.0.0.1:1"
    assert found["spark.hadoop.fs.s3a.endpoint.region"] == "option"


def test_jars_that_are_provided_are_not_added(install):
    install("4.2.0", "iceberg-spark-runtime-4.2_2.13-9.jar")
    assert settings("t", "iceberg") == {}
    package = "io.delta:delta-spark_4.2_2.13:4.4.0"
    assert (
        settings("t", "delta", f"spark.jars.packages={package}")
        == {"spark.jars.packages": package} | selection.DELTA_SETTINGS
    )
    assert settings("s3a://b/t", "delta", master="sc://127.0.0.1:1") == {}


def test_a_repositorys_login_is_used_but_not_passed_to_the_jvm(install, monkeypatch):
    install("4.2.0")
    asked = []
    monkeypatch.setattr(selection, "local_jars", lambda _, repositories: asked.append(repositories) or [])
    given = "http://ann:s,e@cret@127.0.0.1:1/a, file:/b@c"
    for kind in ("delta", None):
        found = settings("t", kind, f"spark.jars.repositories={given}")
        assert found["spark.jars.repositories"] == "http://127.0.0.1:1/a,file:/b@c"
    assert asked == [given]


def test_a_download_is_verified_and_cached(tmp_path, monkeypatch):
    published = tmp_path / "mirror" / "org" / "example" / "a" / "1" / "a-1.jar"
    published.parent.mkdir(parents=True)
    monkeypatch.setenv("ODRADEK_MAVEN_REPOSITORY", (tmp_path / "mirror").as_uri())
    monkeypatch.setenv("ODRADEK_JAR_DIR", str(tmp_path / "jars"))
    monkeypatch.setitem(SHA256, "org.example:a:1", hashlib.sha256(b"whole").hexdigest())
    with pytest.raises(click.ClickException, match="or copy the jars to"):
        cache.local_jars(["org.example:a:1"])
    published.write_bytes(b"who")
    with pytest.raises(click.ClickException, match="its SHA-256 is"):
        cache.local_jars(["org.example:a:1"])
    assert list((tmp_path / "jars").iterdir()) == []
    published.write_bytes(b"whole")
    (jar,) = cache.local_jars(["org.example:a:1"])
    published.unlink()
    assert cache.local_jars(["org.example:a:1"]) == [jar]
    assert jar.read_bytes() == b"whole"
