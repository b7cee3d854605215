"""Each administrative request is built in `odradek/client/admin`, so that all callers agree on sizes and errors."""

import re

from tests.support.paths import ROOT

CALLERS = ("odradek", "spark_jobs", "broker/console")
REQUESTS = """
    AlterClientQuotas AlterPartitionReassignments AlterUserScramCredentials CreateAcls CreatePartitions CreateTopics
    DeleteAcls DeleteRecords DeleteTopics DescribeAcls DescribeClientQuotas DescribeConfigs DescribeLogDirs
    DescribeProducers DescribeTransactions DescribeUserScramCredentials ElectLeaders IncrementalAlterConfigs
    ListTransactions UpdateFeatures
"""


def test_no_caller_builds_an_administrative_request_itself():
    building = re.compile(rf"\b(?:{'|'.join(REQUESTS.split())})Request\(")
    files = (file for name in CALLERS for file in (ROOT / name).rglob("*.py"))
    found = {file.relative_to(ROOT).as_posix() for file in files if building.search(file.read_text("utf-8"))}
    # A Spark task checks its own transactional id as a step of its write, with the retries of its other steps.
    assert {each for each in found if "/client/admin/" not in each} == {"spark_jobs/connector/writing/claims.py"}
