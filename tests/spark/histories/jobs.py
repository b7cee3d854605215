"""One JVM for many histories."""

import contextlib

from tests.spark.table_driver import SMALL, driver, jar_environment
from tests.spark.tables import RELEASES

# Planning takes nearly all the time, and Spark takes a stack trace for each step of it.
JVM = "-XX:+UseSerialGC -XX:ReservedCodeCacheSize=400m -Xms2g -Xmn1g -XX:MaxJavaStackTraceDepth=40"
OPTIMIZE_FROM = 10
"""The number of histories for which the optimizing compiler saves more than it takes."""
SETTINGS = {
    **SMALL,
    "spark.driver.memory": "2g",
    "spark.broadcast.compress": "false",
    # With a class loader for each run's session, no generated class would be used again.
    "spark.sql.artifact.isolation.enabled": "false",
    "spark.sql.codegen.cache.maxEntries": "2000",
    "spark.sql.lightweightPlanChangeValidation": "false",
    "spark.sql.ui.retainedExecutions": "10",
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.constraintPropagation.enabled": "false",
    "spark.sql.maxPlanStringLength": "100",
    "spark.sql.ui.explainMode": "simple",
}


class Jobs(contextlib.ExitStack):
    """Calling it returns the driver for a table format, which is replaced after a kill."""

    def __init__(self, kind, directory, histories=1):
        super().__init__()
        self._kind, self._directory, self._driver = kind, directory, None
        jvm = JVM if histories >= OPTIMIZE_FROM else f"{JVM} -XX:TieredStopAtLevel=1"
        settings = {**SETTINGS, "spark.driver.extraJavaOptions": jvm}
        self._arguments = ["--master", "local[1]", *(f"--conf={key}={value}" for key, value in settings.items())]

    def __call__(self):
        if self._driver is None or not self._driver.is_alive():
            self.close()
            environment = jar_environment(RELEASES[self._kind])
            self._driver = self.enter_context(driver(self._directory, environment, self._arguments))
        return self._driver
