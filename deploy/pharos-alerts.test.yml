# Unit tests for every alert in pharos-alerts.yml. Run them with: pharos test rules deploy/pharos-alerts.test.yml
# `$externalURL` is empty in tests that do not set `external_url`.
rule_files: [pharos-alerts.yml]
evaluation_interval: 15m

tests:
  - name: PharosDown
    external_url: https://pharos.example.org/prefix
    interval: 1m
    input_series:
      - {series: 'up{job="pharos", instance="a"}', values: '1x5 0x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosDown
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a is not responding to scrapes."
              runbook_url: https://pharos.example.org/prefix/runbooks#pharosdown
  - name: PharosRestarting
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="pharos", instance="a"}', values: '0x20 100 200 300x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosRestarting
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a restarted 3 times in the last 15 minutes."
              runbook_url: /runbooks#pharosrestarting
  - name: PharosTaskFailing
    interval: 1m
    input_series:
      - {series: 'pharos_task_restarts_total{job="pharos", instance="a", task="seal"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosTaskFailing
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", task: "seal", severity: "warning"}
            exp_annotations:
              summary: "Background task seal on a keeps failing."
              runbook_url: /runbooks#pharostaskfailing
  - name: PharosConfigReloadFailed
    interval: 1m
    input_series:
      - {series: 'prometheus_config_last_reload_successful{job="pharos", instance="a"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosConfigReloadFailed
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a failed to reload its configuration and is still using the previous one."
              runbook_url: /runbooks#pharosconfigreloadfailed
  - name: PharosConfigDiffers
    interval: 1m
    input_series:
      - {series: 'pharos_config_hash{job="pharos", instance="a"}', values: '7x120'}
      - {series: 'pharos_config_hash{job="pharos", instance="b"}', values: '8x120'}
    alert_rule_test:
      - eval_time: 60m
        alertname: PharosConfigDiffers
        exp_alerts:
          - exp_labels: {job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "Nodes have different configurations."
              runbook_url: /runbooks#pharosconfigdiffers
  - name: PharosClockWrong
    interval: 1m
    input_series:
      - {series: 'pharos_clock_ahead_seconds{job="pharos", instance="a"}', values: '-30x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosClockWrong
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "The clock of a differs from the cluster's agreed time by 30s."
              runbook_url: /runbooks#pharosclockwrong
  - name: PharosFewFileDescriptors
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="pharos", instance="a"}', values: '900x60'}
      - {series: 'process_max_fds{job="pharos", instance="a"}', values: '1000x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosFewFileDescriptors
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a is using 90% of its file descriptor limit."
              runbook_url: /runbooks#pharosfewfiledescriptors
  - name: PharosNoMajority
    interval: 1m
    input_series:
      - {series: 'pharos_raft_elections_barred{job="pharos", instance="a"}', values: '24x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosNoMajority
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a cannot reach a quorum for 24 Raft groups and cannot write to them."
              runbook_url: /runbooks#pharosnomajority
  - name: PharosNodesCannotConnect
    interval: 1m
    input_series:
      - {series: 'pharos_rpc_connects_failed_total{job="pharos", instance="a"}', values: '0+1x600'}
      - {series: 'up{job="pharos", instance="a"}', values: '1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosNodesCannotConnect
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a cannot connect to another node."
              runbook_url: /runbooks#pharosnodescannotconnect
  - name: A long rolling restart on Kubernetes is no failure of the network, but failures that outlast it are
    interval: 1m
    input_series:
      - {series: 'pharos_rpc_connects_failed_total{job="pharos", instance="a"}', values: '0+1x600'}
      - {series: 'up{job="pharos", instance="a"}', values: '1x600'}
      - {series: 'process_start_time_seconds{job="pharos", instance="b"}', values: '0x3 stale 300x600'}
      - {series: 'process_start_time_seconds{job="pharos", instance="c"}', values: '0x13 stale 900x600'}
      - {series: 'process_start_time_seconds{job="pharos", instance="d"}', values: '0x23 stale 1500x600'}
    alert_rule_test:
      - {eval_time: 35m, alertname: PharosNodesCannotConnect, exp_alerts: []}
      - eval_time: 45m
        alertname: PharosNodesCannotConnect
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a cannot connect to another node."
              runbook_url: /runbooks#pharosnodescannotconnect
  - name: PharosReplicasStuck
    interval: 1m
    input_series:
      - {series: 'pharos_meta_moves{job="pharos", instance="a"}', values: '2x600'}
    alert_rule_test:
      - eval_time: 7h
        alertname: PharosReplicasStuck
        exp_alerts:
          - exp_labels: {job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "Replica moves have been in progress for six hours."
              runbook_url: /runbooks#pharosreplicasstuck
  - name: PharosReplicasDiffer
    interval: 1m
    input_series:
      - {series: 'pharos_controller_diverged_groups{job="pharos", instance="a"}', values: '0x9 1x9 0x180'}
      - {series: 'pharos_raft_diverged_replicas_saved_total{job="pharos", instance="b"}', values: '0x59 1x140'}
    alert_rule_test:
      - eval_time: 15m
        alertname: PharosReplicasDiffer
        exp_alerts:
          - exp_labels: {job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "Replicas have applied different writes, so samples may be lost."
              runbook_url: /runbooks#pharosreplicasdiffer
      - eval_time: 40m
        alertname: PharosReplicasDiffer
        exp_alerts: []
      - eval_time: 90m
        alertname: PharosReplicasDiffer
        exp_alerts:
          - exp_labels: {job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "Replicas have applied different writes, so samples may be lost."
              runbook_url: /runbooks#pharosreplicasdiffer
      - eval_time: 3h
        alertname: PharosReplicasDiffer
        exp_alerts: []
  - name: PharosCertificateExpires
    interval: 1m
    input_series:
      - {series: 'pharos_rpc_certificate_expiry_timestamp_seconds{job="pharos", instance="a"}', values: '88200x60'}
      - {series: 'pharos_rpc_certificate_expiry_timestamp_seconds{job="pharos", instance="b"}', values: '9000000x60'}
      - {series: 'pharos_rpc_certificate_authority_expiry_timestamp_seconds{job="pharos", instance="b"}', values: '174600x60'}
      - {series: 'pharos_http_certificate_expiry_timestamp_seconds{job="pharos", instance="a"}', values: '261000x60'}
      - {series: 'pharos_http_certificate_expiry_timestamp_seconds{job="pharos", instance="b"}', values: '9000000x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosCertificateExpires
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "The cluster TLS certificate of a, or its authority, expires in 1d 0h 0m 0s."
              runbook_url: /runbooks#pharoscertificateexpires
          - exp_labels: {instance: "b", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "The cluster TLS certificate of b, or its authority, expires in 2d 0h 0m 0s."
              runbook_url: /runbooks#pharoscertificateexpires
          - exp_labels: {certificate: "web", instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "The web TLS certificate of a, or its authority, expires in 3d 0h 0m 0s."
              runbook_url: /runbooks#pharoscertificateexpires
  - name: PharosIdentityExpires
    interval: 1m
    input_series:
      - {series: 'pharos_auth_identity_expiry_timestamp_seconds{job="pharos", instance="a", identity="soon"}', values: '86400x60'}
      - {series: 'pharos_auth_identity_expiry_timestamp_seconds{job="pharos", instance="b", identity="soon"}', values: '86400x60'}
      - {series: 'pharos_auth_identity_expiry_timestamp_seconds{job="pharos", instance="a", identity="late"}', values: '9000000x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosIdentityExpires
        exp_alerts:
          - exp_labels: {identity: "soon", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "The identity soon of auth.yml is valid only until 1970-01-02 00:00:00 +0000 UTC."
              runbook_url: /runbooks#pharosidentityexpires
  - name: PharosCertificateReloadFailed
    interval: 1m
    input_series:
      - {series: 'pharos_rpc_certificates_last_reload_successful{job="pharos", instance="a"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosCertificateReloadFailed
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a failed to load its new cluster TLS certificate."
              runbook_url: /runbooks#pharoscertificatereloadfailed
  - name: PharosUpgradeUnfinished
    interval: 1m
    input_series:
      - {series: 'pharos_build_info{job="pharos", instance="a", version="1"}', values: '1x1600'}
      - {series: 'pharos_build_info{job="pharos", instance="b", version="2"}', values: '1x1600'}
    alert_rule_test:
      - eval_time: 25h
        alertname: PharosUpgradeUnfinished
        exp_alerts:
          - exp_labels: {job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "Nodes are running 2 different versions."
              runbook_url: /runbooks#pharosupgradeunfinished
  - name: PharosDiskNearlyFull
    interval: 1m
    input_series:
      - {series: 'pharos_storage_disk_free_bytes{job="pharos", instance="a"}', values: '5x60'}
      - {series: 'pharos_storage_disk_size_bytes{job="pharos", instance="a"}', values: '100x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosDiskNearlyFull
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a has only 5% of its disk space free."
              runbook_url: /runbooks#pharosdisknearlyfull
  - name: PharosLogStalled
    interval: 1m
    input_series:
      - {series: 'pharos_log_stalled{job="pharos", instance="a"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosLogStalled
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a cannot write its WAL and is rejecting samples. The disk is full or failing."
              runbook_url: /runbooks#pharoslogstalled
  - name: a full disk stalls the WAL and does not count as overload
    interval: 1m
    input_series:
      - {series: 'pharos_log_stalled{job="pharos", instance="a"}', values: '0x60'}
      - {series: 'pharos_raft_proposals_refused_total{job="pharos", instance="a"}', values: '0+1x60'}
      - {series: 'pharos_storage_disk_free_bytes{job="pharos", instance="a"}', values: '4096x60'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosLogStalled
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a cannot write its WAL and is rejecting samples. The disk is full or failing."
              runbook_url: /runbooks#pharoslogstalled
      - eval_time: 45m
        alertname: PharosOverloaded
        exp_alerts: []
  - name: PharosLogDamaged
    interval: 1m
    input_series:
      - {series: 'pharos_log_damaged_groups{job="pharos", instance="a"}', values: '1x60'}
      - {series: 'pharos_log_quarantined_segments_total{job="pharos", instance="b"}', values: '0x5 1x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosLogDamaged
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a found corruption in its WAL. Check the disk."
              runbook_url: /runbooks#pharoslogdamaged
          - exp_labels: {instance: "b", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "b found corruption in its WAL. Check the disk."
              runbook_url: /runbooks#pharoslogdamaged
  - name: PharosDataDamaged
    interval: 1m
    input_series:
      - {series: 'pharos_storage_checkpoints_quarantined_total{job="pharos", instance="a"}', values: '0x5 1x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosDataDamaged
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a found corrupt chunk files or checkpoints. Check the disk."
              runbook_url: /runbooks#pharosdatadamaged
  - name: corruption counters have the same value as before a restart
    interval: 1m
    input_series:
      - {series: 'pharos_log_quarantined_segments_total{job="pharos", instance="a"}', values: '1x60'}
      - {series: 'pharos_storage_checkpoints_quarantined_total{job="pharos", instance="a"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="pharos", instance="a"}', values: '0x20 1200x40'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosLogDamaged
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a found corruption in its WAL. Check the disk."
              runbook_url: /runbooks#pharoslogdamaged
      - eval_time: 30m
        alertname: PharosDataDamaged
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a found corrupt chunk files or checkpoints. Check the disk."
              runbook_url: /runbooks#pharosdatadamaged
  - name: PharosCheckpointsFailing
    interval: 1m
    input_series:
      - {series: 'pharos_storage_checkpoints_failed_total{job="pharos", instance="a"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 60m
        alertname: PharosCheckpointsFailing
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a cannot write checkpoints. Its WAL keeps growing, and its next startup will take longer."
              runbook_url: /runbooks#pharoscheckpointsfailing
  - name: PharosObjectStoreFailing
    interval: 1m
    input_series:
      - {series: 'pharos_object_store_pending_retries{job="pharos", instance="a"}', values: '3x100'}
    alert_rule_test:
      - eval_time: 75m
        alertname: PharosObjectStoreFailing
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "Object store requests from a are failing."
              runbook_url: /runbooks#pharosobjectstorefailing
  - name: the object store is unreachable
    interval: 1m
    input_series:
      - {series: 'pharos_object_store_pending_retries{job="pharos", instance="a"}', values: '0x100'}
      - {series: 'pharos_object_store_operations_total{job="pharos", instance="a", operation="put", outcome="error"}', values: '0+1x100'}
    alert_rule_test:
      - eval_time: 90m
        alertname: PharosObjectStoreFailing
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "Object store requests from a are failing."
              runbook_url: /runbooks#pharosobjectstorefailing
  - name: PharosShippingBehind
    interval: 1m
    input_series:
      - {series: 'pharos_storage_unshipped_age_seconds{job="pharos", instance="a"}', values: '0+60x40'}
      - {series: 'pharos_storage_shipping_interval_seconds{job="pharos", instance="a"}', values: '120x40'}
      - {series: 'pharos_storage_unshipped_age_seconds{job="pharos", instance="off"}', values: '7200x40'}
      - {series: 'pharos_storage_shipping_interval_seconds{job="pharos", instance="off"}', values: '0x40'}
      - {series: 'pharos_storage_unshipped_age_seconds{job="pharos", instance="hourly"}', values: '0+60x40'}
      - {series: 'pharos_storage_shipping_interval_seconds{job="pharos", instance="hourly"}', values: '3600x40'}
    alert_rule_test:
      - eval_time: 15m
        alertname: PharosShippingBehind
        exp_alerts: []
      - eval_time: 30m
        alertname: PharosShippingBehind
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a has not shipped the samples of the last 30m 0s to the object store."
              runbook_url: /runbooks#pharosshippingbehind
  - name: PharosStateBackupFailing
    interval: 1m
    input_series:
      - {series: 'pharos_state_backup_failures_total{job="pharos", instance="a"}', values: '0+10x40'}
      - {series: 'pharos_state_backup_failures_total{job="pharos", instance="once"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: PharosStateBackupFailing
        exp_alerts: []
      - eval_time: 30m
        alertname: PharosStateBackupFailing
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a cannot back up documents and silences to the object store."
              runbook_url: /runbooks#pharosstatebackupfailing
  - name: PharosDocumentsNotBackedUp
    interval: 1m
    input_series:
      - {series: 'pharos_state_backup_documents_left_out{job="pharos", instance="a"}', values: '2x100'}
      - {series: 'pharos_storage_shipping_interval_seconds{job="pharos", instance="a"}', values: '120x100'}
      - {series: 'pharos_state_backup_documents_left_out{job="pharos", instance="own-disk"}', values: '2x100'}
      - {series: 'pharos_storage_shipping_interval_seconds{job="pharos", instance="own-disk"}', values: '0x100'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosDocumentsNotBackedUp
        exp_alerts: []
      - eval_time: 90m
        alertname: PharosDocumentsNotBackedUp
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a leaves 2 of the documents out of the backup, because it has no key."
              runbook_url: /runbooks#pharosdocumentsnotbackedup
  - name: PharosSealingFailing
    interval: 1m
    input_series:
      - {series: 'prometheus_tsdb_compactions_failed_total{job="pharos", instance="a"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 4h
        alertname: PharosSealingFailing
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a is failing to write or compact data files."
              runbook_url: /runbooks#pharossealingfailing
  - name: PharosStorageWorkStalled
    interval: 1m
    input_series:
      - {series: 'pharos_storage_stalled_jobs{job="pharos", instance="a", work="downsampling"}', values: '1x60'}
      - {series: 'pharos_storage_stalled_jobs{job="pharos", instance="a", work="sealing"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: PharosStorageWorkStalled
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning", work: "downsampling"}
            exp_annotations:
              summary: "a cannot proceed with background work: downsampling."
              runbook_url: /runbooks#pharosstorageworkstalled
  - name: PharosOverloaded
    interval: 1m
    input_series:
      - {series: 'pharos_raft_proposals_refused_total{job="pharos", instance="a"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosOverloaded
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a is overloaded and is rejecting writes."
              runbook_url: /runbooks#pharosoverloaded
  - name: PharosScrapesNotStored
    interval: 1m
    input_series:
      - {series: 'pharos_target_scrapes_append_failed_total{job="pharos", instance="a"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosScrapesNotStored
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a is failing to store scraped samples."
              runbook_url: /runbooks#pharosscrapesnotstored
  - name: PharosWritesRefused
    interval: 1m
    input_series:
      - {series: 'pharos_tenant_refused_samples_total{job="pharos", instance="a", tenant="t", reason="too_old"}', values: '0+1x600'}
      - {series: 'pharos_tenant_refused_requests_total{job="pharos", instance="a", tenant="u", reason="rate_limit"}', values: '0+1x600'}
      - {series: 'pharos_tenant_refused_requests_total{job="pharos", instance="a", tenant="u", reason="retry_later"}', values: '0+1x600'}
      - {series: 'pharos_tenant_refused_requests_total{job="pharos", instance="a", tenant="u", reason="expired_identity"}', values: '0+1x600'}
      - {series: 'pharos_auth_refused_pushes_total{job="pharos", instance="a", tenant="u", reason="expired_identity", identity="i"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosWritesRefused
        exp_alerts:
          - exp_labels: {instance: "a", tenant: "t", reason: "too_old", severity: "warning"}
            exp_annotations:
              summary: "a is rejecting pushed samples of tenant t: too_old."
              description: /tenants names the client and an example series.
              runbook_url: /runbooks#pharoswritesrefused
          - exp_labels: {instance: "a", tenant: "u", reason: "rate_limit", severity: "warning"}
            exp_annotations:
              summary: "a is rejecting pushed samples of tenant u: rate_limit."
              description: /tenants names the client and an example series.
              runbook_url: /runbooks#pharoswritesrefused
          - exp_labels: {identity: "i", instance: "a", tenant: "u", reason: "expired_identity", severity: "warning"}
            exp_annotations:
              summary: "a is rejecting pushed samples of tenant u from i: expired_identity."
              description: /tenants names the client and an example series.
              runbook_url: /runbooks#pharoswritesrefused
  - name: PharosTenantNearLimit
    interval: 1m
    input_series:
      - {series: 'pharos_tenant_limit{job="pharos", instance="a", tenant="t", limit="ingestion_rate"}', values: '100x60'}
      - {series: 'pharos_tenant_limit{job="pharos", instance="b", tenant="t", limit="ingestion_rate"}', values: '100x60'}
      - {series: 'pharos_tenant_limit_usage{job="pharos", instance="a", tenant="t", limit="ingestion_rate"}', values: '40x60'}
      - {series: 'pharos_tenant_limit_usage{job="pharos", instance="b", tenant="t", limit="ingestion_rate"}', values: '39x20 45x40'}
    alert_rule_test:
      - eval_time: 20m
        alertname: PharosTenantNearLimit
      - eval_time: 45m
        alertname: PharosTenantNearLimit
        exp_alerts:
          - exp_labels: {job: "pharos", tenant: "t", limit: "ingestion_rate", severity: "warning"}
            exp_annotations:
              summary: "Tenant t is using 85% of its limit ingestion_rate."
              runbook_url: /runbooks#pharostenantnearlimit
  - name: PharosSeriesLimitReached
    interval: 1m
    input_series:
      - {series: 'pharos_storage_series_limit_refusals_total{job="pharos", instance="a"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosSeriesLimitReached
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a is rejecting new series because a tenant has reached its series limit."
              runbook_url: /runbooks#pharosserieslimitreached
  - name: PharosNewSeriesRefused
    interval: 1m
    input_series:
      - {series: 'pharos_memory_offender{job="pharos", instance="a", tenant="t", metric="requests_total", label="id"}', values: '1x90'}
      - {series: 'pharos_memory_offender{job="pharos", instance="b", tenant="t", metric="requests_total", label="id"}', values: '1x90'}
      - {series: 'pharos_memory_refused_samples_total{job="pharos", instance="b", scope="metric"}', values: '0+1x50 50x40'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosNewSeriesRefused
        exp_alerts:
          - exp_labels: {job: "pharos", tenant: "t", metric: "requests_total", label: "id", severity: "critical"}
            exp_annotations:
              summary: "Memory is short and new series are refused. The likely cause is the label id of requests_total in tenant t."
              runbook_url: /runbooks#pharosnewseriesrefused
      - eval_time: 75m
        alertname: PharosNewSeriesRefused
        exp_alerts: []
  - name: PharosRemoteWriteBehind
    interval: 1m
    input_series:
      - {series: 'prometheus_remote_storage_queue_highest_timestamp_seconds{job="pharos", instance="a", remote_name="r", url="u"}', values: '1000+60x600'}
      - {series: 'prometheus_remote_storage_queue_highest_sent_timestamp_seconds{job="pharos", instance="a", remote_name="r", url="u"}', values: '100x600'}
    alert_rule_test:
      - eval_time: 20m
        alertname: PharosRemoteWriteBehind
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", remote_name: "r", url: "u", severity: "warning"}
            exp_annotations:
              summary: "Remote write to u from a is falling behind."
              runbook_url: /runbooks#pharosremotewritebehind
  - name: only late samples arrive, and the destination accepts none
    interval: 1m
    input_series:
      - {series: 'prometheus_remote_storage_queue_highest_timestamp_seconds{job="pharos", instance="floats", remote_name="r", url="u"}', values: '1000+60x60'}
      - {series: 'prometheus_remote_storage_queue_highest_sent_timestamp_seconds{job="pharos", instance="floats", remote_name="r", url="u"}', values: '20000x60'}
      - {series: 'prometheus_remote_storage_samples_retried_total{job="pharos", instance="floats", remote_name="r", url="u"}', values: '0+100x60'}
      - {series: 'prometheus_remote_storage_histograms_retried_total{job="pharos", instance="floats", remote_name="r", url="u"}', values: '0x60'}
      - {series: 'prometheus_remote_storage_bytes_total{job="pharos", instance="floats", remote_name="r", url="u"}', values: '500x60'}
      - {series: 'prometheus_remote_storage_queue_highest_timestamp_seconds{job="pharos", instance="histograms", remote_name="r", url="u"}', values: '1000+60x60'}
      - {series: 'prometheus_remote_storage_queue_highest_sent_timestamp_seconds{job="pharos", instance="histograms", remote_name="r", url="u"}', values: '20000x60'}
      - {series: 'prometheus_remote_storage_samples_retried_total{job="pharos", instance="histograms", remote_name="r", url="u"}', values: '0x60'}
      - {series: 'prometheus_remote_storage_histograms_retried_total{job="pharos", instance="histograms", remote_name="r", url="u"}', values: '0+100x60'}
      - {series: 'prometheus_remote_storage_bytes_total{job="pharos", instance="histograms", remote_name="r", url="u"}', values: '500x60'}
      # Some requests fail and others succeed.
      - {series: 'prometheus_remote_storage_queue_highest_timestamp_seconds{job="pharos", instance="flaky", remote_name="r", url="u"}', values: '1000+60x60'}
      - {series: 'prometheus_remote_storage_queue_highest_sent_timestamp_seconds{job="pharos", instance="flaky", remote_name="r", url="u"}', values: '20000x60'}
      - {series: 'prometheus_remote_storage_samples_retried_total{job="pharos", instance="flaky", remote_name="r", url="u"}', values: '0+100x60'}
      - {series: 'prometheus_remote_storage_histograms_retried_total{job="pharos", instance="flaky", remote_name="r", url="u"}', values: '0x60'}
      - {series: 'prometheus_remote_storage_bytes_total{job="pharos", instance="flaky", remote_name="r", url="u"}', values: '0+500x60'}
      # There is nothing to send.
      - {series: 'prometheus_remote_storage_queue_highest_timestamp_seconds{job="pharos", instance="idle", remote_name="r", url="u"}', values: '1000+60x60'}
      - {series: 'prometheus_remote_storage_queue_highest_sent_timestamp_seconds{job="pharos", instance="idle", remote_name="r", url="u"}', values: '20000x60'}
      - {series: 'prometheus_remote_storage_samples_retried_total{job="pharos", instance="idle", remote_name="r", url="u"}', values: '100x60'}
      - {series: 'prometheus_remote_storage_histograms_retried_total{job="pharos", instance="idle", remote_name="r", url="u"}', values: '0x60'}
      - {series: 'prometheus_remote_storage_bytes_total{job="pharos", instance="idle", remote_name="r", url="u"}', values: '500x60'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosRemoteWriteBehind
        exp_alerts:
          - exp_labels: {instance: "floats", job: "pharos", remote_name: "r", url: "u", severity: "warning"}
            exp_annotations:
              summary: "Remote write to u from floats is falling behind."
              runbook_url: /runbooks#pharosremotewritebehind
          - exp_labels: {instance: "histograms", job: "pharos", remote_name: "r", url: "u", severity: "warning"}
            exp_annotations:
              summary: "Remote write to u from histograms is falling behind."
              runbook_url: /runbooks#pharosremotewritebehind
  - name: PharosRemoteWriteRefused
    interval: 1m
    input_series:
      - {series: 'prometheus_remote_storage_samples_failed_total{job="pharos", instance="a", url="u"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosRemoteWriteRefused
        exp_alerts:
          - exp_labels: {instance: "a", url: "u", severity: "warning"}
            exp_annotations:
              summary: "Remote write destination u is rejecting samples from a."
              runbook_url: /runbooks#pharosremotewriterefused
  - name: PharosKubernetesObjectsNotApplied
    interval: 1m
    input_series:
      - {series: 'pharos_kubernetes_objects{job="pharos", instance="a", state="rejected"}', values: '2x60'}
      - {series: 'pharos_kubernetes_objects{job="pharos", instance="b", state="rejected"}', values: '2x60'}
      - {series: 'pharos_kubernetes_objects{job="pharos", instance="a", state="not_selected"}', values: '9x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosKubernetesObjectsNotApplied
        exp_alerts:
          - exp_labels: {job: "pharos", state: "rejected", severity: "warning"}
            exp_annotations:
              summary: "2 objects of the Prometheus Operator are rejected."
              runbook_url: /runbooks#pharoskubernetesobjectsnotapplied
  - name: PharosKubernetesUnreadable
    interval: 1m
    input_series:
      - {series: 'pharos_kubernetes_watches_failing{job="pharos", instance="a"}', values: '7x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosKubernetesUnreadable
        exp_alerts:
          - exp_labels: {job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "Changes to the objects of the Prometheus Operator do not reach the cluster."
              runbook_url: /runbooks#pharoskubernetesunreadable
  - name: PharosDiscoveryFailing
    interval: 1m
    input_series:
      - {series: 'prometheus_sd_kubernetes_failures_total{job="pharos", instance="a"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosDiscoveryFailing
        exp_alerts:
          - exp_labels: {instance: "a", severity: "warning"}
            exp_annotations:
              summary: "Service discovery is failing on a, which keeps its last known targets."
              runbook_url: /runbooks#pharosdiscoveryfailing
  - name: Consul and DNS discovery fail, and file discovery fails every five minutes
    interval: 1m
    input_series:
      - {series: 'prometheus_sd_dns_lookup_failures_total{job="pharos", instance="c"}', values: '0+1x60'}
      - {series: 'prometheus_sd_consul_rpc_failures_total{job="pharos", instance="a"}', values: '0+1x60'}
      - {series: 'prometheus_sd_file_read_errors_total{job="pharos", instance="b"}', values: '0 1x4 2x4 3x4 4x4 5x4 6x4 7x4 8x4 9x4 10x4'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosDiscoveryFailing
        exp_alerts:
          - exp_labels: {instance: "a", severity: "warning"}
            exp_annotations:
              summary: "Service discovery is failing on a, which keeps its last known targets."
              runbook_url: /runbooks#pharosdiscoveryfailing
          - exp_labels: {instance: "b", severity: "warning"}
            exp_annotations:
              summary: "Service discovery is failing on b, which keeps its last known targets."
              runbook_url: /runbooks#pharosdiscoveryfailing
          - exp_labels: {instance: "c", severity: "warning"}
            exp_annotations:
              summary: "Service discovery is failing on c, which keeps its last known targets."
              runbook_url: /runbooks#pharosdiscoveryfailing
  - name: PharosQueriesWait
    interval: 1m
    input_series:
      - {series: 'prometheus_engine_queries{job="pharos", instance="a"}', values: '25x120'}
      - {series: 'prometheus_engine_queries_concurrent_max{job="pharos", instance="a"}', values: '20x120'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosQueriesWait
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "warning"}
            exp_annotations:
              summary: "a has reached its query concurrency limit, so further queries are queued."
              runbook_url: /runbooks#pharosquerieswait
  - name: PharosQueriesLackMemory
    interval: 1m
    input_series:
      - {series: 'pharos_query_memory_refused_total{job="pharos", instance="a", kind="query"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 60m
        alertname: PharosQueriesLackMemory
        exp_alerts:
          - exp_labels: {instance: "a", severity: "warning"}
            exp_annotations:
              summary: "Queries on a are failing or waiting because they have reached the memory limit."
              runbook_url: /runbooks#pharosquerieslackmemory
  - name: PharosRulesFailing
    interval: 1m
    input_series:
      - {series: 'prometheus_rule_evaluation_failures_total{job="pharos", instance="a", rule_group="g"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosRulesFailing
        exp_alerts:
          - exp_labels: {instance: "a", severity: "warning"}
            exp_annotations:
              summary: "Rule evaluations are failing on a."
              runbook_url: /runbooks#pharosrulesfailing
  - name: PharosRulesLate
    interval: 1m
    input_series:
      - {series: 'prometheus_rule_group_iterations_missed_total{job="pharos", instance="a", rule_group="g"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosRulesLate
        exp_alerts:
          - exp_labels: {instance: "a", rule_group: "g", severity: "warning"}
            exp_annotations:
              summary: "Rule group g is missing evaluations because it takes longer than its interval."
              runbook_url: /runbooks#pharosruleslate
  - name: PharosNotificationsFailing
    interval: 1m
    input_series:
      - {series: 'alertmanager_notifications_failed_total{job="pharos", instance="a", integration="email"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosNotificationsFailing
        exp_alerts:
          - exp_labels: {instance: "a", integration: "email", severity: "critical"}
            exp_annotations:
              summary: "a is failing to send notifications through email."
              runbook_url: /runbooks#pharosnotificationsfailing
  - name: a receiver that has recovered pages nobody
    interval: 1m
    input_series:
      - {series: 'alertmanager_notifications_failed_total{job="pharos", instance="a", integration="email"}', values: '0 0 1x20'}
      - {series: 'pharos_notifications_failing{job="pharos", instance="a"}', values: '0 1 1 0x20'}
    alert_rule_test:
      - {eval_time: 10m, alertname: PharosNotificationsFailing, exp_alerts: []}
  - name: the evaluations that a restart has missed are not late
    interval: 1m
    input_series:
      - {series: 'prometheus_rule_group_iterations_missed_total{job="pharos", instance="a", rule_group="g"}', values: '0 0 _ _ 12x10'}
      - {series: 'process_start_time_seconds{job="pharos", instance="a"}', values: '0 0 _ _ 230x10'}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertname="PharosRulesLate"}', exp_samples: []}
  - name: a notification fails every five minutes
    interval: 1m
    input_series:
      - {series: 'alertmanager_notifications_failed_total{job="pharos", instance="a", integration="email"}', values: '0 1x4 2x4 3x4 4x4 5x4 6x4 7x4 8x4 9x4 10x4'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosNotificationsFailing
        exp_alerts:
          - exp_labels: {instance: "a", integration: "email", severity: "critical"}
            exp_annotations:
              summary: "a is failing to send notifications through email."
              runbook_url: /runbooks#pharosnotificationsfailing
  - name: PharosTenantNotificationsFailing
    interval: 1m
    input_series:
      - {series: 'pharos_tenant_notifications_failed_total{job="pharos", instance="a", tenant="t", integration="webhook"}', values: '0+1x600'}
      - {series: 'pharos_tenant_notifications_failed_total{job="pharos", instance="b", tenant="t", integration="webhook"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosTenantNotificationsFailing
        exp_alerts:
          - exp_labels: {job: "pharos", tenant: "t", integration: "webhook", severity: "warning"}
            exp_annotations:
              summary: "Tenant t is failing to send notifications through webhook."
              runbook_url: /runbooks#pharostenantnotificationsfailing
  - name: PharosAlertsDropped
    interval: 1m
    input_series:
      - {series: 'prometheus_notifications_dropped_total{job="pharos", instance="a", alertmanager="b"}', values: '0+1x600'}
    alert_rule_test:
      - eval_time: 45m
        alertname: PharosAlertsDropped
        exp_alerts:
          - exp_labels: {instance: "a", alertmanager: "b", severity: "critical"}
            exp_annotations:
              summary: "a is dropping alerts that it cannot send to b."
              runbook_url: /runbooks#pharosalertsdropped
  - name: PharosAlertmanagerConfigReloadFailed
    interval: 1m
    input_series:
      - {series: 'alertmanager_config_last_reload_successful{job="pharos", instance="a"}', values: '0x60'}
      - {series: 'alertmanager_config_last_reload_success_timestamp_seconds{job="pharos", instance="a"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: PharosAlertmanagerConfigReloadFailed
        exp_alerts:
          - exp_labels: {instance: "a", job: "pharos", severity: "critical"}
            exp_annotations:
              summary: "a failed to reload alertmanager.yml and is still using the previous version."
              runbook_url: /runbooks#pharosalertmanagerconfigreloadfailed
  - name: a healthy node without an alertmanager.yml
    interval: 1m
    input_series:
      - {series: 'up{job="pharos", instance="a"}', values: '1x180'}
      - {series: 'process_start_time_seconds{job="pharos", instance="a"}', values: '5x180'}
      - {series: 'pharos_task_restarts_total{job="pharos", instance="a", task="seal"}', values: '1x180'}
      - {series: 'prometheus_config_last_reload_successful{job="pharos", instance="a"}', values: '1x180'}
      - {series: 'pharos_config_hash{job="pharos", instance="a"}', values: '7x180'}
      - {series: 'pharos_config_hash{job="pharos", instance="b"}', values: '7x180'}
      - {series: 'pharos_clock_ahead_seconds{job="pharos", instance="a"}', values: '0.01x180'}
      - {series: 'pharos_raft_elections_barred{job="pharos", instance="a"}', values: '0x180'}
      - {series: 'pharos_meta_moves{job="pharos", instance="a"}', values: '0x180'}
      - {series: 'pharos_log_stalled{job="pharos", instance="a"}', values: '0x180'}
      - {series: 'pharos_log_damaged_groups{job="pharos", instance="a"}', values: '0x180'}
      - {series: 'pharos_log_quarantined_segments_total{job="pharos", instance="a"}', values: '1x180'}
      - {series: 'pharos_object_store_pending_retries{job="pharos", instance="a"}', values: '0x180'}
      - {series: 'prometheus_tsdb_compactions_failed_total{job="pharos", instance="a"}', values: '1x180'}
      - {series: 'alertmanager_config_last_reload_successful{job="pharos", instance="a"}', values: '0x180'}
      - {series: 'alertmanager_config_last_reload_success_timestamp_seconds{job="pharos", instance="a"}', values: '0x180'}
      - {series: 'pharos_tenant_refused_samples_total{job="pharos", instance="a", tenant="t", reason="too_old"}', values: '5x180'}
      - {series: 'prometheus_engine_queries{job="pharos", instance="a"}', values: '1x180'}
      - {series: 'prometheus_engine_queries_concurrent_max{job="pharos", instance="a"}', values: '20x180'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 3h, exp_samples: []}
