# Alerting rules for Lastmile (docs/guides/monitoring.md). They expect a scrape job named `lastmile`, as in prometheus.yaml.
# `critical`: key operations are failing or about to fail, or a key may be compromised. `warning`: can wait until the next working day.
# `runbook` is relative to the Lastmile installation directory.
groups:
  # These cover every alarm that needs a person, including those that later releases add. A rule of another group may
  # report the same fault, so group notifications by `instance` and `severity` (docs/guides/monitoring.md#alerts).
  - name: lastmile-alarms
    rules:
      # Waits as long as LastmileClockWrong, and leaves a theft to LastmileCredentialCopied, which does not wait.
      - alert: LastmileCriticalAlarm
        expr: lastmile_alarms{severity="critical", id!="credential-copied"} > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "The alarm {{ $labels.id }} needs a person: `lastmile status` prints its remedy"
          runbook: docs/runbooks/alerts.md#lastmilecriticalalarm
      - alert: LastmileWarningAlarm
        expr: lastmile_alarms{severity="warning"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The alarm {{ $labels.id }} needs a person: `lastmile status` prints its remedy"
          runbook: docs/runbooks/alerts.md#lastmilecriticalalarm
      - alert: LastmileCredentialCopied
        expr: lastmile_alarms{id="credential-copied"} > 0
        labels: { severity: critical }
        annotations:
          summary: "A copy of a workload's credential is in use"
          runbook: docs/runbooks/workload-compromised.md

  - name: lastmile-service
    rules:
      - alert: LastmileDown
        expr: up{job="lastmile"} == 0 or absent(up{job="lastmile"})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape the broker"
          runbook: docs/runbooks/alerts.md#lastmiledown
      - alert: LastmileNotServing
        expr: lastmile_serving == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The broker is refusing all key operations"
          runbook: docs/runbooks/alerts.md#lastmilenotserving
      - alert: LastmileRestarting
        expr: changes(lastmile_process_start_time_seconds[30m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "The broker restarted {{ $value }} times in 30 minutes"
          runbook: docs/runbooks/alerts.md#lastmilerestarting
      - alert: LastmileGatewayRestarting
        expr: increase(lastmile_gateway_restarts_total[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.gateway }} keeps restarting"
          runbook: docs/runbooks/alerts.md#lastmilegatewayrestarting
      - alert: LastmileFileNotInForce
        expr: lastmile_file_not_in_force == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A change to the {{ $labels.file }} file has not been applied"
          runbook: docs/runbooks/alerts.md#lastmilefilenotinforce
      - alert: LastmilePartNeedsAttention
        expr: lastmile_problems{part!="clock"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "`lastmile status` has a warning for {{ $labels.part }}"
          runbook: docs/runbooks/alerts.md#lastmilepartneedsattention
      - alert: LastmileNoticesLost
        expr: increase(lastmile_courier_lost_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Webhook or hook notifications were dropped"
          runbook: docs/runbooks/alerts.md#lastmilenoticeslost

  - name: lastmile-requests
    rules:
      - alert: LastmileRequestsFailing
        expr: |-
          sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome=~"INTERNAL|TOKEN_.*|AUDIT_.*|KEY_UNUSABLE"}[5m]))
            / sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*"}[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of key operations fail with server-side errors"
          runbook: docs/runbooks/alerts.md#lastmilerequestsfailing
      - alert: LastmileOverloaded
        expr: |-
          sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome=~"BUSY|DEADLINE_EXCEEDED"}[5m]))
            / sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*"}[5m])) > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of key operations fail with BUSY or DEADLINE_EXCEEDED"
          runbook: docs/runbooks/alerts.md#lastmileoverloaded
      # Latency includes waiting for approval. Exclude the methods whose callers wait.
      - alert: LastmileSlow
        expr: |-
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(lastmile_request_duration_seconds_bucket{method=~"KeyUse[.].*", method!="KeyUse.WatchKeys"}[5m])
          )) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The p99 latency of key operations is {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#lastmileoverloaded
      - alert: LastmileQueueStanding
        expr: lastmile_queue_waiting > 100
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} operations are queued for a token"
          runbook: docs/runbooks/alerts.md#lastmileoverloaded
      - alert: LastmileHandshakesRefused
        expr: rate(lastmile_handshakes_refused_total{reason=~"expired|not-yet-valid|untrusted|broker-not-believed"}[5m]) > 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Client TLS handshakes are failing: {{ $labels.reason }}"
          runbook: docs/runbooks/alerts.md#lastmilehandshakesrefused

  - name: lastmile-tokens
    rules:
      # Summed because an unreachable token cycles through these states.
      - alert: LastmileTokenDown
        expr: sum by (job, instance, token) (lastmile_token_state{state=~"starting|degraded|down"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Token {{ $labels.token }} is unreachable or degraded"
          runbook: docs/runbooks/hsm-down.md
      - alert: LastmileTokenWorkerRestarting
        expr: increase(lastmile_token_restarts_total[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "The worker for token {{ $labels.token }} keeps restarting"
          runbook: docs/runbooks/hsm-down.md
      - alert: LastmileTokenBlocked
        expr: lastmile_token_state{state="blocked"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Token {{ $labels.token }} is blocked and needs an operator"
          runbook: docs/runbooks/pin-changed.md
      - alert: LastmileTokenSealed
        expr: lastmile_token_state{state="sealed"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Token {{ $labels.token }} is sealed and needs its custodians"
          runbook: docs/guides/pin-custody.md
      - alert: LastmileTokenMarked
        expr: lastmile_token_marks > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Token {{ $labels.token }} fails to {{ $labels.operation }} with {{ $value }} key versions"
          runbook: docs/runbooks/alerts.md#lastmiletokenmarked
      - alert: LastmileKeysUnusable
        expr: lastmile_keys_unusable > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} key versions have no usable replica"
          runbook: docs/runbooks/hsm-down.md
      - alert: LastmileKeysShort
        expr: lastmile_keys_short > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} key versions have lost a replica"
          runbook: docs/runbooks/alerts.md#lastmilekeysshort
      - alert: LastmileRotationStopped
        expr: lastmile_rotations{state="stopped"} > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} key rotations are blocked"
          runbook: docs/runbooks/alerts.md#lastmilerotationstopped

  - name: lastmile-log
    rules:
      - alert: LastmileLogUnwritable
        expr: lastmile_log_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Key operations have stopped because the audit log is not writable"
          runbook: docs/runbooks/disk-full.md
      - alert: LastmileDiskFilling
        expr: |-
          predict_linear(lastmile_disk_free_bytes[6h], 24 * 3600) < 0
            and lastmile_disk_free_bytes / lastmile_disk_size_bytes < 0.4
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.directory }} disk will be full within a day"
          runbook: docs/runbooks/disk-full.md
      # Four times the 64 MiB reserve. Below the reserve, the broker stops auditing denials.
      - alert: LastmileDiskAlmostFull
        expr: lastmile_disk_free_bytes < 256 * 1024 * 1024
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.directory }} disk has {{ $value | humanize1024 }}B free"
          runbook: docs/runbooks/disk-full.md
      # If `audit.checkpoint_interval` exceeds a minute, widen the 10m range here and in the next rule.
      - alert: LastmileLogUnsigned
        expr: lastmile_log_signed < min_over_time(lastmile_log_entries[10m])
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Recent audit entries have no signed checkpoint"
          runbook: docs/runbooks/alerts.md#lastmilelogunsigned
      # Fires only if witnesses are configured.
      - alert: LastmileLogUnwitnessed
        expr: |-
          lastmile_log_witnessed < min_over_time(lastmile_log_signed[10m])
            and on (job, instance) lastmile_witness_problem
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Too few witnesses are cosigning the audit log"
          runbook: docs/runbooks/alerts.md#lastmilewitnessproblem
      - alert: LastmileWitnessProblem
        expr: lastmile_witness_problem == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Witness {{ $labels.witness }} is not cosigning"
          runbook: docs/runbooks/alerts.md#lastmilewitnessproblem
      - alert: LastmileSinkBehind
        expr: lastmile_sink_ok == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Audit sink {{ $labels.sink }} is failing or lagging"
          runbook: docs/runbooks/alerts.md#lastmilesinkbehind
      - alert: LastmileRetentionStuck
        expr: lastmile_log_retention_stuck == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Old audit entries cannot be archived"
          runbook: docs/runbooks/alerts.md#lastmileretentionstuck

  - name: lastmile-time-and-state
    rules:
      # Waits long enough for the broker to adopt a forward step.
      - alert: LastmileClockWrong
        expr: abs(lastmile_clock_offset_seconds) > 60
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "JWTs, certificates and CRLs are refused: the system's time and the broker's differ by {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/wrong-clock.md
      - alert: LastmileClockInDoubt
        expr: max without (part) (lastmile_problems{part="clock"}) > 0 or lastmile_clock_unseen_seconds > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The clock is in doubt, which can close time windows and postpone destruction and pruning"
          runbook: docs/runbooks/wrong-clock.md
      - alert: LastmileScheduleStalled
        expr: lastmile_schedule_stalled > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Scheduled work is not running on time"
          runbook: docs/runbooks/alerts.md#lastmileschedulestalled
      - alert: LastmileVersionStillRead
        expr: lastmile_destructions_still_read > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A workload cannot decrypt or verify a MAC, because its key version is scheduled for destruction"
          runbook: docs/runbooks/alerts.md#lastmileversionstillread
      - alert: LastmileHistoryMissing
        expr: lastmile_history_missing > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The broker started without the history of the keys on its tokens: freezes and guess counts may be lost"
          runbook: docs/runbooks/alerts.md#lastmilehistorymissing
      - alert: LastmileUnknownKeyVersions
        expr: lastmile_unknown_key_versions > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The tokens hold key versions that the state lacks: if it was reverted, freezes and guess counts may be lost too"
          runbook: docs/runbooks/snapshot-reverted.md
      - alert: LastmileBudgetLow
        expr: lastmile_budgets_low > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A budget of the policy is nearly or fully exhausted"
          runbook: docs/runbooks/alerts.md#lastmilebudgetlow
      - alert: LastmileKeyPoolLow
        expr: lastmile_key_pools_low > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A key pool is nearly or fully empty"
          runbook: docs/runbooks/alerts.md#lastmilekeypoollow
      # The timestamp is 0 before the first backup. `abs` keeps one from the future from silencing the alert.
      - alert: LastmileBackupOld
        expr: abs(time() - lastmile_backup_timestamp_seconds) > 2 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The broker has no backup from the last two days"
          runbook: docs/runbooks/alerts.md#lastmilebackupold

  - name: lastmile-security
    rules:
      - alert: LastmileKeyUsedAroundBroker
        expr: lastmile_reconciliation_findings > 0
        labels: { severity: critical }
        annotations:
          summary: "A token counted key uses that are missing from the audit log"
          runbook: docs/runbooks/alerts.md#lastmilekeyusedaroundbroker
      - alert: LastmileReconciliationIncomplete
        expr: lastmile_reconciliation_problems > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "A token's usage counter cannot be reconciled with the audit log"
          runbook: docs/runbooks/alerts.md#lastmilekeyusedaroundbroker
      - alert: LastmileAnomalyDetected
        expr: lastmile_anomaly_findings > 0
        labels: { severity: warning }
        annotations:
          summary: "A workload behaved unusually: {{ $labels.signal }}"
          runbook: docs/runbooks/alerts.md#lastmileanomalydetected
      - alert: LastmileAnomalyDetectionStalled
        expr: lastmile_anomaly_stalled > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Anomaly detection has stopped making progress"
          runbook: docs/runbooks/alerts.md#lastmileanomalydetectionstalled
      - alert: LastmileWrongHolder
        expr: increase(lastmile_wrong_holders_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "A credential or bearer token was presented by the wrong key holder"
          runbook: docs/runbooks/workload-compromised.md
      - alert: LastmileRecordsExhausted
        expr: increase(lastmile_records_exhausted_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Failed guesses are locking passcode-protected records"
          runbook: docs/runbooks/alerts.md#lastmilerecordsexhausted
      - alert: LastmileEmergencyAccess
        expr: increase(lastmile_approvals_emergency_uses_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Emergency access was used"
          runbook: docs/runbooks/alerts.md#lastmileemergencyaccess
      - alert: LastmileApprovalsStopped
        expr: lastmile_approvals_stopped == 1
        labels: { severity: critical }
        annotations:
          summary: "Approvals are blocked because the state contradicts the audit log"
          runbook: docs/runbooks/alerts.md#lastmileapprovalsstopped
      - alert: LastmileApprovalsWaiting
        expr: lastmile_approvals_pending_age_seconds > 4 * 3600
        labels: { severity: warning }
        annotations:
          summary: "An approval request has been pending for {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#lastmileapprovalswaiting
      # A fraction suits both one-hour SVIDs and multi-year roots. SPIRE renews with half left, cert-manager with a third.
      # An issuer's usable lifetime ends early, when a certificate of the default lifetime would outlive it.
      - alert: LastmileCertificateExpiring
        expr: |-
          lastmile_issuer_remaining_ratio < 0.25
            or (lastmile_certificate_expiry_timestamp_seconds - time()) / lastmile_certificate_lifetime_seconds < 0.25
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.source }} has {{ $value | humanizePercentage }} of its usable lifetime left"
          runbook: docs/runbooks/alerts.md#lastmilecertificateexpiring
      - alert: LastmileCertificateAboutToEnd
        expr: |-
          lastmile_issuer_remaining_ratio < 0.1
            or (lastmile_certificate_expiry_timestamp_seconds - time()) / lastmile_certificate_lifetime_seconds < 0.1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.source }} has {{ $value | humanizePercentage }} of its usable lifetime left"
          runbook: docs/runbooks/alerts.md#lastmilecertificateexpiring

  # A standalone broker exports none of these series.
  - name: lastmile-cluster
    rules:
      - alert: LastmileViewOld
        expr: lastmile_cluster_view_age_seconds > 2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The local replica of the cluster state is {{ $value | humanizeDuration }} stale"
          runbook: docs/runbooks/alerts.md#lastmileviewold
      - alert: LastmileGraceEnding
        expr: lastmile_cluster_view_age_seconds / lastmile_cluster_grace_seconds > 0.5
        labels: { severity: critical }
        annotations:
          summary: "Over half of cluster.grace has elapsed; key operations stop when it ends"
          runbook: docs/runbooks/alerts.md#lastmileviewold
      - alert: LastmileOutOfTouch
        expr: lastmile_cluster_in_touch == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The broker cannot write cluster state, so guards, budgets, approvals and changes fail"
          runbook: docs/runbooks/alerts.md#lastmileviewold
      - alert: LastmileMemberAbsent
        expr: lastmile_cluster_absent > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Budgets, guards, earlier approvals and key creation wait for a member that is absent since a failover"
          runbook: docs/runbooks/alerts.md#lastmilememberabsent
      - alert: LastmileFreezeNotSent
        expr: lastmile_cluster_unsent > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A freeze or other restriction has not been replicated to the cluster"
          runbook: docs/runbooks/alerts.md#lastmileviewold
      - alert: LastmilePeerSilent
        expr: lastmile_cluster_peer_live == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No heartbeat from {{ $labels.peer }}"
          runbook: docs/runbooks/alerts.md#lastmilepeersilent
      - alert: LastmileClocksDiffer
        expr: abs(lastmile_cluster_peer_clock_ahead_seconds) > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.peer }} is skewed by {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#lastmileclocksdiffer
      - alert: LastmileMayLoseSpends
        expr: lastmile_cluster_may_lose_spends == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The database standby is asynchronous, so a failover may lose committed records"
          runbook: docs/runbooks/alerts.md#lastmilemaylosespends
      - alert: LastmileRemovedBrokerWrites
        expr: lastmile_cluster_removed_writers > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A broker that was removed from the cluster still writes to its database"
          runbook: docs/runbooks/alerts.md#lastmileremovedbrokerwrites
