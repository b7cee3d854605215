groups:
  - name: odradek
    rules:
      - alert: OdradekRecordsSetAside
        # A replica usually sets records aside right after its start, before a scrape has seen the counter at 0.
        expr: >-
          kafka_server_replicamanager_recordssetaside_total > 0
          and (increase(kafka_server_replicamanager_recordssetaside_total[1h]) > 0
          or time() - process_start_time_seconds < 3600)
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has given up committed records"
          description: They are in .salvaged files, which the broker's log names. See "Storage recovery" in the manual.
      - alert: OdradekDamageFound
        expr: >-
          kafka_log_logscrubber_damagedrangesfound_total > 0
          and (increase(kafka_log_logscrubber_damagedrangesfound_total[1h]) > 0
          or time() - process_start_time_seconds < 3600)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found damaged records"
          description: Its log names the partition. Check its disk, even if the other replicas have repaired them.
      - alert: OdradekDamageUnrepaired
        expr: kafka_log_logscrubber_damagedranges > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has damaged records that no copy has repaired"
          description: '`odradek cluster health` names the offsets. See "Storage recovery" in the manual.'
      - alert: OdradekLogDirectoryStalled
        expr: kafka_log_logmanager_stalledlogdirectorycount > 0
        labels:
          severity: critical
        annotations:
          summary: "A log directory of {{ $labels.instance }} does not respond"
          description: The broker's /health/ready names the call that hangs. See "A disk that hangs" in the manual.
  - name: odradek-registry
    rules:
      - alert: SchemaRegistryDown
        expr: up{job="odradek-registry"} == 0
        for: 2m
        annotations:
          summary: "The schema registry at {{ $labels.instance }} does not respond."
      - alert: SchemaRegistryTopicUnhealthy
        expr: odradek_registry_topic_healthy == 0
        for: 1m
        annotations:
          summary: "The topic of {{ $labels.instance }} is lost, unreadable or not compacted. Read its log before a restart."
      - alert: SchemaRegistryFailing
        expr: sum by (instance) (rate(odradek_registry_requests_total{status=~"5.."}[2m])) > 0
        for: 5m
        annotations:
          summary: "The schema registry at {{ $labels.instance }} keeps responding with server errors."
