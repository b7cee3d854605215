"""The ACLs that come along when only some topics are moved or restored."""

from __future__ import annotations

from collections.abc import Collection

from odradek.client.admin.acls import LITERAL, AclRule
from odradek.cluster_file.export import read_cluster
from odradek.cluster_file.model import Declaration
from odradek.network.client.cluster_client import ClusterClient


def acls_for(declared: Declaration, topics: Collection[str], target: ClusterClient) -> Declaration:
    """Return the ACLs that apply to these topics and that the target lacks. Raises ApiError and OSError.

    Prefixes and wildcards are narrowed to the topics, so that no other topic is affected and no denial is lost.
    """
    present = read_cluster(target, (), warn=lambda _: None).acls if topics and declared.acls else {}
    acls: dict[str, frozenset[AclRule]] = {}
    for topic in topics:
        for principal, rules in declared.only_topics([topic]).acls.items():
            if missing := rules.difference(present.get(principal, ())):
                narrowed = {each._replace(name=topic, pattern=LITERAL) for each in missing}
                acls[principal] = acls.get(principal, frozenset()) | narrowed
    return Declaration(acls=acls)
