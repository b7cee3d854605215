import json
from datetime import timedelta

from orders import revenue
from orders.model import Order
from orders.producer import START


def test_revenue_is_summed_by_minute(kafka, topics, tmp_path):
    for seconds, cents in [(0, 100), (60, 7), (59, 20), (3600, 1)]:  # The last order closes the others' windows.
        kafka.produce(topics.accepted, Order(str(seconds), START + timedelta(seconds=seconds), "CZ", cents).to_json())

    with revenue.session() as spark:
        for query in revenue.start(spark, topics, tmp_path):
            revenue.wait_for_windows(query, START + timedelta(minutes=2))
            query.stop()
        table = spark.read.parquet(str(tmp_path / "revenue")).orderBy("minute").collect()

    expected = [
        {"minute": "2026-01-01 12:00", "country": "CZ", "cents": 120},
        {"minute": "2026-01-01 12:01", "country": "CZ", "cents": 7},
    ]
    assert [row.asDict() for row in table] == expected
    records = [json.loads(record.value) for record in kafka.consume(topics.revenue, 2)]
    assert sorted(records, key=lambda record: record["minute"]) == expected
