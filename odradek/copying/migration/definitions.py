"""What a migration brings besides topics and positions: ACLs, quotas, the configs of groups, and schemas."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from odradek.client.admin.acls import list_acls
from odradek.cluster_file.additions import add_missing
from odradek.cluster_file.export import read_cluster
from odradek.copying.acls import acls_for
from odradek.copying.subjects import Subjects, import_subjects, read_subjects
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.plurals import counted
from odradek.schemas.registry.admin import RegistryAdmin


@dataclass
class Definitions:
    """Adds to the target what it lacks, and removes nothing. Raises CommandError, ApiError, OSError, RegistryError."""

    source: ClusterClient
    target: ClusterClient
    registries: tuple[RegistryAdmin, RegistryAdmin] | None
    """Those of the source and of the target."""
    is_partial: bool
    """Whether only the ACLs and schemas of the moving topics are brought."""
    warn: Callable[[str], None]
    """It may get the same text many times."""
    _imported: Subjects | None = None

    def bring(self, topics: Collection[str]) -> list[str]:
        """Bring what belongs to the cluster, or to these topics. Returns a line for each change."""
        declared = read_cluster(self.source, (), warn=self.warn)
        wanted = acls_for(declared, topics, self.target) if self.is_partial else declared
        done = [str(each) for each in add_missing(self.target, wanted, warn=self.warn)]
        if self.registries is not None:
            subjects = read_subjects(self.registries[0])
            subjects = subjects.of_topics(topics) if self.is_partial else subjects
            if subjects != self._imported and (count := import_subjects(self.registries[1], subjects)):
                done.append(f"imported {counted(count, 'schema version')}")
            self._imported = subjects
        return done

    def left_behind(self) -> list[str]:
        """Return what the operator has to bring, because no API gives it or the move is partial."""
        declared = read_cluster(self.source, (), warn=self.warn)
        users = sorted(declared.users)
        found = [f"the SCRAM passwords of {', '.join(users)}: set them with `odradek users set`"] if users else []
        if declared.acls and not _has_authorizer(self.target):
            found.append("the ACLs, because the target has no authorizer")
        found.append("other passwords, TLS keys, delegation tokens and the brokers' own settings")
        found.append("the ids and sequence numbers of producers: they must restart")
        if self.is_partial:
            found.append("quotas, and ACLs on anything but these topics: a run without --topic brings them")
        return found


def _has_authorizer(client: ClusterClient) -> bool:
    try:
        list_acls(client.call_any)
    except ApiError as error:
        return error.code is not ErrorCode.SECURITY_DISABLED
    return True
