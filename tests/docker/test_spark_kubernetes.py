"""The image for Kubernetes, built on a stand-in for Apache Spark's, which cannot be pulled here.

By its Dockerfiles, that image has Java, wget, Python 3.10, Spark in /opt/spark and the user `spark` (185).
"""

import json
import os
import shlex
import shutil
import ssl
from pathlib import Path

import pyspark
import pytest
import yaml

import odradek
from tests.docker.engine import JAVA_TAG, build_base
from tests.spark.releases import old_python
from tests.support.paths import LOCK, ROOT

TAG = "odradek-test-apache-spark:1"
STAND_IN = f"""\
FROM {JAVA_TAG}
RUN apt-get update && apt-get purge --yes --auto-remove python3 python3.11-minimal \\
    && apt-get install --yes --no-install-recommends wget procps && useradd --system --uid 185 --home /nonexistent spark
COPY python /opt/system-python
COPY spark /opt/spark
COPY ca.pem /etc/ssl/certs/ca-certificates.crt
COPY pip.conf constraints.txt /etc/
RUN ln -s /opt/system-python/bin/python3.10 /usr/bin/python3 && touch /opt/spark/RELEASE \\
    && install -d -o spark /opt/spark/work-dir && echo ca_certificate=/etc/ssl/certs/ca-certificates.crt >> /etc/wgetrc
ENV SPARK_HOME=/opt/spark
WORKDIR /opt/spark/work-dir
USER spark
"""


def build_stand_in(docker, directory):
    build_base(docker, directory, JAVA_TAG)
    context = directory / "context"
    for name in ("bin", "jars", "python/lib"):
        shutil.copytree(Path(pyspark.__file__).parent / name, context / "spark" / name)
    shutil.copytree(old_python(), context / "python", symlinks=True)
    shutil.copy(os.environ.get("PIP_CERT") or ssl.get_default_verify_paths().cafile, context / "ca.pem")
    shutil.copy(LOCK, context / "constraints.txt")
    index = f"index-url = {os.environ['PIP_INDEX_URL']}\n" if "PIP_INDEX_URL" in os.environ else ""
    settings = "cert = /etc/ssl/certs/ca-certificates.crt\nconstraint = /etc/constraints.txt\ntimeout = 180"
    (context / "pip.conf").write_text(f"[global]\n{settings}\n{index}")
    (context / "Dockerfile").write_text(STAND_IN)
    docker.run("docker", "build", "--quiet", "--tag", TAG, str(context))


@pytest.mark.timeout(1800)  # installs two Pythons and the libraries
def test_the_manifests_job_runs_in_the_image_of_the_manual(bare_docker, tmp_path):
    build_stand_in(bare_docker, tmp_path)
    assert bare_docker.run("docker", "run", "--rm", TAG, "python3", "-V").stdout.startswith("Python 3.10.")
    (line,) = (each for each in (ROOT / "docs/spark/cluster.md").read_text().splitlines() if "docker build" in each)
    bare_docker.run(*shlex.split(line), f"--build-arg=BASE_IMAGE={TAG}", timeout_s=1200)

    manifests = yaml.safe_load_all((ROOT / "docker/spark-kubernetes.yaml").read_text())
    (driver,) = next(each for each in manifests if each["kind"] == "Job")["spec"]["template"]["spec"]["containers"]
    job = [each.removeprefix("local://") for each in driver["args"] if not each.startswith(("--master", "--conf"))]
    with odradek.Cluster(1) as cluster:
        cluster.create_topic("clicks")
        cluster.produce("clicks", b"click")
        run = ["docker", "run", "--rm", "--network=host", "--env=SPARK_LOCAL_IP=127.0.0.1"]
        run += [f"--env=ODRADEK_BOOTSTRAP_SERVERS={cluster.bootstrap_servers}", driver["image"], *driver["command"]]
        done = bare_docker.run(*run, "--master=local[1]", "--conf=spark.ui.enabled=false", *job)
    (result,) = (json.loads(each) for each in done.stdout.splitlines() if each.startswith("{"))
    assert [topic["records"] for topic in result["topics"]] == [1]
