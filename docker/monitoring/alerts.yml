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
