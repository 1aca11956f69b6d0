# Alerting rules that monitor Pharos itself. Add this file to `rule_files`. The rules expect the nodes to be scraped as job `pharos`.
#
# Each `runbook_url` links to the web UI of the node that evaluates the rule, which shows docs/manual/alerts.md. Set --web.external-url if
# browsers cannot reach the nodes by their host names. If a Prometheus server evaluates these rules, replace `{{ $externalURL }}` with
# the URL of a Pharos node.
groups:
  - name: pharos-nodes
    rules:
      - alert: PharosDown
        expr: up{job="pharos"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding to scrapes."
          runbook_url: "{{ $externalURL }}/runbooks#pharosdown"
      - alert: PharosRestarting
        expr: changes(process_start_time_seconds{job="pharos"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in the last 15 minutes."
          runbook_url: "{{ $externalURL }}/runbooks#pharosrestarting"
      - alert: PharosTaskFailing
        expr: increase(pharos_task_restarts_total{job="pharos"}[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "Background task {{ $labels.task }} on {{ $labels.instance }} keeps failing."
          runbook_url: "{{ $externalURL }}/runbooks#pharostaskfailing"
      - alert: PharosConfigReloadFailed
        expr: prometheus_config_last_reload_successful{job="pharos"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to reload its configuration and is still using the previous one."
          runbook_url: "{{ $externalURL }}/runbooks#pharosconfigreloadfailed"
      - alert: PharosConfigDiffers
        expr: max by (job) (pharos_config_hash{job="pharos"}) != min by (job) (pharos_config_hash{job="pharos"})
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Nodes have different configurations."
          runbook_url: "{{ $externalURL }}/runbooks#pharosconfigdiffers"
      - alert: PharosClockWrong
        expr: abs(pharos_clock_ahead_seconds{job="pharos"}) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the cluster's agreed time by {{ $value | humanizeDuration }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharosclockwrong"
      - alert: PharosFewFileDescriptors
        expr: process_open_fds{job="pharos"} / process_max_fds{job="pharos"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its file descriptor limit."
          runbook_url: "{{ $externalURL }}/runbooks#pharosfewfiledescriptors"

  - name: pharos-cluster
    rules:
      - alert: PharosNoMajority
        expr: pharos_raft_elections_barred{job="pharos"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a quorum for {{ $value }} Raft groups and cannot write to them."
          runbook_url: "{{ $externalURL }}/runbooks#pharosnomajority"
      - alert: PharosNodesCannotConnect
        # A pod that is being replaced is no target, so only its new start time shows that it was down.
        expr: >
          rate(pharos_rpc_connects_failed_total{job="pharos"}[5m]) > 0
          unless on (job) (up{job="pharos"} == 0 or changes(process_start_time_seconds{job="pharos"}[5m]) > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot connect to another node."
          runbook_url: "{{ $externalURL }}/runbooks#pharosnodescannotconnect"
      - alert: PharosReplicasStuck
        expr: min by (job) (min_over_time(pharos_meta_moves{job="pharos"}[10m])) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "Replica moves have been in progress for six hours."
          runbook_url: "{{ $externalURL }}/runbooks#pharosreplicasstuck"
      - alert: PharosReplicasDiffer
        # A replica that can be rebuilt differs only for seconds, so the second condition reports it afterwards.
        expr: >
          max by (job) (max_over_time(pharos_controller_diverged_groups{job="pharos"}[5m])) > 0
          or max by (job) (increase(pharos_raft_diverged_replicas_saved_total{job="pharos"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Replicas have applied different writes, so samples may be lost."
          runbook_url: "{{ $externalURL }}/runbooks#pharosreplicasdiffer"
      - alert: PharosCertificateExpires
        expr: |
          (
            pharos_rpc_certificate_authority_expiry_timestamp_seconds{job="pharos"} < pharos_rpc_certificate_expiry_timestamp_seconds{job="pharos"}
            or pharos_rpc_certificate_expiry_timestamp_seconds{job="pharos"}
            or label_replace(pharos_http_certificate_expiry_timestamp_seconds{job="pharos"}, "certificate", "web", "", "")
          ) - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The {{ if $labels.certificate }}web{{ else }}cluster{{ end }} TLS certificate of {{ $labels.instance }}, or its authority, expires in {{ $value | humanizeDuration }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharoscertificateexpires"
      - alert: PharosIdentityExpires
        expr: min by (job, identity) (pharos_auth_identity_expiry_timestamp_seconds{job="pharos"}) < time() + 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The identity {{ $labels.identity }} of auth.yml is valid only until {{ $value | humanizeTimestamp }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharosidentityexpires"
      - alert: PharosCertificateReloadFailed
        expr: pharos_rpc_certificates_last_reload_successful{job="pharos"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to load its new cluster TLS certificate."
          runbook_url: "{{ $externalURL }}/runbooks#pharoscertificatereloadfailed"
      - alert: PharosUpgradeUnfinished
        expr: count by (job) (count by (job, version, revision) (pharos_build_info{job="pharos"})) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Nodes are running {{ $value }} different versions."
          runbook_url: "{{ $externalURL }}/runbooks#pharosupgradeunfinished"

  - name: pharos-storage
    rules:
      - alert: PharosDiskNearlyFull
        expr: pharos_storage_disk_free_bytes{job="pharos"} / pharos_storage_disk_size_bytes{job="pharos"} < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanizePercentage }} of its disk space free."
          runbook_url: "{{ $externalURL }}/runbooks#pharosdisknearlyfull"
      - alert: PharosLogStalled
        # The second condition covers older versions, in which the gauge stays at 0 when the disk is full.
        expr: >
          pharos_log_stalled{job="pharos"} > 0
          or (rate(pharos_raft_proposals_refused_total{job="pharos"}[5m]) > 0 and pharos_storage_disk_free_bytes{job="pharos"} < 128 * 2^20)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its WAL and is rejecting samples. The disk is full or failing."
          runbook_url: "{{ $externalURL }}/runbooks#pharoslogstalled"
      - alert: PharosLogDamaged
        # The third condition covers a restart after which the counter has the same value as before, so increase() is 0.
        expr: >
          pharos_log_damaged_groups{job="pharos"} > 0
          or increase(pharos_log_quarantined_segments_total{job="pharos"}[1h]) > 0
          or (pharos_log_quarantined_segments_total{job="pharos"} > 0 and changes(process_start_time_seconds{job="pharos"}[1h]) > 0)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found corruption in its WAL. Check the disk."
          runbook_url: "{{ $externalURL }}/runbooks#pharoslogdamaged"
      - alert: PharosDataDamaged
        # The third condition covers a restart after which the counter has the same value as before, so increase() is 0.
        expr: >
          pharos_storage_damaged_chunk_files{job="pharos"} > 0
          or increase(pharos_storage_checkpoints_quarantined_total{job="pharos"}[1h]) > 0
          or (pharos_storage_checkpoints_quarantined_total{job="pharos"} > 0 and changes(process_start_time_seconds{job="pharos"}[1h]) > 0)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found corrupt chunk files or checkpoints. Check the disk."
          runbook_url: "{{ $externalURL }}/runbooks#pharosdatadamaged"
      - alert: PharosCheckpointsFailing
        expr: >
          increase(pharos_storage_checkpoints_failed_total{job="pharos"}[15m]) > 0
          or increase(pharos_raft_checkpoints_failed_total{job="pharos"}[15m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write checkpoints. Its WAL keeps growing, and its next startup will take longer."
          runbook_url: "{{ $externalURL }}/runbooks#pharoscheckpointsfailing"
      - alert: PharosObjectStoreFailing
        expr: >
          pharos_object_store_pending_retries{job="pharos"} > 0
          or sum without (operation, outcome) (rate(pharos_object_store_operations_total{job="pharos", outcome="error"}[15m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Object store requests from {{ $labels.instance }} are failing."
          runbook_url: "{{ $externalURL }}/runbooks#pharosobjectstorefailing"
      - alert: PharosShippingBehind
        expr: >
          pharos_storage_unshipped_age_seconds{job="pharos"}
          > (pharos_storage_shipping_interval_seconds{job="pharos"} > 0) + 3 * 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not shipped the samples of the last {{ $value | humanizeDuration }} to the object store."
          runbook_url: "{{ $externalURL }}/runbooks#pharosshippingbehind"
      - alert: PharosStateBackupFailing
        expr: increase(pharos_state_backup_failures_total{job="pharos"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot back up documents and silences to the object store."
          runbook_url: "{{ $externalURL }}/runbooks#pharosstatebackupfailing"
      - alert: PharosDocumentsNotBackedUp
        expr: >
          pharos_state_backup_documents_left_out{job="pharos"} > 0
          and pharos_storage_shipping_interval_seconds{job="pharos"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} leaves {{ $value }} of the documents out of the backup, because it has no key."
          runbook_url: "{{ $externalURL }}/runbooks#pharosdocumentsnotbackedup"
      - alert: PharosSealingFailing
        expr: increase(prometheus_tsdb_compactions_failed_total{job="pharos"}[1h]) > 0
        for: 2h
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is failing to write or compact data files."
          runbook_url: "{{ $externalURL }}/runbooks#pharossealingfailing"
      - alert: PharosStorageWorkStalled
        expr: pharos_storage_stalled_jobs{job="pharos"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot proceed with background work: {{ $labels.work }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharosstorageworkstalled"

  - name: pharos-samples
    rules:
      - alert: PharosOverloaded
        # If the disk is full, PharosLogStalled fires instead.
        expr: rate(pharos_raft_proposals_refused_total{job="pharos"}[5m]) > 0 unless pharos_storage_disk_free_bytes{job="pharos"} < 128 * 2^20
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is overloaded and is rejecting writes."
          runbook_url: "{{ $externalURL }}/runbooks#pharosoverloaded"
      - alert: PharosScrapesNotStored
        expr: rate(pharos_target_scrapes_append_failed_total{job="pharos"}[5m]) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is failing to store scraped samples."
          runbook_url: "{{ $externalURL }}/runbooks#pharosscrapesnotstored"
      - alert: PharosWritesRefused
        expr: |
          sum by (instance, tenant, reason) (rate(pharos_tenant_refused_samples_total{job="pharos"}[5m])) > 0
          or sum by (instance, tenant, reason) (rate(pharos_tenant_refused_requests_total{job="pharos", reason!~"retry_later|expired_identity|not_allowed"}[5m])) > 0
          or sum by (instance, tenant, reason, identity) (rate(pharos_auth_refused_pushes_total{job="pharos"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting pushed samples of tenant {{ $labels.tenant }}{{ with $labels.identity }} from {{ . }}{{ end }}: {{ $labels.reason }}."
          description: "{{ $externalURL }}/tenants names the client and an example series."
          runbook_url: "{{ $externalURL }}/runbooks#pharoswritesrefused"
      - alert: PharosTenantNearLimit
        expr: |
          sum by (job, tenant, limit) (pharos_tenant_limit_usage{job="pharos"})
          / max by (job, tenant, limit) (pharos_tenant_limit{job="pharos"}) >= 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Tenant {{ $labels.tenant }} is using {{ $value | humanizePercentage }} of its limit {{ $labels.limit }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharostenantnearlimit"
      - alert: PharosSeriesLimitReached
        expr: rate(pharos_storage_series_limit_refusals_total{job="pharos"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting new series because a tenant has reached its series limit."
          runbook_url: "{{ $externalURL }}/runbooks#pharosserieslimitreached"
      - alert: PharosNewSeriesRefused
        expr: >
          max by (job, tenant, metric, label) (pharos_memory_offender{job="pharos"})
          and on (job) rate(pharos_memory_refused_samples_total{job="pharos"}[5m]) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Memory is short and new series are refused. The likely cause is the label {{ $labels.label }} of {{ $labels.metric }} in tenant {{ $labels.tenant }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharosnewseriesrefused"
      - alert: PharosRemoteWriteBehind
        # Late samples do not advance the timestamps. The second condition covers them: requests are retried and none succeeds.
        expr: >
          prometheus_remote_storage_queue_highest_timestamp_seconds{job="pharos"}
          - prometheus_remote_storage_queue_highest_sent_timestamp_seconds{job="pharos"} > 300
          or (
            rate(prometheus_remote_storage_samples_retried_total{job="pharos"}[5m])
            + rate(prometheus_remote_storage_histograms_retried_total{job="pharos"}[5m]) > 0
            and rate(prometheus_remote_storage_bytes_total{job="pharos"}[5m]) == 0
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Remote write to {{ $labels.url }} from {{ $labels.instance }} is falling behind."
          runbook_url: "{{ $externalURL }}/runbooks#pharosremotewritebehind"
      - alert: PharosRemoteWriteRefused
        expr: sum by (instance, url) (rate(prometheus_remote_storage_samples_failed_total{job="pharos"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Remote write destination {{ $labels.url }} is rejecting samples from {{ $labels.instance }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharosremotewriterefused"
      - alert: PharosKubernetesObjectsNotApplied
        expr: max by (job, state) (pharos_kubernetes_objects{job="pharos", state=~"rejected|failing"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} objects of the Prometheus Operator are {{ $labels.state }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharoskubernetesobjectsnotapplied"
      - alert: PharosKubernetesUnreadable
        expr: max by (job) (pharos_kubernetes_watches_failing{job="pharos"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Changes to the objects of the Prometheus Operator do not reach the cluster."
          runbook_url: "{{ $externalURL }}/runbooks#pharoskubernetesunreadable"
      - alert: PharosDiscoveryFailing
        # The range is 10m because some mechanisms refresh only every five minutes.
        expr: >
          sum by (instance) (rate(prometheus_sd_refresh_failures_total{job="pharos"}[10m])) > 0
          or sum by (instance) (rate(prometheus_sd_kubernetes_failures_total{job="pharos"}[10m])) > 0
          or sum by (instance) (rate(prometheus_sd_consul_rpc_failures_total{job="pharos"}[10m])) > 0
          or sum by (instance) (rate(prometheus_sd_dns_lookup_failures_total{job="pharos"}[10m])) > 0
          or sum by (instance) (rate(prometheus_sd_file_read_errors_total{job="pharos"}[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Service discovery is failing on {{ $labels.instance }}, which keeps its last known targets."
          runbook_url: "{{ $externalURL }}/runbooks#pharosdiscoveryfailing"

  - name: pharos-queries-and-alerts
    rules:
      - alert: PharosQueriesWait
        expr: prometheus_engine_queries{job="pharos"} >= prometheus_engine_queries_concurrent_max{job="pharos"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has reached its query concurrency limit, so further queries are queued."
          runbook_url: "{{ $externalURL }}/runbooks#pharosquerieswait"
      - alert: PharosQueriesLackMemory
        expr: sum by (instance) (rate(pharos_query_memory_refused_total{job="pharos"}[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queries on {{ $labels.instance }} are failing or waiting because they have reached the memory limit."
          runbook_url: "{{ $externalURL }}/runbooks#pharosquerieslackmemory"
      - alert: PharosRulesFailing
        expr: sum by (instance) (increase(prometheus_rule_evaluation_failures_total{job="pharos"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Rule evaluations are failing on {{ $labels.instance }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharosrulesfailing"
      - alert: PharosRulesLate
        # After a restart, the evaluations of the downtime count as missed.
        expr: |
          sum by (instance, rule_group) (increase(prometheus_rule_group_iterations_missed_total{job="pharos"}[5m])) > 0
          unless on (instance) changes(process_start_time_seconds{job="pharos"}[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Rule group {{ $labels.rule_group }} is missing evaluations because it takes longer than its interval."
          runbook_url: "{{ $externalURL }}/runbooks#pharosruleslate"
      - alert: PharosNotificationsFailing
        # The range is 15m because a notification fails once per `group_interval` (5m by default), and nodes take turns sending it.
        expr: |
          sum by (instance, integration) (rate(alertmanager_notifications_failed_total{job="pharos"}[15m])) > 0
          unless on (instance) pharos_notifications_failing{job="pharos"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is failing to send notifications through {{ $labels.integration }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharosnotificationsfailing"
      - alert: PharosTenantNotificationsFailing
        expr: sum by (job, tenant, integration) (rate(pharos_tenant_notifications_failed_total{job="pharos"}[15m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tenant {{ $labels.tenant }} is failing to send notifications through {{ $labels.integration }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharostenantnotificationsfailing"
      - alert: PharosAlertsDropped
        expr: sum by (instance, alertmanager) (rate(prometheus_notifications_dropped_total{job="pharos"}[5m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is dropping alerts that it cannot send to {{ $labels.alertmanager }}."
          runbook_url: "{{ $externalURL }}/runbooks#pharosalertsdropped"
      - alert: PharosAlertmanagerConfigReloadFailed
        expr: >
          alertmanager_config_last_reload_successful{job="pharos"} == 0
          and alertmanager_config_last_reload_success_timestamp_seconds{job="pharos"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} failed to reload alertmanager.yml and is still using the previous version."
          runbook_url: "{{ $externalURL }}/runbooks#pharosalertmanagerconfigreloadfailed"
