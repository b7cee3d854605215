"""The process of a broker: its configuration and log are read, it runs until it is told to stop.

`run_server` gives the exit status: 0 stopped as asked, 1 could not start, 2 the configuration is wrong, wherever that
shows. `exit_codes.py` chooses between the last two.
"""

from __future__ import annotations

import gc
import logging
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from odradek.broker.assembly.logging import start_logging
from odradek.broker.cluster.registration import StoppedAtStartError
from odradek.broker.config.kafka_config import KafkaConfig, read_properties
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.server.broker_server import BrokerServer
from odradek.broker.server.command_line import (
    parse_overrides,
    refuse,
    refuse_stray_text,
    require_log_dirs,
    warn_of_unknown,
)
from odradek.broker.server.exit_codes import check_exit_codes, exit_code
from odradek.broker.server.start_failures import explain
from odradek.broker.server.stop_signals import catch_stop_signals
from odradek.controller.zk.session import SessionExpiredError
from odradek.log.files.handles import grow_descriptor_table
from odradek.network.allocator import TRIM_CHECK_MS, QuietTrim, keep_freed_memory
from odradek.platform import IS_WINDOWS
from odradek.platform.compiled import slower_notice
from odradek.timer.pacing import Pacer, begin_pacing
from odradek.timer.worker import Worker

logger = logging.getLogger("broker.server.process")

_GC_THRESHOLDS = (20_000, 4, 200)
"""Requests make few cycles. A collection of the middle generation walks at most 120,000 objects, in about 20 ms."""
_SWITCH_INTERVAL_S = 0.001 if IS_WINDOWS else 0.0002
"""Beside a busy thread, the event loop waits this long for the GIL after each system call. Python's default is 5 ms.
Windows waits in whole milliseconds, so with less a thread would spin."""


def _spare_the_collector() -> None:
    """Leave what start-up made out of every later garbage collection, which stops every thread for as long as it
    walks the heap."""
    gc.collect()
    gc.freeze()


def run_server(
    config_file: Path | None,
    overrides: Sequence[str] = (),
    log_level: str | None = None,
    make_server: Callable[..., BrokerServer] | None = None,
    *,
    content: Mapping[str, str] | None = None,
) -> int:
    """Run one broker until SIGTERM or SIGINT; returns the exit status. `log_level` goes before any log4j.properties.

    `content` has the properties of the file and the overrides, if the caller has read them: a pipe can be read once.
    """
    properties: dict[str, str] = {}
    try:
        check_exit_codes()
        properties = read_properties(config_file, parse_overrides(overrides)) if content is None else dict(content)
        config = KafkaConfig(properties)
        require_log_dirs(config)
        refuse_stray_text(config)
        grow_descriptor_table()
        stop_logging = start_logging(config, config_file, log_level)
    except (ConfigError, ValueError, OSError) as error:
        return refuse(error, properties)
    warn_of_unknown(overrides, config)
    try:
        return _run(config, make_server or BrokerServer)
    finally:
        stop_logging()


def _run(config: KafkaConfig, make_server: Callable[..., BrokerServer]) -> int:
    keep_freed_memory()
    gc.set_threshold(*_GC_THRESHOLDS)
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    stop = catch_stop_signals()
    if notice := slower_notice():
        logger.warning("%s", notice)
    server = make_server(config, must_stop=stop.has_come)
    Worker("watchdog", server.watch, server.clock).start()  # runs until the process exits
    try:
        server.startup()
    except StoppedAtStartError as stopped:
        logger.info("%s", stopped)
        return 0
    except Exception as error:
        if isinstance(error, SessionExpiredError) and stop.has_come():
            logger.info("stopped while waiting for ZooKeeper")
            return 0
        why = explain(error, config, server.zookeeper_directory)
        logger.critical("the broker could not be started: %s", why or error, exc_info=why is None)
        return exit_code(error, config)
    _spare_the_collector()
    begin_pacing(Pacer(server.clock, lambda: sum(each.turns for each in server.socket_server.processors())))
    server.scheduler.schedule("trim-memory", QuietTrim().check, 0, TRIM_CHECK_MS)
    stop.wait()
    logger.info("stopping")
    server.shutdown()
    return 0
