"""Runs Apache Kafka under the Prometheus JMX exporter, which Maven fetches once.

`rules` builds a rule set that gives the same series as the exporter's example for Kafka, `kafka-2_0_0.yml`.
"""

import json

from odradek.dev.ports import free_ports
from tests.reference.kafka import maven_jars

VERSION = "1.0.1"
_ARTIFACT = f"io.prometheus.jmx:jmx_prometheus_javaagent:{VERSION}"


def agent():
    """The path of the Java agent."""
    return maven_jars(f"jmx-exporter-{VERSION}", _ARTIFACT) / f"jmx_prometheus_javaagent-{VERSION}.jar"


def _rule(pattern, name, kind="GAUGE", **labels):
    return {"pattern": pattern, "name": name, "type": kind, "labels": labels}


def _generic(name_end, attribute, suffix, kind="GAUGE", tags=(2, 1, 0)):
    """One rule for each number of tags, most tags first. Tags become labels of the same name."""
    for count in tags:
        labels = {f"${4 + 2 * tag}": f"${5 + 2 * tag}" for tag in range(count)}
        if "Percentile" in attribute:
            labels["quantile"] = f"0.${4 + 2 * count}"
        pattern = rf"kafka.(\w+)<type=(.+), name=(.+){name_end}{', (.+)=(.+)' * count}><>{attribute}"
        yield _rule(pattern, f"kafka_$1_$2_$3{suffix}", kind, **labels)


def _quota(**tags):
    """`tags` maps each label to the MBean's tag."""
    pattern = "".join(f", {tag}=(.+)" for tag in tags.values())
    labels = {label: f"${group}" for group, label in enumerate(("resource", *tags), 1)}
    return _rule(f"kafka.server<type=(.+){pattern}><>([a-z-]+)", f"kafka_server_quota_${len(labels) + 1}", **labels)


def rules():
    """The first rule that matches an attribute names its series; other attributes are dropped."""
    client, name = "kafka.server<type=(.+), name=(.+), clientId=(.+)", "kafka_server_$1_$2"
    return [
        _rule(f"{client}, topic=(.+), partition=(.+)><>Value", name, clientId="$3", topic="$4", partition="$5"),
        _rule(f"{client}, brokerHost=(.+), brokerPort=(.+)><>Value", name, clientId="$3", broker="$4:$5"),
        _rule(r"kafka.(coordinator.\w+)<type=(.+), name=(.+)><>Value", "kafka_$1_$2_$3"),
        *_generic(r"PerSec\w*", "Count", "_total", "COUNTER"),
        _quota(user="user", clientId="client-id"),
        _quota(clientId="client-id"),
        _quota(user="user"),
        *_generic("", "Value", ""),
        *_generic("", "Count", "_count", "COUNTER"),
        *_generic("", r"(\d+)thPercentile", ""),
        *_generic(r"Percent\w*", "MeanRate", "_percent", tags=(0,)),
    ]


def export(broker):
    """Add the exporter to a broker of Apache Kafka that has not started yet. Returns the port of `/metrics`."""
    (port,) = free_ports(1)
    broker.directory.mkdir(parents=True, exist_ok=True)
    config = broker.directory / "exporter.yml"
    config.write_text(json.dumps({"lowercaseOutputName": True, "rules": [r | {"cache": True} for r in rules()]}))
    broker.environment["JAVA_TOOL_OPTIONS"] = f"-javaagent:{agent()}=127.0.0.1:{port}:{config}"
    return port
