"""Other projects' own test suites, run by command against our servers and the real ones.

Some of their tests fail for reasons of their own. librdkafka's 0084 needs an idle machine, kafka-python's
`test_group` can lose a rejoin, and several of kafkajs and kazoo fail on Kafka or a single Java ZooKeeper too.
franz-go's tests of Kafka 4 need `--kafka4`.

confluent-kafka's share consumer tests (tag v2.15.0) need `BROKERS`, and 1000 as the broker's
`group.share.record.lock.duration.ms` and `group.share.min.record.lock.duration.ms`. Two fail, since one assumes
small batches and one recreates a topic during its deletion.
"""
