"""What the chart renders is valid, and the image makes the intended broker of it. tests/kubernetes installs it."""

import functools
import json
import re
import subprocess

import kubernetes_validate
import pytest
import yaml

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.container.plan import RefusedError
from odradek.log.files.properties_text import parse_properties
from odradek.network.client.security import client_security
from odradek.timer.clock import SystemClock
from tests.support.certificates import Authority
from tests.support.helm import CHART, helm_program

VERSION = "1.31"
EVERYTHING = {
    "replicas": 3,
    "image": {"repository": "registry.example/odradek", "tag": "20270110", "pullSecrets": ["pull"]},
    "storage": {"className": "fast"},
    "pods": {"nodeSelector": {"a": "b"}, "tolerations": [{"operator": "Exists"}], "annotations": {"c": "d"}},
    "external": {"type": "LoadBalancer", "hosts": ["a", "b", "c"], "annotations": {"dns": "{host}"}},
    "tlsSecret": "tls",
    "loginSecret": "logins",
    "settings": {"log.retention.ms": 604800000, "delete.topic.enable": False, "super.users": "User:$(HOME)$$"},
    "env": [{"name": "A", "value": "b"}],
    "secrets": ["more"],
    **dict.fromkeys(("registry", "console", "metrics"), True),
    "clusterFile": {"text": "topics: {no: {}}\n", "schemas": {"a.avsc": '"int"'}},
}
VALUES = {
    "none": {},
    "everything": EVERYTHING,
    "ensemble": {"replicas": 4, "zookeeper": "a:2181,b:2181/c", "external": {"type": "NodePort"}},
    "nulls": {"settings": None, "pods": {"securityContext": dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"))}},
}


def helm(*arguments, values):
    command = [helm_program(), *arguments, CHART, "--namespace=streams", f"--kube-version={VERSION}", "--values=-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, timeout=60, check=False)


def render(values, release="odradek"):
    done = helm("template", release, values=values)
    assert done.returncode == 0, done.stderr
    manifests = filter(None, yaml.load_all(done.stdout, yaml.CSafeLoader))
    return {(each["kind"], each["metadata"]["name"]): each for each in manifests}


@functools.cache
def rendered(name):
    return render(VALUES[name])


def plan_of(container, manifests, pod="odradek-2", **env):
    """Kubernetes' part is done here: it fills the variables and mounts the Secrets."""
    (broker,) = manifests["StatefulSet", "odradek"]["spec"]["template"]["spec"]["containers"]
    variables = {each["name"]: each.get("value", f"of-{each['name']}").replace("$$", "$") for each in broker["env"]}
    authority = Authority()
    identity = authority.issue()
    for name, text in {"tls.key": identity.key_pem(), "tls.crt": identity.chain_pem, "ca.crt": authority.pem}.items():
        container.mount(f"/etc/odradek/tls/{name}", text)
    container.mount("/etc/odradek/logins/admin", "secret\r\n")
    return container.plan(**variables | env | {"ODRADEK_CHART_POD": pod, "ODRADEK_CHART_NODE": "10.0.0.7"})


def test_the_lint_passes():
    done = helm("lint", "--strict", values=EVERYTHING)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize("name", VALUES)
def test_the_manifests_are_valid(name):
    for manifest in rendered(name).values():
        kubernetes_validate.validate(manifest, VERSION, strict=True)


def test_nothing_depends_on_chance_and_scaling_changes_no_pod():
    assert render(EVERYTHING) == rendered("everything")
    assert not any(kind == "Secret" for kind, _ in rendered("everything"))
    three, four = render(VALUES["ensemble"] | {"replicas": 3}), rendered("ensemble")
    assert three["StatefulSet", "odradek"]["spec"]["template"] == four["StatefulSet", "odradek"]["spec"]["template"]


def test_brokers_need_separate_nodes_and_load_balancers_their_own_hosts():
    pod = rendered("everything")["StatefulSet", "odradek"]["spec"]["template"]
    (rule,) = pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert rule == {
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": {"matchLabels": pod["metadata"]["labels"]},
    }
    assert pod["spec"]["containers"][0]["image"] == "registry.example/odradek:20270110"
    assert rendered("everything")["Service", "odradek-1-external"]["metadata"]["annotations"] == {"dns": "b"}


def test_long_names_stay_short_and_distinct():
    first, second = (render(EVERYTHING, "a" * 52 + end) for end in "12")
    assert first.keys().isdisjoint(second)
    # The label of a StatefulSet's revision has 11 more characters.
    assert max(len(name) + 11 * (kind == "StatefulSet") for kind, name in first) <= 63


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replica": 3}, "replica"),
        ({"zookeeper": None}, "zookeeper"),
        ({"image": {"tag": 1}}, "tag"),
        ({"replicas": 2}, "1 or at least 3"),
        ({"replicas": 3, "external": {"type": "LoadBalancer", "hosts": ["a"]}}, "has 1 of 3"),
        ({"settings": {"listener.name.a.plain.sasl.jaas.config": 'M required user_a="b";'}}, "secretKeyRef"),
    ],
)
def test_wrong_values_are_refused(values, message):
    done = helm("template", values=values)
    assert done.returncode == 1
    assert message in done.stderr


def test_the_broker_of_all_values(container):
    plan = plan_of(container, rendered("everything"))
    config = KafkaConfig(plan.settings)
    assert (config.broker_id, config["log.retention.ms"], config["delete.topic.enable"]) == (2, 604800000, False)
    assert plan.settings["super.users"] == "User:$(HOME)$$;User:odradek-chart;User:admin"
    assert [(each.host, each.port, each.security_protocol) for each in config.advertised_listeners] == [
        ("odradek-2.streams.svc", 9092, "SASL_SSL"),
        ("localhost", 9094, "SASL_SSL"),
        ("c", 9094, "SASL_SSL"),
    ]
    assert (plan.scram_users["admin"], plan.keeps_changed_users, plan.embedded) == ("secret", False, False)
    assert client_security(parse_properties(plan.files[plan.layout.client_file]), SystemClock())


def test_the_users_ensemble_gets_no_password_of_the_chart(container):
    settings = plan_of(container, rendered("ensemble")).settings
    assert (settings["zookeeper.connect"], "odradek.zookeeper.password" in settings) == ("a:2181,b:2181/c", False)
    assert settings["advertised.listeners"].endswith("OUTSIDE://10.0.0.7:30092")


def test_a_setting_of_the_chart_is_refused(container):
    with pytest.raises(RefusedError, match=r"the chart sets log\.dirs"):
        plan_of(container, render({"settings": {"log.dirs": "/tmp"}}))


@pytest.mark.parametrize(
    "name", ["KAFKA_LOG_DIRS", "KAFKA_CFG_LOG_DIR", "KAFKA_ZOOKEEPER_CONNECT", "KAFKA_BROKER_ID", "KAFKA_CLIENT_USERS"]
)
def test_a_variable_cannot_replace_what_the_chart_sets(container, name):
    with pytest.raises(RefusedError, match=r"the chart (sets|does not read)"):
        plan_of(container, rendered("ensemble"), **{name: "1"})


@pytest.mark.parametrize("name", ["KAFKA_CFG_NUM_PARTITIONS", "KAFKA_NUM_PARTITIONS"])
def test_a_variable_changes_only_its_own_setting(container, name):
    without = plan_of(container, rendered("ensemble")).settings
    assert plan_of(container, rendered("ensemble"), **{name: "7"}).settings == without | {"num.partitions": "7"}


def test_a_variable_keeps_the_super_users_of_the_chart(container):
    plan = plan_of(container, rendered("everything"), KAFKA_SUPER_USERS="User:a")
    assert plan.settings["super.users"] == "User:a;User:odradek-chart;User:admin"


def test_every_secret_setting_is_refused():
    public = {"ssl.keystore.certificate.chain", "ssl.truststore.certificates"}
    refusal = helm("template", values={"settings": dict.fromkeys(BROKER_KEYS, "password")}).stderr
    named = re.search(r"settings: (.*) would be readable", refusal)[1].split(", ")
    assert set(named) == {name for name, key in BROKER_KEYS.items() if key.sensitive} - public


def test_null_removes_the_settings_and_the_ids(container):
    pod = rendered("nulls")["StatefulSet", "odradek"]["spec"]["template"]["spec"]
    assert pod["securityContext"].keys() == {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"}
    assert plan_of(container, rendered("nulls"), "odradek-0").embedded


def test_only_the_first_hook_starts_without_secrets_and_only_the_wait_is_repeated():
    jobs = [rendered("everything")["Job", f"odradek-{hook}"]["spec"] for hook in ("prepare", "finish", "apply")]
    volumes = [job["template"]["spec"]["volumes"] for job in jobs]
    optional = [{each["secret"].get("optional") for each in of_job if "secret" in each} for of_job in volumes]
    assert optional == [{True}, {None}, {None}]
    assert [job["backoffLimit"] > 0 for job in jobs] == [False, True, False]
    assert ["activeDeadlineSeconds" in job for job in jobs] == [True, False, False]
