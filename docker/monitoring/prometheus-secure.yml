global:
  scrape_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: odradek
    basic_auth:
      username: prometheus
      password_file: /monitoring/metrics.password
    static_configs:
      - targets: ["broker-0:8080", "broker-1:8080", "broker-2:8080"]
  - job_name: odradek-registry
    scheme: https
    tls_config:
      ca_file: /monitoring/ca.pem
    static_configs:
      - targets: ["registry:8081"]
