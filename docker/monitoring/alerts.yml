# Each runbook_url is a path in the repository. Put the address of your copy before it.
groups:
  # The delays outlast a rolling restart.
  - name: odradek-cluster
    rules:
      - alert: OdradekBrokerMissing
        expr: up{job="odradek"} unless on (job, instance) kafka_server_kafkaserver_brokerstate == 3
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is unreachable or not serving"
          runbook_url: docs/operations/troubleshooting.md#a-broker-is-missing
      - alert: OdradekBrokerRestarting
        expr: changes(process_start_time_seconds{job="odradek"}[15m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps restarting"
          runbook_url: docs/operations/troubleshooting.md#a-broker-is-missing
      - alert: OdradekControllerMissing
        expr: >-
          (count by (job) (up{job="odradek"}) or absent(up{job="odradek"}))
          unless sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The cluster has no controller"
          runbook_url: docs/operations/troubleshooting.md#there-is-no-controller
      - alert: OdradekPartitionsOffline
        expr: sum by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions have no leader"
          runbook_url: docs/operations/storage-recovery.md#a-partition-has-no-leader
      - alert: OdradekPartitionsUnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} refuse writes with acks=all"
          runbook_url: docs/operations/troubleshooting.md#partitions-are-under-replicated
      - alert: OdradekPartitionsUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} have a replica that is not in sync"
          runbook_url: docs/operations/troubleshooting.md#partitions-are-under-replicated
      - alert: OdradekZooKeeperUnreachable
        expr: kafka_server_sessionexpirelistener_connected == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no connection to ZooKeeper"
          runbook_url: docs/operations/lost-zookeeper.md#recovering-from-an-outage
      - alert: OdradekDiskFilling
        expr: 1 - kafka_log_logmanager_usablebytes / kafka_log_logmanager_totalbytes >= 0.85
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          runbook_url: docs/operations/full-disk.md#make-room
      - alert: OdradekDiskFull
        expr: 1 - kafka_log_logmanager_usablebytes / kafka_log_logmanager_totalbytes >= 0.95
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          runbook_url: docs/operations/full-disk.md#make-room
      - alert: OdradekLogDirectoryFull
        expr: kafka_log_logmanager_logdirectoryfull > 0
        labels:
          severity: critical
        annotations:
          summary: "A disk of {{ $labels.instance }} has reached its reserve, and takes no records from producers"
          description: >-
            `odradek cluster health` names the largest topics. A larger volume helps within seconds, deleting a topic in
            about a minute, and a lower retention within six minutes.
          runbook_url: docs/operations/full-disk.md#make-room
      - alert: OdradekLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels:
          severity: critical
        annotations:
          summary: "A log directory of {{ $labels.instance }} has failed"
          runbook_url: docs/operations/storage-recovery.md#a-disk-has-failed
      - alert: OdradekCertificateExpiring
        expr: kafka_server_certificateexpiry_secondsleft < 30 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} has less than 30 days left"
          runbook_url: docs/security/tls.md#replacing-a-certificate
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
          description: They are in .salvaged files, which the broker's log names.
          runbook_url: docs/operations/storage-recovery.md#records-were-set-aside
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
          runbook_url: docs/operations/storage-recovery.md#records-are-damaged
      - alert: OdradekDamageUnrepaired
        expr: kafka_log_logscrubber_damagedranges > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has damaged records that no copy has repaired"
          description: '`odradek cluster health` names the offsets.'
          runbook_url: docs/operations/storage-recovery.md#records-are-damaged
      - alert: OdradekLogDirectoryStalled
        expr: kafka_log_logmanager_stalledlogdirectorycount > 0
        labels:
          severity: critical
        annotations:
          summary: "A log directory of {{ $labels.instance }} does not respond"
          description: The broker's /health/ready names the call that hangs.
          runbook_url: docs/operations/storage-recovery.md#a-disk-hangs
  - name: odradek-copies
    rules:
      - alert: OdradekStandbyBehind
        # This also holds while the command is stopped or keeps restarting.
        expr: up{job="odradek-standby"} unless on (job, instance) odradek_standby_age_seconds{part="records"} < 60
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The standby of {{ $labels.instance }} is over a minute behind, or is not being followed"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
      - alert: OdradekStandbyOutdated
        expr: odradek_standby_age_seconds{part!="records"} > 300
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The standby of {{ $labels.instance }} has outdated {{ $labels.part }}"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
      - alert: OdradekStandbyTopicFailed
        expr: count by (job, instance) (odradek_standby_topic_failed unless odradek_standby_topic_stale) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not copy {{ $value }} topics to the standby"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
      - alert: OdradekStandbyTopicStale
        expr: odradek_standby_topic_stale > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The standby of {{ $labels.instance }} has a stale copy; run odradek migrate --once --reclaim --topic {{ $labels.topic }}"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
      - alert: OdradekStandbyCopyingAfresh
        expr: count by (job, instance) (odradek_standby_topic_afresh) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The standby of {{ $labels.instance }} has only a part of {{ $value }} topics"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
      - alert: OdradekStandbyLacking
        expr: odradek_standby_lacks > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A switch to the standby of {{ $labels.instance }} would lack: {{ $labels.what }}"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
      - alert: OdradekBackupFailed
        expr: odradek_backup_failed > 0
        labels:
          severity: warning
        annotations:
          summary: "The last run of the backup {{ $labels.backup }} on {{ $labels.instance }} has failed"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
      - alert: OdradekBackupOld
        expr: time() - odradek_backup_last_whole_run_timestamp_seconds > 6 * 3600
        labels:
          severity: critical
        annotations:
          summary: "The backup {{ $labels.backup }} on {{ $labels.instance }} has no whole run of the last six hours"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
      - alert: OdradekBackupUnknown
        expr: up{job="odradek-backup"} unless on (job, instance) odradek_backup_last_whole_run_timestamp_seconds
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is unreachable, or reports no backup"
          runbook_url: docs/monitoring/standby-and-backups.md#alerts
  # The windows of a few minutes bridge the gaps of a rebalance, and of a coordinator's move to another broker.
  - name: odradek-groups
    rules:
      - alert: OdradekConsumerStuck
        # Ten minutes in the expression, and five in the delay. A lag of 1 is usually the marker of the last transaction.
        expr: >-
          max without (instance) (max_over_time(kafka_consumergroup_lag{job="odradek"}[2m]))
          > (max without (instance) (max_over_time(kafka_consumergroup_lag[2m] offset 10m)) > 1)
          and max without (instance) (max_over_time(kafka_consumergroup_current_offset[10m]))
          == min without (instance) (min_over_time(kafka_consumergroup_current_offset[10m]))
          and max without (instance) (max_over_time(odradek_consumergroup_assigned[10m])) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} makes no progress in {{ $labels.topic }}-{{ $labels.partition }}"
          runbook_url: docs/operations/stuck-consumer.md#find-the-record
      - alert: OdradekGroupStopped
        # A service has had members for most of the last day, and has seldom been without them for ten minutes.
        # A nightly job fails the first test, an hourly one the second, and an abandoned group soon fails the first.
        expr: >-
          sum without (topic, partition) (max without (instance) (max_over_time(kafka_consumergroup_lag{job="odradek"}[2m])))
          > 1 + sum without (topic, partition) (min without (instance) (min_over_time(kafka_consumergroup_lag[1h])))
          and max without (instance) (max_over_time(kafka_consumergroup_members[10m])) == 0
          and avg_over_time((max without (instance) (max_over_time(kafka_consumergroup_members[10m])) > bool 0)[1d:5m]) > 0.5
          and changes((max without (instance) (max_over_time(kafka_consumergroup_members[10m])) > bool 0)[1d:5m]) < 6
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} has no members any more, and its lag has grown to {{ $value }}"
          runbook_url: docs/monitoring/metrics.md#a-group-has-stopped
      - alert: OdradekGroupRebalancing
        # A rolling deployment takes up to four generations for each member, however long it lasts.
        # A scheduled job also joins and leaves again and again, so a group that becomes empty needs a stuck partition.
        expr: >-
          max without (instance) (last_over_time(odradek_consumergroup_generation{job="odradek"}[2m]))
          - min without (instance) (min_over_time(odradek_consumergroup_generation[2h]))
          > 10 + 5 * max without (instance) (max_over_time(kafka_consumergroup_members[2h]))
          and max without (instance) (max_over_time(odradek_consumergroup_generation[8m]))
          > min without (instance) (min_over_time(odradek_consumergroup_generation[8m]))
          unless (
          min without (instance) (min_over_time(kafka_consumergroup_members[10m])) == 0
          and max without (instance, topic, partition) (max_over_time(kafka_consumergroup_lag[2m]))
          unless ignoring (topic, partition) (
          min without (instance) (min_over_time(kafka_consumergroup_lag[10m])) > 1
          and max without (instance) (max_over_time(kafka_consumergroup_current_offset[10m]))
          == min without (instance) (min_over_time(kafka_consumergroup_current_offset[10m]))))
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} has rebalanced {{ $value }} times in two hours, and goes on"
          runbook_url: docs/operations/troubleshooting.md#a-group-keeps-rebalancing
  - name: odradek-registry
    rules:
      - alert: SchemaRegistryDown
        expr: up{job="odradek-registry"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The schema registry at {{ $labels.instance }} does not respond."
          runbook_url: docs/registry/operations.md#alerts
      - alert: SchemaRegistryTopicUnhealthy
        expr: odradek_registry_topic_healthy == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The topic of {{ $labels.instance }} is lost, unreadable or not compacted. Read its log before a restart."
          runbook_url: docs/registry/operations.md#alerts
      - alert: SchemaRegistryFailing
        expr: sum by (instance) (rate(odradek_registry_requests_total{status=~"5.."}[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The schema registry at {{ $labels.instance }} keeps responding with server errors."
          runbook_url: docs/registry/operations.md#alerts
