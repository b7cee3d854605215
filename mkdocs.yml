# The documentation as a site: make docs. The pages are plain Markdown and read well without it.
site_name: Odradek
site_description: A Kafka-compatible message broker in Python
docs_dir: docs
site_dir: build/site
use_directory_urls: false
strict: true
theme:
  name: material
  font: false # no address outside
  icon:
    logo: material/file-tree
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: brown
      accent: deep orange
      toggle: { icon: material/weather-night, name: dark }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: brown
      accent: deep orange
      toggle: { icon: material/weather-sunny, name: light }
  features:
    - navigation.tabs
    - navigation.indexes
    - navigation.top
    - content.code.copy
    - search.highlight
plugins:
  - search
hooks:
  - docs/hooks.py
markdown_extensions:
  - admonition
  - attr_list
  - tables
  - toc: { permalink: true }
  - pymdownx.highlight: { anchor_linenums: false }
  - pymdownx.superfences
exclude_docs: |
  hooks.py
validation:
  links:
    anchors: warn
    unrecognized_links: warn
    absolute_links: warn
  nav:
    omitted_files: warn
nav:
  - Home: README.md
  - Getting started:
      - Installation: start/install.md
      - Python: start/python.md
      - Command line: start/command-line.md
      - pytest: start/pytest.md
      - A work queue: start/work-queue.md
      - Docker Compose: start/compose.md
      - Spark: start/spark.md
  - Command line:
      - Producing and consuming: produce-and-consume.md
      - Schema registries: schemas.md
      - Coming from kcat and rpk: kcat-and-rpk.md
  - Concepts:
      - concepts/README.md
      - Request handling: concepts/requests.md
      - The log: concepts/log.md
      - Timers and purgatories: concepts/timers.md
      - Replication: concepts/replication.md
      - The controller: concepts/controller.md
      - Consumer groups: concepts/groups.md
      - Share groups: concepts/share-groups.md
      - Transactions: concepts/transactions.md
      - Durability and delivery: reliability.md
      - Code tour: tour.md
      - Architecture: architecture.md
  - Operations:
      - operations/README.md
      - Production checklist: production.md
      - Troubleshooting: troubleshooting.md
      - Container image: image.md
      - Upgrading: operations/upgrading.md
      - Rolling restart and upgrade: operations/rolling-restart.md
      - Replacing a broker or its data: operations/replacing-a-broker.md
      - Replacing a disk: operations/replacing-a-disk.md
      - Adding and removing brokers: operations/growing-and-shrinking.md
      - Reassigning partitions: operations/moving-partitions.md
      - Recovering from an unclean shutdown: operations/unclean-shutdown.md
      - ZooKeeper outage or data loss: operations/lost-zookeeper.md
      - Backup and restore: operations/backup-and-restore.md
      - Storage recovery: storage-recovery.md
      - Health checks: health.md
      - Web console: console.md
      - Logging: logging.md
      - Metrics: metrics.md
      - Dashboards: dashboards.md
      - Client metrics: client-telemetry.md
      - Error messages: errors.md
      - Embedded ZooKeeper: zookeeper.md
  - Security:
      - Overview: security.md
      - TLS: security/tls.md
      - SASL: security/sasl.md
      - Kerberos: security/kerberos.md
      - OAuth: security/oauth.md
      - ZooKeeper: security/zookeeper.md
      - Enabling security on a running cluster: security/running-cluster.md
      - Configuration files and secrets: security/configuration-files.md
      - ACLs: security/acls.md
      - Quotas: security/quotas.md
  - Kafka compatibility:
      - Kafka 4 features: kafka-4.md
      - Limitations: limitations.md
      - Migration: migration.md
      - Differences: differences.md
      - Client compatibility: compatibility.md
  - Spark:
      - spark.md
      - spark-reading.md
      - spark-writing.md
      - spark-connector.md
      - spark-schemas.md
      - spark-jobs.md
      - spark-tables.md
      - spark-archive.md
      - spark-mirror.md
      - spark-cluster.md
      - spark-performance.md
      - Options: spark-options.md
  - Reference:
      - Configuration: configuration.md
      - Commands: commands.md
      - Kafka APIs: apis.md
      - Python API: python.md
      - Moving from testcontainers: testcontainers.md
  - Performance:
      - Results: performance.md
      - Tuning: tuning.md
  - Development:
      - Contributing: contributing.md
      - Running the tests: testing.md
      - Simulation: simulation.md
      - Fault campaign: campaign.md
      - Fuzzing: fuzzing.md
      - Microbenchmarks: microbenchmarks.md
      - Soak and connection tests: soak.md
      - Changelog: changelog.md
      - Reporting a vulnerability: reporting.md
