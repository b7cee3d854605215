"""Values that brokers accept, and so an export can have, but that a file rarely means."""

from types import SimpleNamespace

import pytest

from odradek.client.admin.quotas import QuotaEntity
from odradek.cluster_file.edits import Findings
from odradek.cluster_file.reading import parse_text
from odradek.cluster_file.sections import acls, quotas

SITE = SimpleNamespace(ask=None, adds_only=False)


def quota_risks(monkeypatch, entity, value, present=()):
    monkeypatch.setattr(quotas, "list_quotas", lambda _: dict(present))
    declaration = parse_text(f"quotas: [{{{entity}, quotas: {{request_percentage: {value}}}}}]", "c.yaml")
    return [each.risk for edit in quotas.compare_quotas(SITE, declaration, Findings()) for each in edit.drifts]


@pytest.mark.parametrize(
    ("entity", "value", "risk"),
    [
        ('user: ""', "5", "the user is empty"),
        ("user: u, client-id: ''", "5", "the client-id is empty"),
        ("user: u", "nan", "no finite number"),
        ("user: u", "inf", "no finite number"),
        ("user: u", "1e999", "no finite number"),
        ("user: u", "-inf", "locks clients out"),
    ],
)
def test_an_odd_quota_is_risky(monkeypatch, entity, value, risk):
    (found,) = quota_risks(monkeypatch, entity, value)
    assert risk in found


def test_an_odd_quota_that_the_cluster_has_agrees_and_can_be_changed(monkeypatch):
    present = {QuotaEntity(client_id=""): {"request_percentage": float("nan")}}
    assert quota_risks(monkeypatch, "client-id: ''", "nan", present) == []
    assert quota_risks(monkeypatch, "client-id: ''", "5", present) == [""]


@pytest.mark.parametrize("permission", ["allow", "deny"])
@pytest.mark.parametrize(
    ("principal", "host", "risk"),
    [("User:u", "", "host is empty"), ("User:", "*", "principal"), (":u", "*", "principal"), ("User:u", "*", "")],
)
def test_an_acl_with_an_empty_part_is_risky(monkeypatch, principal, host, risk, permission):
    monkeypatch.setattr(acls, "list_acls", lambda _: set())
    rule = f"{{topic: t, operations: read, permission: {permission}, host: '{host}'}}"
    declaration, findings = parse_text(f"principals: {{'{principal}': {{acls: [{rule}]}}}}", "c.yaml"), Findings()
    (edit,) = acls.compare_acls(SimpleNamespace(ask=None, adds_only=True), declaration, findings, ["t"])
    assert (risk in edit.drifts[0].risk, bool(edit.drifts[0].risk), findings.notes) == (True, bool(risk), [])
