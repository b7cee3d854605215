"""The options of the ``odradek`` format and of Spark's Kafka connector, as one table."""

from odradek.spark_jobs.options.table.remote import REMOTE
from odradek.spark_jobs.options.table.security import SECURITY
from odradek.spark_jobs.options.table.sink import SINK
from odradek.spark_jobs.options.table.source import SOURCE
from odradek.spark_jobs.options.table.unsupported import IGNORED, REFUSED

TABLE = (*SOURCE, *REMOTE, *SECURITY, *SINK, *IGNORED, *REFUSED)
