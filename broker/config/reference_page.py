"""`docs/configuration.md`: every key on one page. Run as a module, it writes the page to standard output."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

from odradek.broker.config import documentation
from odradek.broker.config.broker_keys import BROKER_KEYS
from odradek.broker.config.client_metrics_keys import CLIENT_METRICS_KEYS
from odradek.broker.config.dynamic_checks import OF_BOTH, OF_LOGINS, OF_NEW_LISTENERS
from odradek.broker.config.group_keys import GROUP_KEYS
from odradek.broker.config.honoured import NOT_HONOURED, TOPIC_NOT_HONOURED, Unkept
from odradek.broker.config.keys import ConfigKey, UpdateMode
from odradek.broker.config.topic_keys import TOPIC_KEYS

_HEAD = """\
# Configuration

Written by `python -m odradek.broker.config.reference_page > docs/configuration.md`; do not edit.

Names, types and rules are those of Apache Kafka 3.9. A key that is *not honoured* does no harm at its default value.
With another value it is *refused*, at the start and dynamically, where safety rests on it; else it is taken with a
warning. A key that is not known is taken with a warning, too.

[Configuration files](security/configuration-files.md) describes encodings and `${...}` placeholders.

`listener.name.<listener>.<key>` sets `num.network.threads`, `max.connections` and `max.connection.creation.rate` for
one listener.

A host name in `listeners` or `odradek.http.host` is bound to one address: IPv4 if it has one on this machine, as on
Kafka. Write `[::1]` in `listeners` for IPv6, or leave the host empty for every interface.

## File descriptors

At startup the broker raises its soft limit (`ulimit -n`, `LimitNOFILE`) to the hard limit, divides it as follows, and
logs how many client connections that allows. `max.connections` applies in addition.

| Use | Descriptors |
|---|---|
| ZooKeeper, logging, helper processes | 24, and 4 per cleaner thread |
| Listeners, network threads, log directories | 6, 5 and 1 each |
| Connections from and to other brokers | 1/16 of the limit each way, at most 4,096 |
| HTTP connections, and the console's own | 1/32 each, at most 64; none without `odradek.http.port` |
| Down-converted responses | 1/64, at most 256 |
| Connections held for exceeding a connection rate | 1/128 per listener, at most 1,000 |
| Spares, which storage uses if the process runs out anyway | 1/32, at most 32 |
| Client connections | up to 3/4 of the rest: by default 167 at a limit of 320, 600 at 1,024, 68,024 at 100,000 |
| Log files | the remainder; files are closed and reopened as needed |

Excess connections are closed, with one warning a minute per listener; HTTP responds with 503. Established connections
keep working. On the inter-broker and control plane listeners an excess connection is accepted provisionally. It stays
if its first request after ApiVersions and SASL is an inter-broker request from a principal with `CLUSTER_ACTION`. It
has 10 s for that, or 0.5 s while other connections wait. A separate inter-broker listener keeps brokers from queuing
behind clients.

While unsent fetch responses hold 25% of the log files' share, a consumer gets one partition's records per
response, and from 70% the retriable `KAFKA_STORAGE_ERROR`. Followers are limited to one partition from 75%.
Listeners and threads that are added dynamically enter the budget at the next restart.
"""

_WHEN = {
    UpdateMode.READ_ONLY: "in the file",
    UpdateMode.PER_BROKER: "for one broker",
    UpdateMode.CLUSTER_WIDE: "for one broker or all",
    UpdateMode.DYNAMIC_ONLY: "for one broker or all, never in the file",
}


def page() -> str:
    """The whole page."""
    parts = [_HEAD]
    parts.append("\n## Brokers\n\n*Set* says where a value can be given while the broker runs, else in the file.\n\n")
    parts.extend(_table("Set", BROKER_KEYS.values(), documentation.BROKER, NOT_HONOURED, _broker_set))
    parts.append("\n## Topics\n\nSet for a topic at any time; without a value the broker's key decides.\n\n")
    parts.extend(_table("Broker's key", TOPIC_KEYS.values(), documentation.TOPIC, TOPIC_NOT_HONOURED, _broker_key))
    parts.append("\n## Groups of the consumer protocol\n\nSet for a group at any time.\n\n")
    parts.extend(_table("Broker's key", GROUP_KEYS.values(), documentation.GROUP, {}, _broker_key))
    parts.append(
        "\n## Subscriptions to client metrics\n\nSet for a subscription (entity `client-metrics`) at any time, with "
        "`odradek.client.telemetry.enable`.\n\n"
    )
    parts.extend(_table("Broker's key", CLIENT_METRICS_KEYS.values(), documentation.CLIENT_METRICS, {}, _broker_key))
    return "".join(parts)


def _broker_set(key: ConfigKey) -> str:
    for keys, whom in ((OF_NEW_LISTENERS, "listeners"), (OF_LOGINS, "logins"), (OF_BOTH, "listeners and logins")):
        if key.name in keys:
            return f"for one broker and its new {whom}"
    return _WHEN[key.mode]


def _broker_key(key: ConfigKey) -> str:
    return "-" if key.broker_key is None else f"`{key.broker_key}`"


def _table(
    column: str,
    keys: Iterable[ConfigKey],
    texts: Mapping[str, str],
    unkept: Mapping[str, Unkept],
    place: Callable[[ConfigKey], str],
) -> Iterator[str]:
    yield f"| Key | Type | Default | {column} | Honoured | What it does |\n|---|---|---|---|---|---|\n"
    for key in sorted(keys, key=lambda each: each.name):
        default = "not set" if key.default is None else f"`{key.default}`" if key.default else "empty"
        row = unkept.get(key.name)
        honoured = "yes" if row is None else "no, refused" if row.refused else "no, warned of"
        text = texts[key.name].replace("|", "\\|")
        yield f"| `{key.name}` | {key.type.name.lower()} | {default} | {place(key)} | {honoured} | {text} |\n"


if __name__ == "__main__":
    print(page(), end="")
