"""What the keys of listeners, sockets, threads and limits do."""

from odradek.broker.config.keys.broker import BROKER_KEYS

_ONE_INTERPRETER = (
    "Kafka's default is {kafka}; here it is {here}, because only one thread runs Python code at a time, so more "
    "threads add context switches but no parallelism."
)


def _threads(name: str, kafka: int) -> str:
    return _ONE_INTERPRETER.format(kafka=kafka, here=BROKER_KEYS[name].default)


KEYS: dict[str, str] = {
    "listeners": "Comma-separated addresses to listen on, as NAME://host:port. An empty host binds all interfaces, "
    "and port 0 selects a free port. The default binds only the loopback address, whereas Kafka's binds all "
    "interfaces.",
    "advertised.listeners": "Addresses that clients and other brokers use to connect, one per listener. Defaults to "
    "listeners.",
    "listener.security.protocol.map": "Security protocol of each listener name, as NAME:PROTOCOL pairs.",
    "inter.broker.listener.name": "Listener used for communication between brokers. Defaults to the listener named by "
    "security.inter.broker.protocol.",
    "control.plane.listener.name": "Listener dedicated to controller requests, with its own queue and threads.",
    "num.network.threads": "Number of threads per listener that read requests and write responses. "
    + _threads("num.network.threads", 3),
    "num.io.threads": "Number of threads that handle requests. " + _threads("num.io.threads", 8),
    "background.threads": "Number of threads for background tasks such as retention, flushing and checkpoints.",
    "queued.max.requests": "Maximum number of requests queued for the handler threads. The broker stops reading "
    "requests while the queue is full.",
    "queued.max.request.bytes": "Maximum total size of queued requests, in bytes. The broker stops reading requests "
    "at this limit; -1 means no limit.",
    "request.timeout.ms": "Timeout for requests to other brokers, in ms.",
    "connections.max.idle.ms": "Time after which an idle connection is closed, in ms.",
    "max.connections": "Maximum number of connections to this broker. At the limit new connections wait, except on "
    "the inter-broker listener, where the least recently used connection of another listener is closed to make room. "
    "Can also be set per listener.",
    "max.connections.per.ip": "Maximum number of connections from one IP address. Further connections are closed "
    "immediately.",
    "max.connections.per.ip.overrides": "Per-address overrides of max.connections.per.ip, as address:count pairs.",
    "max.connection.creation.rate": "Maximum number of new connections per second. Further connections are delayed. "
    "Can also be set per listener.",
    "socket.listen.backlog.size": "Maximum number of pending connections in a listening socket's backlog.",
    "socket.receive.buffer.bytes": "Socket receive buffer size in bytes; -1 uses the operating system's default. "
    "Kafka's default is 102400; here it is -1, so that the buffer grows with the traffic and large requests need "
    "fewer reads.",
    "socket.send.buffer.bytes": "Socket send buffer size in bytes; -1 uses the operating system's default.",
    "socket.request.max.bytes": "Maximum request size in bytes. A larger request causes the broker to close the "
    "connection.",
    "socket.connection.setup.timeout.ms": "Timeout for establishing a connection to another broker, in ms.",
    "socket.connection.setup.timeout.max.ms": "Upper limit of the connection setup timeout, which grows after each "
    "failure, in ms.",
    "quota.window.num": "Number of sample windows used to measure rates for client quotas.",
    "quota.window.size.seconds": "Length of each sample window for client quotas, in seconds.",
    "controller.quota.window.num": "Number of sample windows used to measure rates for controller mutation quotas.",
    "controller.quota.window.size.seconds": "Length of each sample window for controller mutation quotas, in seconds.",
    "client.quota.callback.class": "Python class that determines client quotas, as package.module:Class.",
    "fetch.max.bytes": "Maximum size of a fetch response in bytes. The first batch is returned even if it is larger.",
    "max.incremental.fetch.session.cache.slots": "Maximum number of cached incremental fetch sessions. When the cache "
    "is full, older sessions are evicted.",
    "fetch.purgatory.purge.interval.requests": "Number of completed fetch requests that can accumulate in the "
    "purgatory before it is purged.",
    "producer.purgatory.purge.interval.requests": "Number of completed produce requests that can accumulate in the "
    "purgatory before it is purged.",
    "delete.records.purgatory.purge.interval.requests": "Number of completed DeleteRecords requests that can "
    "accumulate in the purgatory before it is purged.",
}
