"""What chaos draws, and how it shortens a delivery."""

import pytest

from odradek.dev.faults.chaos import Run
from odradek.dev.faults.kinds import FAMILIES, NAMES, WRITES
from odradek.dev.faults.streams import first_half
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import BatchBuilder, iter_records
from tests.support.paths import ROOT


@pytest.mark.parametrize("family", FAMILIES, ids=lambda each: each.name)
@pytest.mark.parametrize("first", [0, 1, 47])
def test_five_consecutive_seeds_give_each_fault_to_the_first_request(family, first):
    drawn = {Run(str(seed), "test").draw(family, "a") for seed in range(first, first + 5)}
    assert drawn == {each for each in family.kinds if each is None or each.name not in ("failed-delivery", "pause")}


@pytest.mark.parametrize("name", sorted(NAMES))
def test_a_kind_can_be_chosen_and_spared(name):
    def drawn(seeds, **choice):
        runs = [Run(str(seed), "test", **choice) for seed in seeds]
        return {kind.name for run in runs for each in FAMILIES if (kind := run.unless_spared(run.draw(each, "a")))}

    assert drawn([1], chosen=[name]) == {name}
    assert name not in drawn(range(5), chosen=["all"], spared=[name])
    assert drawn(range(5), chosen=["all"]) >= NAMES - {"pause"}
    assert drawn(range(5), chosen=["handover"], spared=["rebalance"]) == {"pause"}
    assert f"| `{name}` |" in (ROOT / "docs/reference/faults.md").read_text()


def test_a_seed_repeats_whatever_the_names_are_and_reaches_into_a_stream():
    def drawn(topic):
        run = Run("any text", "test")
        return {number: kind for number in range(1000) if (kind := run.draw(WRITES, topic))}

    assert drawn("a") == drawn("b")
    assert (len(drawn("a")), max(drawn("a")) >= 100) == (5, True)


def test_the_retry_of_a_stored_write_never_fails_for_good():
    pairs = set()
    for seed in range(30):
        run = Run(str(seed), "test", ["all"])
        run.note(WRITES, first := run.draw(WRITES, "a"), "a", "Produce", None)
        pairs.add((first.name, getattr(run.draw(WRITES, "a"), "name", None)))
    assert ("lost-response", "refused-write") in pairs
    assert ("lost-response", "failed-delivery") not in pairs


def batch(base_offset, count, codec):
    builder = BatchBuilder(base_offset=base_offset, codec=codec)
    for number in range(count):
        builder.append(1000 + number, None, b"%d" % (base_offset + number), ())
    return bytes(builder.build())


@pytest.mark.parametrize("codec", range(5))
@pytest.mark.parametrize(("fetch_offset", "end"), [(0, 5), (2, 6), (5, 7), (9, 10)])
def test_a_delivery_is_cut_at_a_record(codec, fetch_offset, end):
    stored = [batch(0, 6, codec), batch(6, 4, codec)]
    rest = first_half(b"".join(stored[fetch_offset >= 6 :]) + stored[0][:30], fetch_offset)
    found = []
    while rest:
        (each := RecordBatch(rest)).ensure_valid()
        found += [(record.offset, record.value) for record in iter_records(each)]
        rest = rest[each.size_in_bytes :]
    assert each.next_offset == end
    assert found == [(number, b"%d" % number) for number in range(6 if fetch_offset >= 6 else 0, end)]
