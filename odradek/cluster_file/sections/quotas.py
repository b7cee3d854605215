"""The quotas of users, client ids and IP addresses."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from odradek.client.admin.quotas import DEFAULT_ENTITY, QuotaEntity, alter_quotas, list_quotas, quota_text
from odradek.cluster_file.edits import Drift, Edit, Findings, Phase, Site, ValidatedEdit, changed_keys
from odradek.cluster_file.model import Declaration


@dataclass(frozen=True)
class QuotaEdit(ValidatedEdit):
    entity: QuotaEntity
    values: Mapping[str, float | None]

    @property
    def needs(self) -> str:
        return "AlterConfigs on the cluster"

    @classmethod
    def request(cls, site: Site, edits: Sequence[Self], *, validate_only: bool) -> list[tuple[int, str | None]]:
        return alter_quotas(site.client, {each.entity: each.values for each in edits}, validate_only=validate_only)


def compare_quotas(site: Site, declaration: Declaration, findings: Findings) -> Iterator[Edit]:
    present = list_quotas(site.ask)
    for entity, wanted in declaration.quotas.items():
        if edit := _edit(site, entity, present.get(entity, {}), wanted):
            yield edit


def _edit(site: Site, entity: QuotaEntity, present: dict[str, float], wanted: dict[str, float]) -> QuotaEdit | None:
    def is_same(key: str) -> bool:
        return quota_text(present[key]) == quota_text(wanted[key])  # as numbers, no nan equals another

    values = changed_keys(present, wanted, is_same, adds_only=site.adds_only)
    drifts = []
    for key, value in values.items():
        before, after = (None if each is None else quota_text(each) for each in (present.get(key), value))
        risk = "" if value is None else _risk(entity, value, is_new=not present)
        drifts.append(Drift("quota", str(entity), key, before, after, risk))
    return QuotaEdit(Phase.QUOTAS, tuple(drifts), entity, values) if values else None


def _risk(entity: QuotaEntity, value: float, *, is_new: bool) -> str:
    """Brokers accept these values, so an export can have them. In other files, they come from unset variables."""
    if value <= 0:
        return "a quota of 0 or less locks clients out"
    if not math.isfinite(value):
        return "it is no finite number, so it limits nothing"
    empty = [kind for kind, name in entity.parts.items() if not name]
    return f"the {empty[0]} is empty, which is not the same as {DEFAULT_ENTITY}" if empty and is_new else ""
