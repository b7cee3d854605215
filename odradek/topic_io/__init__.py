"""The functions that read a topic as a data frame and write one to a topic, on any Kafka cluster.

They join the commands' way of finding a cluster (`odradek.cli`) to the conversion of records (`odradek.frames`).
"""

from importlib.util import find_spec

from odradek.platform import needs_extra

if not (find_spec("pyarrow") and find_spec("numpy")):
    raise ImportError(needs_extra("Reading or writing a topic as a data frame", "frames"))
