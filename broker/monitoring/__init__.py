"""What operators see of a broker: metrics, health checks, log files and the telemetry of clients."""
