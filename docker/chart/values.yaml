# docs/operations/kubernetes.md explains these values.

image:
  repository: odradek
  # Default: the chart's appVersion, which is `latest` in a clone. Quote a tag that looks like a number.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 1 for development, or at least 3 for a durable cluster.
replicas: 1

# The volume of each broker.
storage:
  size: 10Gi
  className: ""

# For each broker. The page cache counts towards the limit.
resources:
  requests: {cpu: 250m, memory: 256Mi}
  limits: {memory: 1Gi}

pods:
  # Whether several brokers may run on one node, and so fail together.
  shareNodes: false
  nodeSelector: {}
  tolerations: []
  annotations: {}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}

# Your ensemble, as in zookeeper.connect. Without one, the chart runs the embedded ZooKeeper, which is a single node.
zookeeper: ""

# Access from outside Kubernetes.
external:
  # NodePort or LoadBalancer.
  type: ""
  # The address that each broker advertises, in the order of the ids. Node ports default to the address of the node.
  hosts: []
  # The node port of broker 0. The others follow.
  firstNodePort: 30090
  # For each Service. {host} stands for the broker's entry in `hosts`.
  annotations: {}

# An existing Secret with tls.crt, tls.key and ca.crt.
tlsSecret: ""
# An existing Secret with the password of the super user under the key `admin`. It turns SCRAM and ACLs on.
loginSecret: ""

# Broker settings, such as `log.retention.hours: 24`.
settings: {}
# Variables for the brokers and the cluster file, in Kubernetes' form.
env: []
# Existing Secrets for the brokers and the cluster file. Each is mounted at /etc/odradek/secrets/NAME.
secrets: []

registry: false
console: false
metrics: false

# It is applied after each installation and upgrade.
clusterFile:
  # --set-file clusterFile.text=cluster.yaml
  text: ""
  # The text of the files that it names, by file name.
  schemas: {}
  # The code that a refusal has printed. It allows only the risky changes that the refusal has listed, for a day.
  allowRisky: ""
