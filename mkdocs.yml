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
# The page index, one folder for each section. `make generate` copies it to docs/README.md.
nav:
  - Home: README.md
  - Getting started:
      - Installation: start/install.md
      - Python: start/python.md
      - Command line: start/command-line.md
      - pytest: start/pytest.md
      - Testing with asyncio: start/asyncio.md
      - Switching a test suite: start/switching.md
      - Finding bugs with chaos: start/chaos.md
      - Testing error handling: start/faults.md
      - Schemas: start/schemas.md
      - A work queue: start/work-queue.md
      - Docker Compose: start/compose.md
      - Spark: start/spark.md
  - Command line:
      - Producing and consuming: command-line/produce-and-consume.md
      - CSV and Parquet files: command-line/files.md
      - Copying and replaying: command-line/copy.md
      - Schema registries: command-line/schemas.md
      - Coming from kcat and rpk: command-line/kcat-and-rpk.md
      - Kafka's tools in the image: command-line/kafka-tools.md
  - Data frames:
      - Overview: frames/README.md
      - Reading a topic: frames/reading.md
      - Writing a frame: frames/writing.md
  - Schema registry:
      - Overview: registry/README.md
      - Managing schemas: registry/command-line.md
      - Compatibility rules: registry/compatibility.md
      - Operating the registry: registry/operations.md
      - Securing the registry: registry/security.md
  - Concepts:
      - Overview: concepts/README.md
      - Request handling: concepts/requests.md
      - The log: concepts/log.md
      - Tiered storage: concepts/tiered-storage.md
      - Replication: concepts/replication.md
      - The controller: concepts/controller.md
      - Safeguards: concepts/safeguards.md
      - Consumer groups: concepts/groups.md
      - Share groups: concepts/share-groups.md
      - Transactions: concepts/transactions.md
      - Durability and delivery: concepts/reliability.md
      - Glossary: concepts/glossary.md
  - Operations:
      - Production checklist: operations/production.md
      - Installing a cluster: operations/installation.md
      - Cluster files: operations/cluster-file.md
      - Troubleshooting: operations/troubleshooting.md
      - Kubernetes: operations/kubernetes.md
      - Container image: operations/image.md
      - Compose cluster: operations/compose.md
      - Embedded ZooKeeper: operations/zookeeper.md
      - Tiered storage: operations/tiered-storage.md
      - Using every core: operations/processes.md
      - Runbooks:
          - Overview: operations/README.md
          - Rolling restart: operations/rolling-restart.md
          - Upgrading: operations/upgrading.md
          - A machine fails: operations/failed-machine.md
          - Replacing a broker or its data: operations/replacing-a-broker.md
          - Storage and recovery: operations/storage-recovery.md
          - A disk is full: operations/full-disk.md
          - Adding and removing brokers: operations/growing-and-shrinking.md
          - Reassigning partitions: operations/moving-partitions.md
          - ZooKeeper outage or data loss: operations/lost-zookeeper.md
          - Backup and restore: operations/backup-and-restore.md
          - Undoing bad records: operations/bad-records.md
          - A stuck consumer: operations/stuck-consumer.md
          - Keeping a standby: operations/standby.md
          - A site is lost: operations/lost-site.md
  - Monitoring:
      - Health checks: monitoring/health.md
      - Web console: monitoring/console.md
      - Metrics and dashboards: monitoring/metrics.md
      - Standbys and backups: monitoring/standby-and-backups.md
      - Client metrics: monitoring/client-telemetry.md
      - Who is writing and reading: monitoring/clients.md
      - Logging: monitoring/logging.md
      - The audit log: monitoring/audit.md
  - Security:
      - Overview: security/README.md
      - TLS: security/tls.md
      - SASL: security/sasl.md
      - Kerberos: security/kerberos.md
      - OAuth: security/oauth.md
      - ZooKeeper: security/zookeeper.md
      - Securing a running cluster: security/running-cluster.md
      - Configuration files and secrets: security/configuration-files.md
      - ACLs: security/acls.md
      - Quotas: security/quotas.md
  - Kafka:
      - Kafka 4 features: kafka/kafka-4.md
      - Limitations: kafka/limitations.md
      - Migration: kafka/migration.md
      - Differences: kafka/differences.md
      - Client compatibility: kafka/compatibility.md
  - Spark:
      - Overview: spark/README.md
      - Reading: spark/reading.md
      - Reading tiered topics: spark/tiered-storage.md
      - Writing: spark/writing.md
      - Reading typed records: spark/schemas.md
      - Writing typed records: spark/typed-writes.md
      - Joins and declarative pipelines: spark/expressions.md
      - Network trouble: spark/network.md
      - Coming from the Kafka connector: spark/connector.md
      - Built-in jobs: spark/jobs.md
      - Delta and Iceberg tables: spark/tables.md
      - Keys and change data: spark/change-data.md
      - Archives: spark/archive.md
      - Mirroring: spark/mirror.md
      - Deployment: spark/cluster.md
      - Performance: spark/performance.md
  - Reference:
      - Configuration: reference/configuration.md
      - Commands: reference/commands.md
      - Error messages: reference/errors.md
      - Fixed limits: reference/limits.md
      - Metrics: reference/metrics.md
      - Spark options: reference/spark-options.md
      - Container variables: reference/container-variables.md
      - Schema registry API: reference/registry.md
      - Kafka APIs: reference/apis.md
      - Python API: reference/python.md
      - pytest plugin: reference/pytest.md
      - Faults and events: reference/faults.md
      - Differences from testcontainers: reference/testcontainers.md
      - Changelog: reference/changelog.md
  - Performance:
      - Results: performance/README.md
      - Tuning: performance/tuning.md
  - Development:
      - Architecture: development/architecture.md
      - Code tour: development/tour.md
      - Protocols and formats: development/internals.md
      - The start of a log: development/log-start.md
      - Contributing: development/contributing.md
      - Recipes: development/recipes.md
      - Running the tests: development/testing.md
      - Simulation: development/simulation.md
      - Fault campaign: development/campaign.md
      - Fuzzing: development/fuzzing.md
      - Benchmarks: development/microbenchmarks.md
      - Reporting a vulnerability: development/reporting.md
