apiVersion: v2
name: odradek
description: A Kafka-compatible message broker in Python
# .ci/release replaces both versions in the package.
version: 0.0.0
appVersion: latest
kubeVersion: ">=1.29.0-0"
