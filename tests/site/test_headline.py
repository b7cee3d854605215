"""The README's figures are those of the performance page."""

import pytest

from tests.site.headline import PAGE, README, current_readme, headline

PUBLISHED = PAGE.read_text(encoding="utf-8")


def test_the_table_is_current():
    assert README.read_text(encoding="utf-8") == current_readme(), "run `make generate`"


def test_a_wait_counts_every_client_and_cluster():
    waits = (
        "# What applications wait for\n| Case |\n|---|\n"
        "| A call, ms | Java | | 9.0 | | 2.0 |\n| | aiokafka | | 3.0 | | 0.5 |\n| Errors | Java | 0 | | 0 | |\n"
    )
    assert "| 2.5 times as fast | 0.5 times (a call, aiokafka) |" in headline(waits + PUBLISHED)


def test_the_latency_names_each_brokers_slowest_client():
    latency = (
        "# Latency\n| Client |\n|---|\n| a | | | 9.0 / > 3,000 |\n| b | | | 40 / 20 |\n| c | | | 30 / 50 |\n"
        "| a, with TLS | | | 99 / 99 |\n"
    )
    assert "| 30 ms | 40 ms (b) | Kafka 3.9.1: 50 ms, at worst > 3,000 ms (a) |" in headline(latency + PUBLISHED)


def test_figures_from_two_machines_are_refused():
    with pytest.raises(AssertionError, match="one machine"):
        headline(f"# Results\n64 cores of another, Python 3.14\n{PUBLISHED}")
