"""The README's figures are those of the performance page."""

import re

from tests.site.headline import PAGE, README, current_readme, headline

PUBLISHED = PAGE.read_text(encoding="utf-8")


def test_the_table_is_current():
    assert README.read_text(encoding="utf-8") == current_readme(), "run `make generate`"


def test_the_rate_is_a_rounded_range_over_all_machines():
    rates = (
        "# What a cluster can carry\n| Machine | Kafka 3.9.1 | Odradek |\n|---|\n"
        "| a | 149 | 47,100 |\n| b | | 1,234 |\n| c | 760 | 9,000 |\n"
    )
    assert "| 1,000 to 50,000, by machine | 1,234 (slower cores) | Kafka 3.9.1: 100 to 800;" in headline(
        rates + PUBLISHED
    )


def test_the_latency_names_each_brokers_slowest_client():
    latency = (
        "# Latency\n| Client | 1,000 a second |\n|---|\n| a | 9.0 / > 3,000 |\n| b | 40 / 20 |\n| c | 30 / 50 |\n"
        "| a, with TLS | 99 / 9 |\n"
    )
    expected = "| 9.0 to 40 ms | 40 ms (b) | Kafka 3.9.1: from 20 ms (b) to > 3,000 ms (a) |"
    assert expected in headline(latency + PUBLISHED)


def test_the_order_of_rows_and_columns_changes_no_figure():
    def reverse(match):
        head, rule, *rows = (line.split("|")[1:-1] for line in match[0].splitlines())
        return "".join(f"|{'|'.join([name, *cells[::-1]])}|\n" for name, *cells in (head, rule, *rows[::-1]))

    reversed_page = re.sub(r"(?:^\|.*\n)+", reverse, PUBLISHED, flags=re.MULTILINE)
    assert reversed_page != PUBLISHED
    assert headline(reversed_page) == headline(PUBLISHED)
