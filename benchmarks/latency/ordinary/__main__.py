"""Runs the comparison of ordinary loads."""

import signal

from benchmarks.latency.ordinary.command import main

signal.signal(signal.SIGTERM, signal.default_int_handler)  # the brokers would otherwise outlive this process
main()
