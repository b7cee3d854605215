"""The arithmetic of `benchmarks.latency.ordinary`, and what it keeps when a row fails."""

import json
from functools import partial

import pytest

from benchmarks.latency.ordinary.command import main
from benchmarks.latency.ordinary.duplicates import tally
from benchmarks.latency.ordinary.parts import highest_rate
from benchmarks.latency.ordinary.results import Results
from benchmarks.latency.ordinary.transactions import summary
from benchmarks.latency.ordinary.window import latencies
from tests.support.platforms import linux_only


def test_missing_records_count_as_slow():
    assert latencies([5.0] * 90, 100, 3000) == {"median ms": 5, "p99 ms": "> 3,000", "delivered %": 90}
    assert latencies([4000.0] * 9, 9, 3000) == {"median ms": 4000, "p99 ms": 4000, "delivered %": 100}


def test_a_transaction_is_not_charged_for_a_jvms_compilers():
    found = summary([10.0] * 50, took_s=2, brokers_s=1.5, compilers_s=0.5)
    assert (found["a second"], found["brokers' CPU ms each"], found["notes"]) == (25, 20, "compiling")


def test_kafka_4_runs_only_the_transactions(capsys):
    with pytest.raises(SystemExit):
        main(["--sides", "kafka-4", "--parts", "transactions,tls"])
    assert "needs --parts transactions" in capsys.readouterr().err


def test_only_an_acknowledged_record_can_be_lost():
    found = tally(5, {b"a", b"b", b"c"}, [b"a", b"a", b"a", b"b", b"d"])
    assert found == {"sent": 5, "acknowledged": 3, "stored twice or more": 1, "acknowledged and lost": 1}


@pytest.mark.parametrize(("short", "long"), [(300, 300), (90_000, 90_000), (5000, 3600), (0, 0)])
def test_the_highest_rate_has_passed_a_long_window(short, long):
    def up_to(limit):
        return lambda rate: {"p99 ms": 1} if rate <= limit else None

    found = highest_rate(up_to(short), up_to(long))
    assert 0.8 * long <= found["a second"] <= long < found["upper bound"]


@linux_only("/proc/stat")
def test_rows_survive_a_failure_and_a_later_run(tmp_path):
    file = tmp_path / "rows.json"
    Results(file).measure("loads", "light", "kafka", lambda: {"median ms": 7.0})
    results = Results(file)
    results.measure("loads", "light", "odradek", lambda: 1 / 0)
    saved = json.loads(file.read_text())["loads"]["light"]
    assert (saved["kafka"]["median ms"], saved["odradek"]["notes"]) == (7, "failed")
    assert results.failures == ["failed: odradek, loads, light: ZeroDivisionError: division by zero"]


@pytest.mark.parametrize(("notes", "kept"), [(["", ""], 0), (["compiling", "", ""], 1), (["compiling"] * 4, 2)])
@linux_only("/proc/stat")
def test_a_window_is_repeated_while_a_jvm_compiles(tmp_path, monkeypatch, notes, kept):
    monkeypatch.setattr("benchmarks.method.machine_load.LoadMeter.share", 0)
    windows = ({"number": number, "notes": note} for number, note in enumerate(notes))
    Results(tmp_path / "rows.json").measure("loads", "light", "kafka", lambda: next(windows), attempts=3)
    saved = json.loads((tmp_path / "rows.json").read_text())["loads"]["light"]["kafka"]
    assert (saved["number"], saved["notes"]) == (kept, notes[kept])


@linux_only("/proc/stat")
def test_a_row_has_the_medians_of_its_windows():
    results = Results(None)
    for median, p99, notes in ((9.0, "> 3,000", "slow"), (1.0, 20.0, "slow; rare"), (5.0, 10.0, "")):
        results.measure("loads", "row", "side", partial(dict, median=median, p99=p99, notes=notes))
    _, _, row, _ = results.markdown()
    assert row.startswith("| row | side | 5.0 | 20.0 |")
    assert row.endswith("| slow |")
