"""The commands that run servers: a broker, ZooKeeper, a schema registry or a development cluster."""
