# `odradek apply` gives a cluster these topics, and the tests start with them.
# Without a replication-factor, a topic gets the brokers' default: in Odradek, up to three replicas.
topics:
  orders: {partitions: 3}
  orders-accepted: {partitions: 3}
  orders-dead-letters:
    partitions: 3
    configs: {retention.ms: 30d}
  orders-revenue: {partitions: 3}
