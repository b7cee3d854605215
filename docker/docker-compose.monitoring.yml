# On top of docker-compose.yml: Prometheus and Grafana with a dashboard. `make cluster-monitoring`, then localhost:3000.
# They have no login, so the secure cluster has docker-compose.secure-monitoring.yml instead.

services:
  prometheus:
    image: ${PROMETHEUS_IMAGE}
    restart: unless-stopped
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.retention.time=7d"]
    networks: [cluster]
    ports: ["127.0.0.1:${PROMETHEUS_PORT}:9090"]
    volumes:
      - ./monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus-data:/prometheus

  grafana:
    image: ${GRAFANA_IMAGE}
    restart: unless-stopped
    # Only this machine reaches it, and it shows nothing but figures.
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/odradek.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    networks: [cluster]
    ports: ["127.0.0.1:${GRAFANA_PORT}:3000"]
    volumes:
      - ./monitoring/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./monitoring/grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana-data:/var/lib/grafana

volumes:
  prometheus-data: {}
  grafana-data: {}
