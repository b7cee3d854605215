"""Compares two inventories. Before a copy, the result is its plan; afterwards, it says which topics are whole."""

from __future__ import annotations

from odradek.copying.inventory.definitions import compare_abilities, compare_quotas, compare_subjects
from odradek.copying.inventory.model import Inventory
from odradek.copying.inventory.plan import Findings, Plan, Request
from odradek.copying.inventory.positions import compare_positions, refuse_overtaken
from odradek.copying.inventory.rights import compare_rights
from odradek.copying.inventory.topics import compare_topics


def compare(wanted: Inventory, present: Inventory, request: Request, findings: Findings | None = None) -> Plan:
    """Return how the `present` inventory of a target differs from the `wanted` one. It asks no cluster."""
    plan = Plan(wanted, present, request, findings or Findings())
    compare_topics(plan)
    if request.is_move:
        refuse_overtaken(plan)
    compare_rights(plan)
    if not plan.is_partial:
        compare_quotas(plan)
    compare_subjects(plan)
    compare_positions(plan)
    compare_abilities(plan)
    plan.edits.sort(key=lambda each: each.phase)
    return plan
