global:
  scrape_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: odradek
    static_configs:
      - targets: ["broker-0:8080", "broker-1:8080", "broker-2:8080"]
  - job_name: odradek-registry
    static_configs:
      - targets: ["registry:8081"]
