"""The quotas of users, client ids and IP addresses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from odradek.client.admin.quotas import QuotaEntity, alter_quotas, list_quotas, quota_text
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
    values = changed_keys(present, wanted, lambda key: present[key] == wanted[key], adds_only=site.adds_only)
    drifts = []
    for key, value in values.items():
        before, after = (None if each is None else quota_text(each) for each in (present.get(key), value))
        risk = "a quota of 0 or less locks clients out" if value is not None and value <= 0 else ""
        drifts.append(Drift("quota", str(entity), key, before, after, risk))
    return QuotaEdit(Phase.QUOTAS, tuple(drifts), entity, values) if values else None
