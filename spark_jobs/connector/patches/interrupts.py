"""Lets Python code in ``foreachBatch`` notice ``query.stop()``.

Spark stops a query by interrupting its thread in the JVM. That thread also serves the function's calls to the JVM.
"""

import sys


def raise_if_stopped() -> None:
    """Raise Java's InterruptedException, which Spark takes for a clean stop. Does nothing without a JVM."""
    context = getattr(sys.modules.get("pyspark"), "SparkContext", None)
    if context is None or context._jvm is None:
        return
    from py4j.protocol import Py4JJavaError

    try:
        getattr(context._jvm, "java.lang.Thread").sleep(0)
    except Py4JJavaError as error:
        # Spark recognizes the error with a regular expression that overflows the stack on a long trace.
        error.java_exception.setStackTrace(error.java_exception.getStackTrace()[:1])
        raise
