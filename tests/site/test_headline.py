"""The README's figures are those of the performance page."""

import re

from tests.site.headline import PAGE, README, current_readme, headline

PUBLISHED = PAGE.read_text(encoding="utf-8")


def test_the_table_is_current():
    assert README.read_text(encoding="utf-8") == current_readme(), "run `make generate`"


def test_the_latency_is_javas_beside_our_slowest_client():
    latency = (
        "# Latency\n| Client | Odradek | Kafka |\n|---|\n| a | 9.0 | > 3,000 |\n| b | 40 | 20 |\n| Java | 30 | 50 |\n"
    )
    assert "| 30 ms (Java) | 40 ms (b) | 50 ms (Java) |" in headline(latency + PUBLISHED)


def test_default_producers_come_first_and_each_rate_stands_beside_its_worst_case():
    rates = (
        "# Results: matrix\n| | Odradek | Kafka |\n|---|\n| Rate, median of 9 | 0.7 | |\n"
        "| Rate, worst workload | 0.3 (commits) | |\n| Memory under load | 1 MB | 2 MB |\n"
        "# Synced writes on one broker\n| | Ratio |\n|---|\n| Median of 5 | 1.2 |\n| Best | 4 |\n| Worst: a | 0.4 |\n"
        "# Synced writes on three brokers\n| | Ratio |\n|---|\n| Median of 5 | 2.2 |\n| Worst: a | 0.9 |\n"
    )
    producers = (
        "# Default producers\n| | Java, syncing | Java, defaults | librdkafka, syncing | librdkafka, defaults |\n"
        "|---|\n| Median | 8 | 6 | 4 | 2 |\n| Worst | 7 | 5 | 3 | 0.1 |\n"
    )
    square, others = headline(producers + rates + PUBLISHED).split("\n\n")
    assert re.search(r"flush.messages=1` \| .* defaults, which do not sync \|$", square.splitlines()[0])
    assert square.splitlines()[2:] == [
        "| Java producer | 8 (worst 7) | 6 (worst 5) |",
        "| librdkafka producer | 4 (worst 3) | 2 (worst 0.1) |",
    ]
    three, one, unsynced = others.splitlines()[2:5]
    assert three.endswith("| 2.2 | 0.9 | 1 |")
    assert one.endswith("| 1.2 | 0.4 | 1 |")
    assert unsynced.endswith("| 0.7 | 0.3 | 1 |")


def test_memory_is_that_of_the_whole_matrix_beside_the_smallest_kafka():
    memory = (
        "# Results: matrix\n| | Odradek | Kafka |\n|---|\n| Median | 1 | |\n| Worst | 1 | |\n"
        "| Memory under load | 80 MB | 1,050 MB |\n"
        "# Kafka with a smaller heap\n| Broker | Memory under load |\n|---|\n"
        "| Kafka, large | 1,016 MB |\n| Kafka, small | 200 MB |\n| Odradek | 70 MB |\n"
    )
    assert "| 80 MB |  | 1,050 MB (200 MB with a small heap, in five of them) |" in headline(memory + PUBLISHED)


def test_the_order_of_rows_and_columns_changes_no_figure():
    def reverse(match):
        head, rule, *rows = (line.split("|")[1:-1] for line in match[0].splitlines())
        return "".join(f"|{'|'.join([name, *cells[::-1]])}|\n" for name, *cells in (head, rule, *rows[::-1]))

    reversed_page = re.sub(r"(?:^\|.*\n)+", reverse, PUBLISHED, flags=re.MULTILINE)
    assert reversed_page != PUBLISHED
    assert headline(reversed_page) == headline(PUBLISHED)
