"""One JVM for many histories."""

import contextlib

from tests.spark.table_driver import SMALL, driver, jar_environment
from tests.spark.tables import RELEASES

# Planning takes nearly all the time. Without the optimizing compiler, the default code cache is too small for Spark.
SETTINGS = {
    **SMALL,
    "spark.driver.extraJavaOptions": f"{SMALL['spark.driver.extraJavaOptions']} -XX:ReservedCodeCacheSize=256m -Xms1g",
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.constraintPropagation.enabled": "false",
    "spark.sql.maxPlanStringLength": "100",
    "spark.sql.ui.explainMode": "simple",
}
ARGUMENTS = ["--master", "local[1]", *(f"--conf={key}={value}" for key, value in SETTINGS.items())]


class Jobs(contextlib.ExitStack):
    """Calling it returns the driver for a table format, which is replaced after a kill."""

    def __init__(self, kind, directory):
        super().__init__()
        self._kind, self._directory, self._driver = kind, directory, None

    def __call__(self):
        if self._driver is None or not self._driver.is_alive():
            self.close()
            environment = jar_environment(RELEASES[self._kind])
            self._driver = self.enter_context(driver(self._directory, environment, ARGUMENTS))
        return self._driver
