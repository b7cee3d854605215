"""The README's figures are those of the performance page."""

import re

from tests.site.headline import PAGE, README, current_readme, headline

PUBLISHED = PAGE.read_text(encoding="utf-8")


def test_the_table_is_current():
    assert README.read_text(encoding="utf-8") == current_readme(), "run `make generate`"


def test_the_latency_is_javas_beside_our_slowest_client():
    latency = (
        "# Latency\n| Client | 1,000 a second |\n|---|\n| a | 9.0 / > 3,000 |\n| b | 40 / 20 |\n| Java | 30 / 50 |\n"
        "| a, with TLS | 99 / 9 |\n"
    )
    assert "| 30 ms (Java) | 40 ms (b) | 50 ms (Java) |" in headline(latency + PUBLISHED)


def test_each_throughput_stands_beside_its_worst_case():
    rates = (
        "# Results: matrix\n| | Odradek | Odradek without C |\n|---|\n| Rate, median of 9 | 0.7 | 0.6 |\n"
        "| Rate, worst workload | 0.3 (commits) | 0.2 |\n"
        "# Synced writes on one machine\n| | Ratio |\n|---|\n| Median of 5 | 1.2 |\n| Best | 4 |\n| Worst: a | 0.4 |\n"
    )
    durable, throughput = headline(rates + PUBLISHED).splitlines()[2:4]
    assert throughput.endswith("| 0.7 | 0.3 | 1 |")
    assert durable.endswith("| 1.2 | 0.4 | 1 |")


def test_memory_stands_beside_the_smallest_kafka_that_is_as_fast():
    heaps = (
        "# Kafka with a smaller heap\n| Broker | Median rate | Memory under load |\n|---|\n"
        "| Kafka, large | 1.00 | 1,016 MB |\n| Kafka, medium | 0.80 | 400 MB |\n| Kafka, small | 0.79 | 200 MB |\n"
        "| Odradek | 0.80 | 70 MB |\n"
    )
    assert "| 70 MB |  | 400 MB |" in headline(heaps + PUBLISHED)


def test_a_failed_machine_costs_the_wait_of_the_slowest_default_client():
    waits = (
        "# A failed machine\n| Wait | Cut off | Lost | Kafka 3.9.1, cut off |\n|---|\n| Java | 5.5 | 30.2 | > 75 |\n"
        "| librdkafka | 10.1 | 61.8 | 9.0 |\n| kafka-python | 5.3 | 9.2 | 30.1 |\n| aiokafka | 5.0 | 8.0 | 7.0 |\n"
        "| Java, with settings | | 99 | |\n"
    )
    assert "| 10.1 s (cut off) | 61.8 s (lost) | > 75 s (cut off) |" in headline(waits + PUBLISHED)


def test_the_order_of_rows_and_columns_changes_no_figure():
    def reverse(match):
        head, rule, *rows = (line.split("|")[1:-1] for line in match[0].splitlines())
        return "".join(f"|{'|'.join([name, *cells[::-1]])}|\n" for name, *cells in (head, rule, *rows[::-1]))

    reversed_page = re.sub(r"(?:^\|.*\n)+", reverse, PUBLISHED, flags=re.MULTILINE)
    assert reversed_page != PUBLISHED
    assert headline(reversed_page) == headline(PUBLISHED)
