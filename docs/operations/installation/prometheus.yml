global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - odradek-alerts.yml

scrape_configs:
  - job_name: odradek
    basic_auth:
      username: prometheus
      password_file: /etc/prometheus/odradek.password
    static_configs:
      - targets: ["${ADDRESS0}:8080", "${ADDRESS1}:8080", "${ADDRESS2}:8080"]
