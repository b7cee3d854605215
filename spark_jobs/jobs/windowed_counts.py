"""Records counted by event-time window and key, written to an output topic as they come.

With ``append`` a window is written once, when the watermark has passed it; with ``update`` whenever its count changes.
Key of an output record is the counted key, its value JSON: window_start, window_end (ISO 8601, UTC), key, count.
"""

from __future__ import annotations

from typing import Any

import click

from odradek.network.inputs.directories import checked_option
from odradek.network.inputs.repeated_options import CheckedCommand
from odradek.spark_jobs.driver.batches import await_open_transactions, waking
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.intervals import calendar_interval, duration_option
from odradek.spark_jobs.driver.session import Files, Launch, kafka_options, say, spark_options
from odradek.spark_jobs.jobs.sizing import open_for_topics
from odradek.spark_jobs.options.connection import connection_options
from odradek.spark_jobs.options.read import ReadOptions, columns_of

_CLOCK_SKEW = "INTERVAL 1 MINUTE"
"""A timestamp that is at most this far ahead counts as the present. Otherwise a fast clock would close no window."""


def counts(
    spark: Any, source_options: dict[str, str], *, window: str, slide: str | None, watermark: str, by: str
) -> Any:
    """The streaming frame of counts, ready for the sink. ``by`` is an SQL expression over the source's columns."""
    from pyspark.sql import functions as f

    used = (name for name in columns_of(source_options) if name.lower() in f"timestamp {by.lower()}" or "*" in by)
    stream = spark.readStream.format("odradek").options(**source_options).option("columns", ",".join(used)).load()
    records = _with_watermark(stream.selectExpr("timestamp", f"cast({by} as string) as counted"), watermark)
    grouped = records.groupBy(f.window("timestamp", window, slide), "counted").count()
    iso = "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'"
    value = f.to_json(
        f.struct(
            f.date_format("window.start", iso).alias("window_start"),
            f.date_format("window.end", iso).alias("window_end"),
            f.col("counted").alias("key"),
            f.col("count"),
        ),
        {"ignoreNullFields": "false"},
    )
    return grouped.select(f.col("counted").alias("key"), value.alias("value"))


def _with_watermark(records: Any, delay: str) -> Any:
    """A record from the future keeps its window, but does not move the watermark, which would make all others late.

    The watermark follows a column of its own. Its metadata then makes Spark apply it to the records' timestamps.
    """
    is_past = f"timestamp <= current_timestamp() + {_CLOCK_SKEW}"
    past = f"if({is_past}, least(timestamp, current_timestamp()), timestamp_seconds(0)) AS past"
    marked = records.selectExpr("*", past).withWatermark("past", delay)
    return marked.withMetadata("timestamp", marked.schema["past"].metadata).drop("past")


def start(frame: Any, sink_options: dict[str, str], *, mode: str, checkpoint: str, once: bool) -> Any:
    """The running query; with ``once`` it ends when all that is there has been counted."""

    def write(batch: Any, _: int) -> None:
        batch.write.format("odradek").mode("append").options(**sink_options).save()

    # Spark lets no Python sink take part in update mode, so each batch is written by itself, at least once as well.
    writer = frame.writeStream.foreachBatch(write).outputMode(mode).option("checkpointLocation", checkpoint)
    return (writer.trigger(availableNow=True) if once else writer).start()


@click.command("windowed-counts", cls=CheckedCommand)
@click.argument("topic")
@click.argument("output")
@click.option(
    "--checkpoint",
    required=True,
    callback=checked_option,
    help="Checkpoint directory for the query's offsets and state.",
)
@duration_option("--window", default="1 minute", help="Window duration.")
@duration_option("--slide", help="Interval between the starts of sliding windows. Default: tumbling windows.")
@duration_option("--watermark", type=calendar_interval, default="5 minutes", help="Maximum lateness, in event time.")
@click.option("--by", default="key", show_default=True, help="SQL expression to group the records by.")
@click.option("--mode", type=click.Choice(["update", "append"]), default="update", show_default=True)
@duration_option("--every", default="10 seconds", help="Catch up at this interval.")
@click.option("--once", is_flag=True, help="Count the available records and exit.")
@kafka_options
@spark_options
def main(
    topic: str,
    output: str,
    checkpoint: str,
    window: str,
    slide: str | None,
    watermark: str,
    by: str,
    mode: str,
    every: str,
    once: bool,
    kafka: dict[str, str],
    launch: Launch,
) -> None:
    """Count the records of TOPIC by window and key into OUTPUT.

    Aborted transactions are not counted, unless --option kafka.isolation.level=read_uncommitted is given.
    """
    source = {"startingOffsets": "earliest", "subscribe": topic, **kafka}
    spark = open_for_topics(launch, "windowed-counts", source, endless=not once)
    position = Checkpoint(Files(spark, checkpoint), ".").offsets()
    await_open_transactions(ReadOptions.parse(source, streaming=True), position)
    source = waking(source, None if once else every)
    frame = counts(spark, source, window=window, slide=slide, watermark=watermark, by=by)
    target = {**connection_options(kafka), "topic": output}
    query = start(frame, target, mode=mode, checkpoint=checkpoint, once=once)
    say(f"counting {topic} into {output}; the checkpoint is in {checkpoint}")
    query.awaitTermination()
    launch.show({"rows_read": sum(progress.numInputRows for progress in query.recentProgress)})


if __name__ == "__main__":
    main()
