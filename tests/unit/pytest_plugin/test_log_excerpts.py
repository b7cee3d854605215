"""What a failed test's report keeps of a log."""

import logging
import sys

import pytest

from odradek.broker.monitoring.logging.formats import JSON, TEXT, formatter
from odradek.pytest_plugin.log_excerpts import excerpt


def lines(*entries, shape=TEXT):
    """Each entry is a level, a message and perhaps the information of an exception."""
    records = [
        logging.LogRecord("broker", level, "", 0, text, (), next(iter(more), None)) for level, text, *more in entries
    ]
    return "\n".join(map(formatter(shape).format, records)).splitlines(keepends=True)


@pytest.mark.parametrize("shape", [TEXT, JSON])
def test_problems_stay_among_any_number_of_routine_lines(shape):
    log = lines(
        (logging.WARNING, "__consumer_offsets-3 has a torn tail"),
        (logging.ERROR, "the disk has failed"),
        *((logging.INFO, f"created orders-{each}: no ERROR here") for each in range(500)),
        *((logging.INFO, f"__consumer_offsets-{each}: leader") for each in range(100)),
        shape=shape,
    )
    assert excerpt(log, 1) == [each.rstrip() for each in (*log[:2], *log[490:502])]


def test_a_repeated_warning_is_counted_and_hides_no_other():
    log = lines((logging.WARNING, "rare"), *((logging.WARNING, f"orders-{each} is behind") for each in range(900)))
    assert excerpt(log, 3) == [log[0].rstrip(), f"{log[-1].rstrip()} [and 899 more like it]"]


def test_errors_win_where_problems_are_too_many():
    log = lines((logging.ERROR, "the cause"), *((logging.WARNING, "w" * (1 + each)) for each in range(100)))
    shown = excerpt(log, 3)
    assert shown[:2] == ["[further warnings and errors: 89]", log[0].rstrip()]
    assert len(shown) == 13


def test_the_end_of_a_stack_trace_and_of_a_crash():
    try:
        raise KeyError("the reason")
    except KeyError:
        log = lines((logging.ERROR, "a request failed", sys.exc_info()), (logging.INFO, "x" * 5000))
    shown = excerpt([*log, "Fatal Python error: Aborted\n", *(f"  frame {each}\n" for each in range(50))], 1)
    assert shown[0].endswith("a request failed (broker)")
    assert "KeyError: 'the reason'" in shown
    assert shown[-7:] == ["Fatal Python error: Aborted", *(f"  frame {each}" for each in range(44, 50))]
    assert max(map(len, shown)) < 500
