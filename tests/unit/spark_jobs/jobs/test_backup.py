"""Which prefixes count as schema ids."""

from odradek.spark_jobs.jobs.backup.schema_ids import MAX_DOUBTFUL, MAX_SURE, Tally, likely_ids


def prefix(number):
    return f"{number:010X}"


def test_ids_are_sure_where_most_records_have_one():
    framed = [Tally(prefix(1), 9, 9), Tally(prefix(2), 1, 0)]
    assert likely_ids([*framed, Tally(None, 8, 0)]) == {prefix(1): True, prefix(2): True}
    assert likely_ids([*framed, Tally(None, 9, 0)]) == {prefix(1): False, prefix(2): False}
    assert likely_ids([Tally(prefix(0), 9, 9)]) == {}


def test_binary_data_with_many_prefixes_costs_few_lookups():
    found = likely_ids(Tally(prefix(number + 1), 1, 1) for number in range(MAX_SURE + 1))
    assert list(found.values()) == [False] * MAX_DOUBTFUL
