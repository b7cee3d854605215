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


def test_a_transaction_stands_beside_the_faster_kafka():
    transactions = (
        "# Transactions\n| Client | Odradek | Kafka 3.9.1 | Kafka 4.4.0 |\n|---|\n"
        "| librdkafka: 1 worker | 9.0 / 99 | 105 / 1 | 104 / 1 |\n| Java: 1 worker | 12 / 20 | 234 / 1 | 30 / 99 |\n"
        "| librdkafka: 8 workers | 70 / 1 | 60 / 1 | 110 / 1 |\n| Java: 8 workers | 50 / 1 | 200 / 1 | 80 / 1 |\n"
    )
    found = headline(transactions + PUBLISHED)
    assert "1 worker | 9.0 ms (librdkafka) | 12 ms (Java) | 30 ms (Java, 4.4.0) |" in found
    assert "8 workers | 50 ms (Java) | 70 ms (librdkafka) | 60 ms (librdkafka, 3.9.1) |" in found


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
