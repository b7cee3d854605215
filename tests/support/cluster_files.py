"""Clusters with an authorizer and SCRAM logins, and `odradek apply` and `export` on them."""

import contextlib
import itertools
import textwrap

from odradek.client.admin.acls import list_acls
from odradek.cluster_file.reading import read_files
from odradek.dev.ports import free_ports
from tests.support import commands
from tests.support.cluster import HOST, Cluster

RISKY = ("--force", "--allow-risky")
_SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required;"


class Applier:
    """Runs the commands with `options`, which say how to connect."""

    def __init__(self, folder, *options):
        self.folder, self.options = folder, options
        self._numbers = itertools.count()

    def write(self, text, name="cluster.yaml"):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(textwrap.dedent(text))
        return path

    def run(self, *arguments, **more):
        return commands.run(*map(str, arguments), *self.options, **more)

    def apply(self, text, *options, **more):
        return self.run("apply", self.write(text), *options, **more)

    def ensure(self, text, *options, **more):
        """Apply a file, which must then agree with the cluster."""
        done = self.apply(text, *RISKY, *options, **more)
        assert done.code == 0, done
        again = self.apply(text, "--dry-run", **more)
        assert (again.code, again.out) == (0, "The cluster agrees with the files.\n"), again
        return done

    def changes(self, text, *options, **more):
        """What a dry run finds, as (name, attribute, before, after, whether it is risky)."""
        done = self.apply(text, "--dry-run", "--json", *options, **more)
        found = [
            (it["name"], it["attribute"], it["before"], it["after"], bool(it["risk"])) for it in done.json["changes"]
        ]
        assert done.code == (3 if found else 0), done
        return found

    def export(self, *options):
        """The path of a new export."""
        path = self.folder / f"export-{next(self._numbers)}" / "cluster.yaml"
        done = self.run("export", path, *options)
        assert done.code == 0, done
        return path

    def exported(self):
        return read_files([self.export()])


class Guarded:
    """A cluster whose plain listener is that of a super user, and whose second one takes SCRAM-SHA-512."""

    def __init__(self, cluster, sasl_address):
        self.cluster, self.sasl_address = cluster, sasl_address

    def as_root(self, folder):
        return Applier(folder, "-b", self.cluster.bootstrap)

    def as_user(self, folder, user, password):
        settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
        settings |= {"sasl.username": user, "sasl.password": password}
        return Applier(folder, "-b", self.sasl_address, *(f"-X{key}={value}" for key, value in settings.items()))

    def acls_of(self, principal):
        with self.cluster.client() as client:
            return {str(each) for each in list_acls(client.call_any) if each.principal == principal}


@contextlib.contextmanager
def guarded(kind, directory, zookeeper, brokers=1):
    """`kind` is odradek, kafka (3.9) or kraft (4)."""
    settings = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": _SCRAM,
    }
    if kind == "kraft":
        from tests.reference.kraft import KraftCluster

        settings["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        settings["offsets.topic.replication.factor"] = "1"
        cluster = KraftCluster(directory, settings)
        cluster.brokers[0].settings["listener.security.protocol.map"] += ",SASL_PLAINTEXT:SASL_PLAINTEXT"
    else:
        cluster = Cluster([kind] * brokers, directory, zookeeper, settings)
    addresses = [f"{HOST}:{port}" for port in free_ports(brokers)]
    for broker, address in zip(cluster.brokers, addresses, strict=True):
        broker.settings["listeners"] += f",SASL_PLAINTEXT://{address}"
    try:
        cluster.start()
        yield Guarded(cluster, addresses[0])
    finally:
        cluster.kill()
