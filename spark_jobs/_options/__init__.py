"""The options of the ``odradek`` format and of Spark's Kafka connector, as one table."""

from odradek.spark_jobs._options.remote import REMOTE
from odradek.spark_jobs._options.security import SECURITY
from odradek.spark_jobs._options.sink import SINK
from odradek.spark_jobs._options.source import SOURCE
from odradek.spark_jobs._options.unsupported import IGNORED, REFUSED

TABLE = (*SOURCE, *REMOTE, *SECURITY, *SINK, *IGNORED, *REFUSED)
