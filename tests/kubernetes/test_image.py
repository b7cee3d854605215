"""The image in manifests that users write themselves."""

import pytest

pytestmark = pytest.mark.timeout(2400)  # the first test may build the image

READINESS = {"httpGet": {"path": "/health/ready", "port": 8080}, "periodSeconds": 1, "failureThreshold": 1}


def service(name, port, **more):
    spec = {"selector": {"app": name}, "ports": [{"port": port}], **more}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def pod(name, variables=(), **more):
    """It has `runAsNonRoot` without `runAsUser`."""
    variables = {"KAFKA_ODRADEK_HTTP_HOST": "0.0.0.0", "KAFKA_ODRADEK_HTTP_PORT": "8080", **dict(variables)}
    container = {
        "name": name,
        "image": "odradek",
        "imagePullPolicy": "Never",
        "env": [{"name": key, "value": value} for key, value in variables.items()],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    security = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    spec = {"securityContext": security, "containers": [container | more]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


def test_a_small_pod_that_advertises_its_service(streams):
    for name in ("kafka", "zoom-bridge", "zk-cs"):
        streams.apply(service(name, 9092))
    variables = {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka.streams.svc:9092"}
    variables["KAFKA_LOG_CLEANER_BACKOFF_MS"] = "1000"
    streams.apply(pod("kafka", variables, readinessProbe=READINESS, resources={"limits": {"memory": "128Mi"}}))
    streams.run("kubectl wait pod/kafka --for condition=Ready --timeout 3m")
    assert "ZOOM_BRIDGE_PORT" in streams.run("kubectl exec kafka -- env")

    topic = "keys -b kafka.streams.svc:9092"
    streams.run(f"odradek topics create {topic}")
    streams.run(f"(seq 1000000; seq 1000) | sed 's/$/:value/' | odradek produce {topic} --key-separator :")
    streams.run(f"odradek configs set --topic {topic} cleanup.policy=compact segment.ms=1")
    streams.run(f"echo last:value | odradek produce {topic} --key-separator :")
    streams.until(f"[ $(odradek consume {topic} --from-beginning --max 1 --format %k) = 1001 ]", 120)
    assert streams.pods()["kafka"][1] == 0

    # The Service is gone before the broker asks its controller, which is itself, to let it stop.
    streams.run("kubectl delete service kafka")
    streams.run("kubectl exec kafka -- bash -c 'kill 1'")
    assert "controlled shutdown succeeded" in streams.until("kubectl logs kafka --previous")


def test_a_broker_waits_for_zookeeper_and_says_why_it_cannot_return(streams):
    streams.apply(service("zookeeper", 2181, clusterIP="None"))
    variables = {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181", "KAFKA_ZOOKEEPER_SESSION_TIMEOUT_MS": "6000"}
    variables["KAFKA_ADVERTISED_LISTENERS"] = "PLAINTEXT://localhost:9092"
    streams.apply(pod("kafka", variables, readinessProbe=READINESS))
    streams.until("kubectl logs kafka | grep 'Cannot resolve'")
    streams.run("sleep 7")
    zookeeper = pod("zookeeper", command=["odradek", "zookeeper", "--host=0.0.0.0", "--data-dir=/tmp/data"])
    streams.apply(zookeeper)
    streams.run("kubectl wait pod/kafka --for condition=Ready --timeout 3m")
    assert streams.pods()["kafka"][1] == 0

    streams.run("kubectl delete pod zookeeper")
    streams.until("kubectl logs kafka --tail 1 | grep 'Cannot resolve'", 90)
    streams.apply(zookeeper)
    streams.until("kubectl logs kafka --tail 1 | grep 'as on an empty disk'", 90)
