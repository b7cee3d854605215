# On top of docker-compose.yml and docker-compose.secure.yml: Prometheus and Grafana, behind a password.
# `make cluster-secure-monitoring`, then log in at localhost:3000 as `admin`, with the password in docker/security/metrics.password.

x-http: &http
  environment:
    # The image applies variables in sorted order, so lower case overrides the secure overlay whichever file is last.
    KAFKA_odradek_http_host: 0.0.0.0
    KAFKA_ODRADEK_HTTP_PASSWORD_FILE: /security/metrics.password

x-monitor: &monitor
  restart: unless-stopped
  depends_on:
    monitoring-files:
      condition: service_completed_successfully

services:
  broker-0: *http
  broker-1: *http
  broker-2: *http

  # Prometheus and Grafana run as other users than the brokers, and must not get the brokers' keys.
  monitoring-files:
    image: ${ODRADEK_IMAGE}-secure:${ODRADEK_VERSION}
    pull_policy: never
    restart: "no"
    user: "0"
    network_mode: none
    entrypoint: [install, --mode=644, --target-directory=/monitoring, /security/metrics.password, /security/ca.pem]
    volumes: ["security:/security:ro", "monitoring-files:/monitoring"]
    depends_on:
      certificates:
        condition: service_completed_successfully

  # It has no login, so it listens only on the loopback interface of Grafana's container.
  secure-prometheus:
    <<: *monitor
    image: ${PROMETHEUS_IMAGE}
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.retention.time=7d
      - --web.listen-address=127.0.0.1:9090
    network_mode: service:secure-grafana
    volumes:
      - ./monitoring/prometheus-secure.yml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - monitoring-files:/monitoring:ro
      - prometheus-data:/prometheus

  # It has no volume, because Grafana takes the password only for a new database.
  secure-grafana:
    <<: *monitor
    image: ${GRAFANA_IMAGE}
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /monitoring/metrics.password
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/odradek.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    networks: [cluster]
    extra_hosts: ["prometheus:127.0.0.1"]
    ports: ["127.0.0.1:${GRAFANA_PORT}:3000"]
    volumes:
      - ./monitoring/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./monitoring/grafana/dashboards:/var/lib/grafana/dashboards:ro
      - monitoring-files:/monitoring:ro

volumes:
  monitoring-files: {}
  prometheus-data: {}
