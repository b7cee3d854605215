"""`odradek apply` and `export`. Each test has names of its own; tests/reference runs them on Apache Kafka."""

import json

import pytest

from odradek.client.admin.origins import write_origin
from odradek.network.client.connection_pool import ConnectionPool
from odradek.network.protocol.origin_tags import Filling, Opened
from tests.support.backups import SECURED
from tests.support.cluster_files import RISKY, Applier, guarded
from tests.support.polling import eventually
from tests.support.terminals import Output, running_command, terminal


@pytest.fixture(scope="class")
def site(request, tmp_path_factory, zookeeper):
    kind = request.cls.KIND
    with guarded(kind, tmp_path_factory.mktemp(kind), f"{zookeeper}/apply-{kind}") as found:
        yield found


@pytest.fixture
def root(site, tmp_path):
    return site.as_root(tmp_path)


@pytest.fixture
def sent(monkeypatch):
    """The names of the requests that this process sends."""
    names, call = [], ConnectionPool.call

    def noting(self, address, message, *arguments, **more):
        names.append(type(message).__name__.removesuffix("Request"))
        return call(self, address, message, *arguments, **more)

    monkeypatch.setattr(ConnectionPool, "call", noting)
    return names


def with_mutation_rate(site, folder, user, rate):
    """The login of a new user who has this quota, and all rights to the topics that begin with its name."""
    acls = [{"topic": f"{user}-*", "operations": "all"}]
    keys = {"password": {"env": "P"}, "acls": acls, "quotas": {"controller_mutation_rate": rate}}
    site.as_root(folder).ensure(json.dumps({"users": {user: keys}}), environment={"P": "p"})
    return site.as_user(folder, user, "p")


class OnEveryBroker:
    def test_odd_values_that_brokers_accept_are_risky_and_then_agree(self, root):
        text = """
            users:
              odd: {acls: [{topic: odd, operations: read, host: ''}], quotas: {request_percentage: nan}}
            """
        assert [each[4] for each in root.changes(text)] == [True, True]
        assert root.apply(text, "--force", "--allow-risky").code == 0
        try:
            eventually(lambda: not root.changes(text))
        finally:
            root.apply("users: {odd: {acls: [], quotas: {}}}", "--force", "--allow-risky")

    def test_a_second_run_finds_nothing_however_values_are_spelled(self, root):
        root.ensure("""
            topics:
              spelled:
                partitions: 02
                replication-factor: 1
                configs:
                  retention.ms: 1w2d
                  cleanup.policy: [delete, compact]
                  min.cleanable.dirty.ratio: .50
                  preallocate: FALSE
                  segment.bytes: "+010000000"
                  flush.ms: 9223372036854775807
            users:
              speller: {quotas: {producer_byte_rate: 1e6, request_percentage: 12.50}}
            """)
        assert not root.changes("""
            topics:
              spelled:
                configs:
                  retention.ms: 777600000
                  cleanup.policy: compact, delete
                  min.cleanable.dirty.ratio: 5e-1
                  preallocate: false
                  segment.bytes: 10000000
                  flush.ms: 9223372036854775807
            quotas:
              - {user: speller, quotas: {producer_byte_rate: 1_000_000, request_percentage: 12.5}}
            """)

    def test_a_written_section_is_the_whole_truth_and_others_stay(self, site, root):
        root.ensure("""
            topics: {shared: {configs: {retention.ms: 1h, segment.ms: 1d}}, theirs: {configs: {segment.ms: 1d}}}
            users:
              ours: {produces: [shared, theirs], quotas: {producer_byte_rate: 5000, consumer_byte_rate: 5000}}
              other: {consumes: {topics: shared, groups: "other-*"}}
            """)
        site.cluster.alter_configs(2, "shared", {"leader.replication.throttled.replicas": "0:1"})
        assert not root.changes("{topics: {shared: , theirs: }, users: {ours: }}")
        text = """
            topics: {shared: {configs: {segment.ms: 1d}}}
            users: {ours: {produces: [shared], quotas: {consumer_byte_rate: 5000}}}
            """
        assert root.changes(text) == [
            ("shared", "retention.ms", "1h", None, False),
            ("user ours", "producer_byte_rate", "5000", None, False),
            ("User:ours", "allow write on topic theirs", "", None, True),
        ]
        root.ensure(text)
        assert site.acls_of("User:ours") == {"topic shared: allow User:ours write from *"}
        assert len(site.acls_of("User:other")) == 2
        assert root.exported().topics["theirs"].configs == {"segment.ms": "86400000"}
        assert "leader.replication.throttled.replicas=0:1" in root.run("topics", "describe", "shared").out
        unnamed = root.apply(text, "--dry-run", "--json", "--list-unnamed").json["unnamed"]
        assert {"kind": "topic", "name": "theirs"} in unnamed
        assert {"kind": "principal", "name": "User:other"} in unnamed
        assert {"shared", "User:ours", "user ours"}.isdisjoint(each["name"] for each in unnamed)

    def test_risky_changes_are_marked_and_need_their_option(self, root):
        root.ensure("""
            topics: {risky: {partitions: 1, configs: {retention.ms: 30d, retention.bytes: 1000000}}, unguarded: }
            users: {risker: {produces: risky, acls: [{topic: risky, operations: delete, permission: deny}]}}
            """)
        text = """
            topics:
              risky: {partitions: 2, configs: {retention.bytes: -1, cleanup.policy: compact, segment.ms: 1h}}
              fresh:
            users: {risker: {produces: [risky, unguarded, fresh], consumes: {topics: risky}}}
            """
        assert {attribute: is_risky for _, attribute, _, _, is_risky in root.changes(text)} == {
            "": False,
            "partitions": True,
            "retention.ms": True,
            "retention.bytes": False,
            "cleanup.policy": True,
            "segment.ms": False,
            "allow write on topic unguarded": False,
            "allow write on topic fresh": False,
            "allow read on topic risky": False,
            "deny delete on topic risky": True,
        }
        before = root.changes(text)
        for refused in (root.apply(text, "--force"), root.apply(text, stdin=b"y\n")):
            assert (refused.code, refused.err) == (
                1,
                "odradek: nothing was changed: to make the 4 risky changes, pass --allow-risky\n",
            )
        assert root.apply(text, "--allow-risky", stdin=b"n\n").code == 130
        assert root.changes(text) == before
        assert root.apply(text, "--allow-risky", stdin=b"y\n").code == 0
        assert not root.changes(text)

    def test_everything_is_checked_before_the_first_change(self, root):
        root.ensure("topics: {wide: {partitions: 3}}")
        done = root.apply(
            """\
            topics:
              fine:
              typo:
                configs:
                  retenton.ms: 1d
              wide: {partitions: 2}
              many: {replication-factor: 9}
              a.b:
              a_b:
            users:
              unborn: {password: {env: UNSET_PASSWORD}, produces: fine}
            """,
            *RISKY,
        )
        assert done.code == 1
        for part in (
            "cluster.yaml:5: topic typo: Unknown topic config name: retenton.ms (INVALID_CONFIG); did you mean retention.ms?",  # noqa: E501
            "cluster.yaml:6: topic wide has 3 partitions, which cannot be reduced to 2",
            "cluster.yaml:7: topic many: ",
            "the topics a.b and a_b collide",
            "user unborn needs a password, but the variable UNSET_PASSWORD has none",
        ):
            assert part in done.err
        found = root.exported()
        assert "fine" not in found.topics
        assert "User:unborn" not in found.acls

    def test_a_refusal_names_each_missing_acl_and_the_manuals_rights_suffice(self, site, root, tmp_path):
        login = "users: {{ci: {{password: {{env: CI}}, acls: [{}]}}}}\ntopics: {{ci-old: }}"
        text = """
            topics: {ci-new: , ci-old: {partitions: 2, configs: {segment.ms: 1h}}}
            users: {ci-app: {produces: ci-new, quotas: {producer_byte_rate: 9000}}}
            """
        ci, secrets = site.as_user(tmp_path, "ci", "s3cret"), {"CI": "s3cret"}

        def missing(*acls):
            root.ensure(login.format(", ".join(acls)), environment=secrets)
            done = ci.apply(text, *RISKY)
            assert (done.code, "nothing was changed" in done.err) == (1, True), done
            return {each.partition("the login needs ")[2] for each in done.err.splitlines()} - {""}

        assert missing() == {
            "Describe on topic ci-new",
            "Describe on topic ci-old",
            "Describe on the cluster",
            "DescribeConfigs on the cluster",
        }
        reader = (
            "{topic: ci-*, operations: [describe, describe-configs]}",
            "{cluster: true, operations: [describe, describe-configs]}",
        )
        assert missing(*reader) == {
            "Create on topic ci-new",
            "Alter on topic ci-old",
            "AlterConfigs on topic ci-old",
            "Alter on the cluster",
            "AlterConfigs on the cluster",
        }
        assert len(ci.changes(text)) == 5
        writer = "{topic: ci-*, operations: [create, alter, alter-configs]}, {cluster: true, operations: [alter, alter-configs]}"  # noqa: E501
        root.ensure(login.format(writer), environment=secrets)
        ci.ensure(text)

    def test_everybody_and_the_running_login_lose_nothing_unasked(self, site, root, tmp_path):
        root.ensure(
            """
            users:
              "*": {consumes: {topics: public}}
              keeper: {password: {env: P}, produces: kept, acls: [{cluster: true, operations: alter}]}
            """,
            environment={"P": "p"},
        )
        keeper, text = site.as_user(tmp_path, "keeper", "p"), "users: {'*': {acls: []}, keeper: {acls: }}"
        done = keeper.ensure(text)
        assert "User:keeper, which is this login, keeps 2 ACLs" in done.err
        assert (len(site.acls_of("User:*")), len(site.acls_of("User:keeper"))) == (1, 2)
        done = keeper.apply(text, *RISKY, "--revoke-from", "User:*", "--revoke-from", "User:keeper")
        assert done.code == 0, done
        assert not root.changes(text, "--revoke-from", "User:*", "--revoke-from", "User:keeper")

    def test_a_changed_password_is_found_by_logging_in(self, site, root, tmp_path):
        secret = root.write("first secret\r\n", "secrets/app.txt")
        text = "users: {rotor: {password: {env: ROTOR}}, rotated: {password: {file: secrets/app.txt}}}"
        root.ensure(
            "users: {rotor: {password: {env: ROTOR}, acls: [{cluster: true, operations: alter}]}}",
            environment={"ROTOR": "old"},
        )
        rotor = site.as_user(tmp_path, "rotor", "old")
        outputs = [rotor.ensure(text, environment={"ROTOR": "old"})]
        awkward = 'sec"ond\\ ; ünï=,'
        secret.write_text(awkward, "utf-8")
        assert rotor.changes(text) == [("rotated", "password", "(hidden)", "(hidden)", True)]
        outputs.append(root.apply(text, *RISKY))
        assert "not compared, because this listener has no SASL; --set-passwords sets it" in outputs[-1].err
        assert "not compared, because the variable ROTOR has none" in outputs[-1].err
        assert rotor.changes(text)
        outputs.append(root.apply(text, "--force", "--set-passwords", environment={"ROTOR": "old"}))
        outputs.append(rotor.apply(text, *RISKY, environment={"ROTOR": "new secret"}))
        assert [each.code for each in outputs] == [0] * 4, outputs
        assert not site.as_user(tmp_path, "rotor", "new secret").changes(text, environment={"ROTOR": "new secret"})
        assert site.as_user(tmp_path, "rotated", awkward).run("topics", "list").code == 0
        assert not any(word in each.out + each.err for each in outputs for word in (" secret", "ünï"))

    def test_mechanisms_are_the_whole_truth_if_they_are_written(self, root):
        secrets = {"environment": {"M": "m"}}
        root.ensure(
            "users: {two: {password: {env: M}, mechanisms: {SCRAM-SHA-256: 8192, SCRAM-SHA-512: 4096}}}", **secrets
        )
        assert not root.changes("users: {two: {password: {env: M}}}")
        root.ensure("users: {two: {password: {env: M}, mechanisms: scram-sha-256}}", **secrets)
        assert root.exported().users["two"].mechanisms == {"SCRAM-SHA-256": 8192}

    def test_only_the_apis_of_the_written_sections_are_called(self, root, sent):
        root.ensure("topics: {bare: {partitions: 1, replication-factor: 1}}")
        assert set(sent) == {"Metadata", "CreateTopics"}
        sent.clear()
        root.ensure("users: {bare: {produces: bare}}")
        assert set(sent) == {"Metadata", "DescribeAcls", "DescribeConfigs", "CreateAcls"}  # is a first ACL risky?

    def test_grants_come_before_revocations(self, root):
        root.ensure("users: {mover: {produces: old, acls: [{topic: was-*, operations: all, permission: deny}]}}")
        done = root.ensure("users: {mover: {produces: new, acls: [{topic: z, operations: all, permission: deny}]}}")
        assert [each for each in done.out.splitlines() if each.startswith("done: ")] == [
            "done: + acl User:mover: deny all on topic z",
            "done: + acl User:mover: allow write on topic new",
            "done: - acl User:mover: allow write on topic old",
            "done: - acl User:mover: deny all on topic was-* (prefixed)",
        ]

    def test_an_export_changes_nothing(self, root):
        root.ensure("""
            topics: {"010": {configs: {retention.ms: 36h, min.cleanable.dirty.ratio: 0.00001}}}
            principals:
              "Group:no":
                acls:
                  - {group: "g*", pattern: literal, operations: [Read, DESCRIBE_CONFIGS], host: "::1"}
                  - {transactional-id: "1:30*", operations: all, permission: deny}
            quotas:
              - {user: <default>, client-id: "null", quotas: {consumer_byte_rate: 70000000}}
              - {ip: 192.0.2.1, quotas: {connection_creation_rate: 10}}
            """)
        path = root.export()
        assert root.run("apply", path).out == "The cluster agrees with the files.\n"
        assert "      retention.ms: 36h\n" in path.read_text()
        assert "connection_creation_rate" in path.read_text()
        assert root.run("export", path).code == 0
        path.write_text("# edited")
        assert "pass --force to overwrite it" in root.run("export", path).err
        assert root.run("export", path.with_suffix(".json")).code == 0
        assert root.run("apply", path.with_suffix(".json"), "--dry-run").code == 0

    def test_groups_have_configs_where_the_brokers_know_them(self, root):
        text = "groups: {patient: {configs: {consumer.session.timeout.ms: 50s}}}"
        if self.KIND == "kafka":
            assert "groups have configs only on Kafka 4" in root.apply(text, *RISKY).err
            return
        root.ensure(text)
        assert root.exported().groups == {"patient": {"consumer.session.timeout.ms": "50000"}}
        root.ensure("groups: {patient: {configs: }}")
        assert root.exported().groups == {}

    def test_an_export_notices_a_first_config_acl_or_quota(self, root):
        root.ensure("{topics: {untouched: }, users: {idle: {password: {env: I}}}}", environment={"I": "i"})
        exported = root.export().read_text()
        root.ensure("""
            topics: {untouched: {configs: {retention.ms: 1m}}}
            users: {idle: {acls: [{topic: untouched, operations: all}], quotas: {producer_byte_rate: 1}}}
            """)
        assert [each[:2] for each in root.changes(exported)] == [
            ("untouched", "retention.ms"),
            ("user idle", "producer_byte_rate"),
            ("User:idle", "allow all on topic untouched"),
        ]

    def test_an_export_does_not_call_empty_what_it_may_not_read(self, site, root, tmp_path):
        text = """
            topics: {veiled: {configs: {retention.ms: 1h}}}
            users: {peeker: {password: {env: P}, acls: [{topic: veiled, operations: describe}, %s]}}
            """
        root.ensure(text % "{cluster: true, operations: describe}", environment={"P": "p"})
        found = site.as_user(tmp_path, "peeker", "p").exported()
        assert (found.topics["veiled"].configs, "peeker" in found.users, found.quotas) == (None, True, {})

    def test_inherited_configs_are_exported_and_agree(self, site, root):
        root.ensure("topics: {heir: }")
        defaults = {"log.cleanup.policy": "compact", "log.retention.ms": "-1"}
        site.cluster.alter_configs(4, "", defaults)
        try:
            wanted = {"cleanup.policy": "compact", "retention.ms": "-1"}
            eventually(lambda: root.exported().topics["heir"].configs == wanted)
            exported = root.export().read_text()
            assert not root.changes(exported)
        finally:
            site.cluster.alter_configs(4, "", dict.fromkeys(defaults))
        eventually(lambda: {each[1] for each in root.changes(exported) if each[0] == "heir"} == wanted.keys())

    def test_an_export_translates_configs_and_still_agrees(self, root):
        configs = {"flush.messages": str(2**63 - 1)}
        if self.KIND == "kafka":
            configs |= {"message.timestamp.difference.max.ms": "5"}
        root.ensure(json.dumps({"topics": {"spelled-out": {"configs": configs}, "__amazon_msk_canary": None}}))
        limits = {"message.timestamp.before.max.ms": "5", "message.timestamp.after.max.ms": "5"}
        topics = root.exported().topics
        assert topics["spelled-out"].configs == {"odradek": configs, "kafka": limits, "kraft": {}}[self.KIND]
        assert "__amazon_msk_canary" not in topics
        assert not root.changes(root.export().read_text())

    def test_a_user_whose_name_looks_like_a_principal_is_exported(self, root):
        assert root.run("users", "set", "User:odd", "--password-file", root.write("p", "password")).code == 0
        eventually(lambda: "User:odd" in root.exported().users)
        assert not root.changes(root.export().read_text())

    @pytest.mark.parametrize("name", ["raced", "bystander"])
    def test_what_changes_while_it_asks_is_noticed(self, site, root, monkeypatch, name):
        def interfere(*_, **__):
            if name == "raced":
                site.cluster.create_topic(f"{name}-raced")
            else:
                site.cluster.alter_configs(2, f"{name}-bystander", {"cleanup.policy": "compact"})

        root.ensure(f"topics: {{{name}-bystander: }}")
        text = f"""
            topics:
              {name}-raced: {{partitions: 3, configs: {{cleanup.policy: compact}}}}
              {name}-bystander: {{configs: {{}}}}
            """
        with monkeypatch.context() as patch:
            patch.setattr("click.confirm", interfere)
            done = root.apply(text)
        assert (done.code, f"topic {name}-{name}: " in done.err, "meanwhile" in done.err) == (1, True, True), done
        assert ("done: " in done.out) == (name == "bystander")
        root.ensure(text)

    def test_a_quota_of_mutations_only_slows_it_down(self, site, tmp_path):
        slowed, names = with_mutation_rate(site, tmp_path, "slow", 1), [f"slow-{number}" for number in range(13)]
        slowed.ensure(json.dumps({"topics": dict.fromkeys(names)}))
        slowed.ensure(json.dumps({"topics": {name: {"partitions": 2} for name in names[:2]}}))
        done = slowed.run("topics", "delete", *names[-2:])
        assert (done.code, done.out.count("Deleted")) == (0, 2), done


class TestOnOdradek(OnEveryBroker):
    KIND = "odradek"

    def test_each_request_creates_few_enough_partitions_to_end_in_time(self, root, sent):
        text = json.dumps({"topics": {f"batched-{number}": {"partitions": 100} for number in range(3)}})
        assert len(root.changes(text)) == 3
        assert sent.count("CreateTopics") == 3

    def test_a_first_retention_is_risky_if_it_would_delete_records_with_old_timestamps(self, root):
        root.ensure("topics: {imported: , mixed: , recent: , unused: }")
        old, new = b'{"value": "v", "timestamp": 1000}\n', b'{"value": "v"}\n'
        for topic, lines in {"imported": old, "mixed": old + new, "recent": new}.items():
            assert root.run("produce", topic, "--input=json", stdin=lines).code == 0
        text = "topics: {imported: &all {configs: {retention.ms: 30d}}, mixed: *all, recent: *all, unused: *all}"
        assert {each[0] for each in root.changes(text) if each[4]} == {"imported", "mixed"}
        assert not any(each[4] for each in root.changes(text.replace("30d", "-1")))

    def test_a_retention_of_moments_and_rights_to_everything_are_risky(self, root):
        root.ensure("{topics: {brief: {configs: {retention.ms: 10}}}, users: {all: {consumes: {topics: '*'}}}}")
        try:
            assert root.changes("""
                topics:
                  clicks: {partitions: 1, configs: {retention.ms: 30}}
                  views: {configs: {retention.ms: 1m}}
                  brief: {configs: {retention.ms: 30}}
                users:
                  tracker:
                    produces: {topics: [clicks], subjects: ["*"]}
                    consumes: {subjects: ["*"]}
                """) == [
                ("clicks", "", None, "partitions 1, retention.ms 30", True),
                ("views", "", None, "retention.ms 1m", False),
                ("brief", "retention.ms", "10", "30", True),
                ("User:tracker", "allow describe on topic *", None, "", False),
                ("User:tracker", "allow write on topic *", None, "", True),
                ("User:tracker", "allow write on topic clicks", None, "", False),
            ]
        finally:
            root.ensure("users: {all: {acls: []}}")

    def test_a_config_that_equals_a_built_in_default_is_set(self, root):
        root.ensure("topics: {unset: }")
        text = "topics: {unset: {configs: {retention.ms: 7d, cleanup.policy: delete}}}"
        assert [each[1] for each in root.changes(text)] == ["retention.ms", "cleanup.policy"]

    def test_a_first_flush_interval_is_risky_because_it_ends_the_default_syncs(self, root):
        root.ensure("topics: {synced: }")
        text = "topics: {synced: {configs: {flush.messages: %d}}}"
        assert [root.changes(text % each)[0][4] for each in (1, 1000, 2**63 - 1)] == [False, True, True]

    def test_a_higher_minimum_isr_is_risky_also_if_it_is_inherited(self, site, root):
        root.ensure("topics: {lenient: {configs: {min.insync.replicas: 1}}}")
        text = "topics: {lenient: {configs: {}}}"
        assert root.changes(text) == [("lenient", "min.insync.replicas", "1", None, False)]
        site.cluster.alter_configs(4, "", {"min.insync.replicas": "2"})
        try:
            eventually(lambda: root.changes(text) == [("lenient", "min.insync.replicas", "1", None, True)])
        finally:
            site.cluster.alter_configs(4, "", {"min.insync.replicas": None})

    def test_replacing_a_credential_is_risky_unless_its_password_is_known_to_stay(self, site, root, tmp_path):
        text = "users: {hardened: {password: {env: H}, mechanisms: {SCRAM-SHA-512: %d}, acls: [%s]}}"
        rights, secrets = "{cluster: true, operations: alter}", {"environment": {"H": "h"}}
        root.ensure(text % (4096, rights), **secrets)
        logins = (root, site.as_user(tmp_path, "hardened", "h"))
        assert [each.changes(text % (8192, rights), **secrets)[0][4] for each in logins] == [True, False]

    def test_the_short_forms_suffice_for_a_copy_that_may_not_read_its_target(self, site, root, tmp_path):
        root.ensure(
            """
            topics: {letters: , replayed: {partitions: 6}}
            users: {replayer: {password: {env: R}, consumes: {topics: letters}, produces: replayed}}
            """,
            environment={"R": "r"},
        )
        for topic in ("letters", "replayed"):
            assert root.run("produce", topic, "--key-separator=:", stdin=b"k:v\n").code == 0
        done = site.as_user(tmp_path, "replayer", "r").run("copy", "letters", "replayed")
        assert (done.code, done.err) == (0, ""), done

    def test_a_host_that_no_client_can_have_is_named(self, root):
        text = "users: {far: {acls: [{topic: t, operations: all, permission: deny, host: '%s'}]}}"
        assert "write 2001:db8:0:0:0:0:0:1" in root.apply(text % "2001:db8::1", "--dry-run").err
        assert "is no IP address" in root.apply(text % "app.example", "--dry-run").err
        assert root.apply(text % "2001:db8:0:0:0:0:0:1", "--dry-run").err == ""

    def test_an_export_is_not_written_to_a_file_named_dash(self, root, monkeypatch):
        monkeypatch.chdir(root.folder)
        done = root.run("export", "-")
        assert (done.code, "name a file" in done.err, list(root.folder.iterdir())) == (2, True, [])

    def test_a_topic_that_is_being_restored_is_skipped(self, site, root):
        root.ensure("topics: {restored: {partitions: 2, configs: {retention.ms: -1}}}")
        text = "topics: {restored: {partitions: 1, configs: {retention.ms: 1h}}, beside: }"
        with site.cluster.client() as client:
            write_origin(client, "restored", Filling(b"x" * 16))
            assert "topic restored and its schemas are skipped" in root.ensure(text).err
            write_origin(client, "restored", Opened(b"x" * 16, (0, 0)))
        assert root.changes(text.replace("partitions: 1,", "")) == [("restored", "retention.ms", "-1", "1h", True)]

    def test_a_person_at_a_terminal_confirms_risky_changes(self, root):
        root.ensure("topics: {asked: {partitions: 1}}")
        arguments = ("apply", str(root.write("topics: {asked: {partitions: 2}}")), *root.options)
        with terminal() as (keyboard, device), running_command(*arguments, stdin=device, stdout=device) as process:
            assert Output(keyboard).wait_for(3)[0] == "~ topic asked: partitions 1 -> 2"
            keyboard.write(b"y\n")
            assert process.wait(60) == 0
        assert root.exported().topics["asked"].partitions == 2


@pytest.mark.parametrize(("value", "is_risky"), [("TRUE", True), ("false", False)])
def test_a_first_acl_is_risky_only_where_everyone_is_allowed_without_one(make_cluster, tmp_path, value, is_risky):
    settings = SECURED | {"allow.everyone.if.no.acl.found": value, "super.users": "User:ANONYMOUS"}
    root = Applier(tmp_path, "-b", make_cluster(["odradek"], settings=settings).bootstrap)
    root.ensure("topics: {open: }")
    assert root.changes("users: {first: {produces: open}}") == [
        ("User:first", "allow write on topic open", None, "", is_risky)
    ]
