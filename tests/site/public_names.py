"""The Python names that users can rely on. `reference/python.md` shows them, and `public_interface.txt` pins them."""

IMPORTS = {
    "odradek": (
        "Cluster ClusterError consume_topic read_topic scan_topic write_topic",
        "[A cluster in a program](../start/python.md), and [topics as data frames](../frames/reading.md)",
    ),
    "odradek.cluster": ("Fault Record SchemaRegistry", "What its methods return"),
    "odradek.errors": (
        "ClusterConfigWarning ClusterTimeoutError FaultNotFiredError InvalidFaultError RecordValueError RowValueError "
        "TopicWarning",
        "What its methods raise, or warn with",
    ),
    "odradek.pytest_plugin": (
        "inject kafka kafka_cluster kafka_topic schema_registry",
        "[The pytest plugin](pytest.md)",
    ),
    "odradek.testing": (
        "KafkaContainer RedpandaContainer kafka_config",
        "[Suites for testcontainers](testcontainers.md)",
    ),
    "odradek.spark_jobs.source": ("register", "[Spark's formats](../spark/README.md)"),
    "odradek.spark_jobs.schemas": (
        "decode_column encode_column from_schema_registry to_schema_registry",
        "[Typed columns](../spark/schemas.md)",
    ),
    "odradek.spark_jobs.history": ("read_history", "[Tables](../spark/tables.md)"),
    "odradek.spark_jobs.lag": ("LagListener described", "[The lag of a query](../spark/reading.md)"),
    "odradek.spark_jobs.lag_metrics": ("prometheus_text", "That lag for Prometheus"),
    "pyspark_odradek": ("DefaultSource", "The format `odradek` without `register`"),
    "pyspark_odradek_segments": ("DefaultSource", "The same for segment files"),
    "odradek.broker.security.authorization": ("Operation ResourceType", "[Plug-ins](#plug-ins): authorizers"),
    "odradek.network.oauth.access_token": ("AccessToken", "Plug-ins that obtain tokens"),
    "odradek.network.sasl.oauthbearer": ("InvalidTokenError OAuthToken", "Plug-ins that verify tokens"),
    "odradek.network.sasl.scram_credential": ("ScramCredential", "Plug-ins that store SCRAM users"),
}
"""By module: its public names, and what they are for."""

WITH_MEMBERS = (
    "odradek:Cluster",
    "odradek.cluster:Fault",
    "odradek.cluster:Record",
    "odradek.cluster:SchemaRegistry",
    "odradek.testing:KafkaContainer",
    "odradek.testing:RedpandaContainer",
    "odradek.broker.security.authorization:Operation",
    "odradek.broker.security.authorization:ResourceType",
)
"""Classes of which each member without an underscore is public."""

JOBS = (
    "archive",
    "mirror",
    "reassignment_plan",
    "restore",
    "segment_audit",
    "table",
    "topic_report",
    "windowed_counts",
)

PROGRAMS = {
    "odradek": "The `odradek` command",
    "odradek.spark_jobs.jobs": "Any Spark job, as the script of `odradek spark launcher` runs it",
    **{f"odradek.spark_jobs.jobs.{job}": "" for job in JOBS},
    "odradek.spark_jobs.daemon": "A value of `spark.python.daemon.module`",
    "odradek.dev.compose": "The setup of the secure Compose cluster",
}
"""Modules that users' files run by name. The page lists the jobs in a sentence."""


def imports() -> set[str]:
    """`module:name` of each."""
    return {f"{module}:{name}" for module, (names, _) in IMPORTS.items() for name in names.split()}
