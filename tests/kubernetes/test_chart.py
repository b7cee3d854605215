"""The chart on a real Kubernetes, by the commands of docs/operations/kubernetes.md."""

import base64
import json
import re
import subprocess

import pytest
import yaml

from tests.kubernetes.images import OTHER_TAG
from tests.kubernetes.node import ADDRESS
from tests.kubernetes.writer import TOPIC, writing
from tests.operations.pages import blocks_in, fenced, page_text
from tests.support.certificates import Authority

pytestmark = pytest.mark.timeout(2400)  # the first test may build the image

BOOTSTRAP = "odradek.streams.svc:9092"
EXEC = "kubectl exec odradek-0 -- odradek"
UPGRADE = "helm upgrade odradek docker/chart --values values.yaml --wait"
INSTALL = UPGRADE.replace("upgrade", "install")
PASSWORD = 'an "odd" one, ${with:all} $(sorts)'


def section(heading):
    return page_text("kubernetes.md", heading)


def follow(namespace, heading, block=0):
    """Runs a block of the section's commands, and returns the output of the last."""
    return [namespace.run(line) for line in list(blocks_in(section(heading)))[block].lines][-1]


def example(heading):
    return yaml.safe_load(fenced(section(heading), "yaml"))


def secure(namespace):
    """Makes the page's Secrets. Returns the values, and the settings of `admin`."""
    authority = Authority()
    identity = authority.issue(hosts=("*.streams.svc", "localhost", ADDRESS))
    files = {"tls.crt": identity.chain_pem, "tls.key": identity.key_pem(), "ca.crt": authority.pem}
    for name, text in (files | {"admin.password": f"{PASSWORD}\n", "shop.password": "of the shop\n"}).items():
        namespace.write(name, text)
    follow(namespace, "TLS and logins")
    client = {"security.protocol": "SASL_SSL", "ssl.ca.location": "ca.crt", "sasl.mechanism": "SCRAM-SHA-512"}
    return example("TLS and logins"), client | {"sasl.username": "admin", "sasl.password": PASSWORD}


def client_file(namespace, name, settings):
    namespace.write(name, "".join(f"{key}={value}\n" for key, value in settings.items()))


def eviction(namespace, pod):
    """The command that `kubectl drain` repeats for a pod."""
    namespace.write(pod, json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}))
    return f"kubectl create --raw /api/v1/namespaces/streams/pods/{pod}/eviction --filename {pod}"


def await_successor(namespace, pod, before):
    uid = f"$(kubectl get pod {pod} --output jsonpath={{.metadata.uid}})"
    namespace.until(f'[ "{uid}" != {before[pod][0]} ] && kubectl wait pod/{pod} --for condition=Ready --timeout 10s')


def http_status(namespace, url, password=None):
    headers = {"Authorization": "Basic " + base64.b64encode(f"a:{password}".encode()).decode()} if password else {}
    request = f"connection.request('GET', {'/' + url.partition('/')[2]!r}, headers={headers})"
    connection = f"connection = http.client.HTTPConnection({url.partition('/')[0]!r})"
    namespace.write("get.py", f"import http.client\n{connection}\n{request}\nprint(connection.getresponse().status)")
    return int(namespace.until("python get.py"))


def test_one_pod(streams):
    assert follow(streams, "One pod") == "hello\n"
    before = streams.pods()
    assert [(name, restarts) for name, (_, restarts) in before.items()] == [("odradek-0", 0)]
    assert streams.run(f"odradek consume clicks -b {BOOTSTRAP} --from-beginning --group g --max 1") == "hello\n"
    with streams.running(fenced(section("One pod"), "sh"), stdout=subprocess.PIPE) as forwarding:
        forwarding.stdout.readline()
        assert "localhost:9092" in streams.run("odradek brokers list -b localhost:9092")
        streams.run("echo hello | odradek produce clicks -b localhost:9092")
    address = streams.get("pod odradek-0")["status"]["podIP"]
    assert http_status(streams, f"{address}:8080/metrics") == 401

    streams.write("values.yaml", "")
    streams.run(UPGRADE)
    assert "`odradek migrate`" in streams.refusal(f"{UPGRADE} --set replicas=3")
    assert "num.partitions" in streams.refusal(rf"{UPGRADE} --set 'settings.num\.partitions=many'")
    assert streams.pods() == before

    follow(streams, "Uninstalling")
    assert "belongs to a single broker" in streams.refusal(f"{INSTALL} --set replicas=3")
    streams.run(f"{UPGRADE} --install --reset-values")
    assert streams.run(f"{EXEC} consume clicks --from-beginning --exit-at-end") == "hello\nhello\n"

    before = streams.pods()
    assert "--cascade=orphan" in streams.refusal(f"{UPGRADE} --set storage.size=20Gi")
    streams.run("kubectl delete statefulset odradek --cascade=orphan")
    streams.run(f"{UPGRADE} --set storage.size=20Gi")
    await_successor(streams, "odradek-0", before)

    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    streams.apply(
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "odradek-backup"}, "spec": claim}
    )
    streams.write("backup.yaml", example("Backups"))
    follow(streams, "Backups")
    assert "Run 1 has 1 topic" in streams.run("kubectl logs job/first-backup")

    streams.write("job.py", fenced(section("A PySpark job"), "python"))
    spark = "spark-submit --master 'local[1]' --conf spark.ui.enabled=false --conf spark.sql.shuffle.partitions=1"
    assert re.search(r"\|hello\| +2\|", streams.run(f"ODRADEK_BOOTSTRAP_SERVERS={BOOTSTRAP} {spark} job.py"))

    follow(streams, "Uninstalling")
    follow(streams, "Uninstalling", 1)
    assert [each["metadata"]["name"] for each in streams.get("pvc,secrets")["items"]] == ["odradek-backup"]


@pytest.mark.parametrize("security", ["plain", "secure"])
def test_a_cluster_under_a_writing_client(streams, security):
    values, client = secure(streams) if security == "secure" else ({}, {})
    values |= example("A durable cluster") | {"pods": {"shareNodes": True}, "external": {"type": "NodePort"}}
    streams.write("values.yaml", values)
    follow(streams, "A durable cluster")
    bootstrap = f"{ADDRESS}:30090,{ADDRESS}:30091" if security == "secure" else BOOTSTRAP
    brokers = [f"odradek-{number}" for number in range(3)]
    with writing(streams, client | {"bootstrap.servers": bootstrap}, 100, 2000) as writer:

        def check(before, replaced):
            after, seen = streams.pods(), writer.seen()
            streams.run(f"# {seen}")
            assert {name for name in before if after.get(name) != before[name]} == set(replaced)
            assert {restarts for _, restarts in after.values()} == {0}
            assert not seen["failed"]
            assert seen["fewest_in_sync"] >= 2
            return after

        pods = streams.pods()
        streams.run(UPGRADE)
        assert "belongs to a cluster" in streams.refusal("helm upgrade odradek docker/chart --reset-values")
        assert "the embedded ZooKeeper" in streams.refusal(f"{UPGRADE} --set zookeeper=odradek-zookeeper:2181/other")
        pods = check(pods, [])

        values["settings"]["log.retention.ms"] = 9_000_000_000
        streams.write("values.yaml", values)
        streams.run(UPGRADE)
        pods = check(pods, brokers)
        assert "9000000000" in streams.run(f"{EXEC} configs describe --topic {TOPIC} --all")

        # The budget must hold the second eviction back until the first broker has fetched everything again.
        streams.run("kubectl delete pvc data-odradek-1 --wait=false")
        streams.until(eviction(streams, "odradek-1"))
        assert "disruption budget" in streams.refusal(eviction(streams, "odradek-0"))
        streams.until(eviction(streams, "odradek-0"))
        await_successor(streams, "odradek-0", pods)
        pods = check(pods, brokers[:2])

        follow(streams, "Replacing a volume")
        await_successor(streams, "odradek-2", pods)
        pods = check(pods, brokers[2:])

        streams.write("values.yaml", values | {"image": {"tag": OTHER_TAG}})
        follow(streams, "Upgrading")
        pods = check(pods, [*brokers, "odradek-zookeeper-0"])

        follow(streams, "Adding and removing brokers")
        assert "odradek brokers decommission 3`" in streams.refusal(UPGRADE)
        assert "odradek brokers decommission 3`" in streams.refusal("helm rollback odradek 1")
        history = json.loads(streams.run("helm history odradek --output json"))
        (deployed,) = (each["revision"] for each in history if each["status"] == "deployed")
        streams.run(f"helm rollback odradek {deployed}")
        pods = check(pods, [])
        follow(streams, "Adding and removing brokers", 1)
        check(pods, ["odradek-3"])

        passwords = streams.get("secret odradek-generated")["data"]
        follow(streams, "Uninstalling")
        streams.run(INSTALL)
        assert streams.get("secret odradek-generated")["data"] == passwords
        assert not writer.seen()["failed"]
        assert writer.finish() == {"missing": 0, "doubled": 0}
    stranger = "odradek cluster mark-restored --zookeeper odradek-zookeeper.streams.svc:2181 --wait-ms 0"
    assert "NO_AUTH" in streams.refusal(stranger)


def test_logins_the_registry_the_console_metrics_and_a_cluster_file(streams):
    values, admin = secure(streams)
    file = example("Topics, users and schemas")
    file["topics"]["orders"]["value-schema"] = "order.avsc"
    schema = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
    values |= {"registry": True, "console": True, "metrics": True, "clusterFile": {"schemas": {"order.avsc": schema}}}
    streams.write("values.yaml", values)
    streams.write("cluster.yaml", file)
    with_file = f"{UPGRADE} --set-file clusterFile.text=cluster.yaml"
    streams.run("helm install odradek docker/chart --wait")
    streams.run(f"{EXEC} topics create earlier")
    follow(streams, "Uninstalling")
    streams.run(f"{with_file} --install")
    before = streams.pods()
    assert {restarts for _, restarts in before.values()} == {0}

    client_file(streams, "shop", admin | {"sasl.username": "shop", "sasl.password": "of the shop"})
    registry = "--schema-registry https://odradek-registry.streams.svc:8081 --registry-ca ca.crt --registry-user shop"
    produce = f"""echo '{{"id": 7}}' | ODRADEK_REGISTRY_PASSWORD='of the shop' odradek produce orders -b {BOOTSTRAP}"""
    streams.run(f"{produce} -F shop {registry} --value-schema topic")
    assert json.loads(streams.run(f"{EXEC} consume orders --from-beginning --max 1 --decode value")) == {"id": 7}
    assert "authoriz" in streams.refusal(f"odradek consume orders -b {BOOTSTRAP} -F shop --from-beginning -e").lower()

    generated = {
        key: base64.b64decode(it).decode() for key, it in streams.get("secret odradek-generated")["data"].items()
    }
    address = streams.get("pod odradek-0")["status"]["podIP"]
    assert http_status(streams, f"{address}:8080/metrics") == 401
    assert http_status(streams, f"{address}:8080/metrics", generated["metrics"]) == 200
    assert http_status(streams, f"{address}:8080/console/") == 403
    with streams.running("kubectl port-forward pod/odradek-0 8080", stdout=subprocess.DEVNULL):
        streams.write("console.py", CONSOLE)
        assert "orders-value" in streams.until("python console.py", 30)
    visible = streams.run("kubectl get all,configmaps --output yaml; kubectl logs odradek-0; helm get all odradek")
    assert [each for each in (*generated.values(), "of the shop", "odd") if each in visible] == []

    retention = f"{EXEC} configs describe --topic orders"
    streams.write("cluster.yaml", yaml.safe_dump(file).replace("30d", "1d"))
    allowed = re.search(r"--set clusterFile.allowRisky=[\w-]+", streams.refusal(with_file))[0]
    assert "2592000000" in streams.run(retention)
    streams.run(f"{with_file} {allowed}")
    streams.write("cluster.yaml", yaml.safe_dump(file).replace("30d", "1h"))
    assert "allowRisky" in streams.refusal(f"{with_file} {allowed}")
    assert "86400000" in streams.run(retention)
    streams.write("cluster.yaml", file)
    follow(streams, "Topics, users and schemas")
    assert "loginSecret was set" in streams.refusal(f"{UPGRADE} --set loginSecret=")
    assert streams.pods() == before

    streams.run("""kubectl patch secret odradek-logins --patch '{"stringData": {"admin": "another"}}'""")
    streams.run(fenced(section("TLS and logins"), "sh"))
    await_successor(streams, "odradek-0", before)
    client_file(streams, "admin", admin | {"sasl.password": "another"})
    assert "earlier" in streams.run(f"odradek topics list -b {BOOTSTRAP} -F admin")
    follow(streams, "Uninstalling")
    assert "a cluster with logins" in streams.refusal("helm install odradek docker/chart")


CONSOLE = """
import json, pathlib, urllib.request

opener = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
login = json.dumps({"user": "admin", "password": pathlib.Path("admin.password").read_text().rstrip()}).encode()
headers = {"Content-Type": "application/json", "Origin": "http://localhost:8080"}
opener.open(urllib.request.Request("http://localhost:8080/console/api/login", login, headers))
print(opener.open("http://localhost:8080/console/api/subjects").read())
"""


def test_two_releases_of_which_one_has_a_long_name_and_a_zookeeper_of_the_users(streams):
    zookeeper = streams.running("odradek zookeeper --host 0.0.0.0 --in-memory", stdout=subprocess.DEVNULL)
    release = "7." + "long" * 12 + "-it"
    upgrade = f"helm upgrade --install {release} docker/chart --wait --set metrics=true --set zookeeper="
    with zookeeper:
        streams.run("helm install odradek docker/chart --wait")
        pod = re.search(r"exec (\S+) --", streams.run(f"{upgrade}{ADDRESS}:2181/first"))[1]
        streams.run(f"echo one | kubectl exec -i {pod} -- odradek produce own")
        assert "own" not in streams.run(f"{EXEC} topics list")
        assert http_status(streams, f"{streams.get(f'pod {pod}')['status']['podIP']}:8080/metrics") == 200

        before = streams.pods()
        assert "/second has no cluster" in streams.refusal(f"{upgrade}{ADDRESS}:2181/second")
        second = f"helm install second docker/chart --set zookeeper={ADDRESS}:2181/first"
        assert "a cluster with running brokers" in streams.refusal(second)
        assert "set zookeeper to that ensemble" in streams.refusal(upgrade)
        assert streams.pods() == before
        streams.run(rf"{upgrade}'{ADDRESS}:2181\,{ADDRESS}:2181/first'")
        await_successor(streams, pod, before)
        assert streams.run(f"kubectl exec {pod} -- odradek consume own --from-beginning --group g --max 1") == "one\n"
