# One alerting rule for each symptom (docs/reference/alerting.md#one-alert-for-each-symptom). rules.yaml alerts on causes
# instead: load only one of the two files. The rules expect a scrape job named `lastmile`, as in prometheus.yaml.
# A failed scrape ends every series of a broker, which would restart `for`. So the rules read each gauge's last value of
# three minutes, by when LastmileDown has fired.
# `critical`: key operations fail or soon will, a restriction may not hold, or something may be compromised.
# `warning`: can wait until the next working day.
# `runbook` is relative to the Lastmile installation directory.
groups:
  # These cover every alarm that needs a person, including those that later releases add. A rule of another group may
  # report the same fault, so group notifications by `instance` and `severity` (docs/guides/monitoring.md#alerts).
  - name: lastmile-alarms
    rules:
      # Waits as long as LastmileClockWrong, and leaves a theft to LastmileCredentialCopied, which does not wait.
      - alert: LastmileCriticalAlarm
        expr: last_over_time(lastmile_alarms{severity="critical", id!="credential-copied"}[3m]) > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "The alarm {{ $labels.id }} needs a person: `lastmile status` prints its remedy"
          runbook: docs/runbooks/alerts.md#lastmilecriticalalarm
      - alert: LastmileWarningAlarm
        expr: last_over_time(lastmile_alarms{severity="warning"}[3m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The alarm {{ $labels.id }} needs a person: `lastmile status` prints its remedy"
          runbook: docs/runbooks/alerts.md#lastmilecriticalalarm
      - alert: LastmileCredentialCopied
        expr: last_over_time(lastmile_alarms{id="credential-copied"}[3m]) > 0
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
        expr: last_over_time(lastmile_serving[3m]) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The broker is refusing all key operations"
          runbook: docs/runbooks/alerts.md#lastmilenotserving
      # A live upgrade or rollback is no restart. The second term serves release 0.7.0, which cannot tell them apart.
      - alert: LastmileRestarting
        expr: |-
          changes(lastmile_cold_start_time_seconds[30m]) > 2
            or (changes(lastmile_process_start_time_seconds[30m]) > 2 unless on (job, instance) last_over_time(lastmile_alarm_causes{id="broker-stopping"}[30m]))
        labels: { severity: warning }
        annotations:
          summary: "The broker restarted {{ $value }} times in 30 minutes"
          runbook: docs/runbooks/alerts.md#lastmilerestarting
      - alert: LastmileGatewayRestarting
        expr: increase(lastmile_gateway_restarts_total[15m]) >= 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.gateway }} keeps restarting"
          runbook: docs/runbooks/alerts.md#lastmilegatewayrestarting
      - alert: LastmileFileNotInForce
        expr: last_over_time(lastmile_file_not_in_force[3m]) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A change to the {{ $labels.file }} file has not been applied"
          runbook: docs/runbooks/alerts.md#lastmilefilenotinforce
      - alert: LastmilePartNeedsAttention
        expr: last_over_time(lastmile_problems{part!="clock"}[3m]) > 0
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
        expr: last_over_time(lastmile_queue_waiting[3m]) > 100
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
        expr: sum by (job, instance, token) (last_over_time(lastmile_token_state{state=~"starting|degraded|down"}[3m])) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Token {{ $labels.token }} is unreachable or degraded"
          runbook: docs/runbooks/hsm-down.md
      - alert: LastmileTokenWorkerRestarting
        expr: increase(lastmile_token_restarts_total[15m]) >= 3
        labels: { severity: warning }
        annotations:
          summary: "The worker for token {{ $labels.token }} keeps restarting"
          runbook: docs/runbooks/hsm-down.md
      # LastmileKeysUnusable is critical if no other token can serve, and LastmileCriticalAlarm if the token is quarantined.
      - alert: LastmileTokenBlocked
        expr: last_over_time(lastmile_token_state{state="blocked"}[3m]) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Token {{ $labels.token }} is blocked and needs an operator"
          runbook: docs/runbooks/pin-changed.md
      - alert: LastmileTokenSealed
        expr: last_over_time(lastmile_token_state{state="sealed"}[3m]) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Token {{ $labels.token }} is sealed and needs its custodians"
          runbook: docs/guides/pin-custody.md
      # The series ends with its cause, so its last value counts only while scrapes fail.
      - alert: LastmileTokenMarked
        expr: (lastmile_token_marks or (last_over_time(lastmile_token_marks[3m]) and on (job, instance) up == 0)) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Token {{ $labels.token }} fails to {{ $labels.operation }} with {{ $value }} key versions"
          runbook: docs/runbooks/alerts.md#lastmiletokenmarked
      - alert: LastmileKeysUnusable
        expr: last_over_time(lastmile_keys_unusable[3m]) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} key versions have no usable replica"
          runbook: docs/runbooks/hsm-down.md
      - alert: LastmileKeysShort
        expr: last_over_time(lastmile_keys_short[3m]) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} key versions have lost a replica"
          runbook: docs/runbooks/alerts.md#lastmilekeysshort
      - alert: LastmileRotationStopped
        expr: last_over_time(lastmile_rotations{state="stopped"}[3m]) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} key rotations are blocked"
          runbook: docs/runbooks/alerts.md#lastmilerotationstopped

  - name: lastmile-log
    rules:
      - alert: LastmileLogUnwritable
        expr: last_over_time(lastmile_log_writable[3m]) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Key operations have stopped because the audit log is not writable"
          runbook: docs/runbooks/disk-full.md
      - alert: LastmileDiskFilling
        expr: |-
          predict_linear(lastmile_disk_free_bytes[6h], 24 * 3600) < 0
            and last_over_time(lastmile_disk_free_bytes[3m]) / last_over_time(lastmile_disk_size_bytes[3m]) < 0.4
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.directory }} disk will be full within a day"
          runbook: docs/runbooks/disk-full.md
      # Four times the 64 MiB reserve. Below the reserve, the broker stops auditing denials.
      - alert: LastmileDiskAlmostFull
        expr: last_over_time(lastmile_disk_free_bytes[3m]) < 256 * 1024 * 1024
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.directory }} disk has {{ $value | humanize1024 }}B free"
          runbook: docs/runbooks/disk-full.md
      # If `audit.checkpoint_interval` exceeds a minute, widen the 10m range here and in the next rule.
      - alert: LastmileLogUnsigned
        expr: last_over_time(lastmile_log_signed[3m]) < min_over_time(lastmile_log_entries[10m])
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Recent audit entries have no signed checkpoint"
          runbook: docs/runbooks/alerts.md#lastmilelogunsigned
      # Fires only if witnesses are configured.
      - alert: LastmileLogUnwitnessed
        expr: |-
          last_over_time(lastmile_log_witnessed[3m]) < min_over_time(lastmile_log_signed[10m])
            and on (job, instance) last_over_time(lastmile_witness_problem[3m])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Too few witnesses are cosigning the audit log"
          runbook: docs/runbooks/alerts.md#lastmilewitnessproblem
      - alert: LastmileWitnessProblem
        expr: last_over_time(lastmile_witness_problem[3m]) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Witness {{ $labels.witness }} is not cosigning"
          runbook: docs/runbooks/alerts.md#lastmilewitnessproblem
      - alert: LastmileSinkBehind
        expr: last_over_time(lastmile_sink_ok[3m]) == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Audit sink {{ $labels.sink }} is failing or lagging"
          runbook: docs/runbooks/alerts.md#lastmilesinkbehind
      - alert: LastmileRetentionStuck
        expr: last_over_time(lastmile_log_retention_stuck[3m]) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Old audit entries cannot be archived"
          runbook: docs/runbooks/alerts.md#lastmileretentionstuck

  - name: lastmile-time-and-state
    rules:
      # Waits long enough for the broker to adopt a forward step.
      - alert: LastmileClockWrong
        expr: abs(last_over_time(lastmile_clock_offset_seconds[3m])) > 60
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "JWTs, certificates and CRLs are refused: the system's time and the broker's differ by {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/wrong-clock.md
      - alert: LastmileClockInDoubt
        expr: max without (part) (last_over_time(lastmile_problems{part="clock"}[3m])) > 0 or last_over_time(lastmile_clock_unseen_seconds[3m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The clock is in doubt, which can close time windows and postpone destruction and pruning"
          runbook: docs/runbooks/wrong-clock.md
      - alert: LastmileScheduleStalled
        expr: last_over_time(lastmile_schedule_stalled[3m]) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Scheduled work is not running on time"
          runbook: docs/runbooks/alerts.md#lastmileschedulestalled
      - alert: LastmileVersionStillRead
        expr: last_over_time(lastmile_destructions_still_read[3m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A workload cannot decrypt or verify a MAC, because its key version is scheduled for destruction"
          runbook: docs/runbooks/alerts.md#lastmileversionstillread
      - alert: LastmileHistoryMissing
        expr: last_over_time(lastmile_history_missing[3m]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The broker started without the history of the keys on its tokens: freezes and guess counts may be lost"
          runbook: docs/runbooks/alerts.md#lastmilehistorymissing
      - alert: LastmileUnknownKeyVersions
        expr: last_over_time(lastmile_unknown_key_versions[3m]) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The tokens hold key versions that the state lacks: if it was reverted, freezes and guess counts may be lost too"
          runbook: docs/runbooks/snapshot-reverted.md
      - alert: LastmileBudgetLow
        expr: last_over_time(lastmile_budgets_low[3m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A budget of the policy is nearly or fully exhausted"
          runbook: docs/runbooks/alerts.md#lastmilebudgetlow
      - alert: LastmileKeyPoolLow
        expr: last_over_time(lastmile_key_pools_low[3m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A key pool is nearly or fully empty"
          runbook: docs/runbooks/alerts.md#lastmilekeypoollow
      # The second term serves release 0.7.0, which lacks the alarm. Its timestamp is 0 before the first backup, and `abs`
      # keeps one from the future from silencing the alert.
      - alert: LastmileBackupOld
        expr: |-
          max without (id, severity) (last_over_time(lastmile_alarms{id="backup-old"}[3m])) > 0
            or (
              abs(time() - (last_over_time(lastmile_backup_timestamp_seconds[3m]) != 0 or last_over_time(lastmile_process_start_time_seconds[3m]))) > 2 * 86400
                and last_over_time(lastmile_backup_timestamp_seconds[3m])
                unless on (job, instance) (last_over_time(lastmile_alarms{id="backup-old"}[3m]) or last_over_time(lastmile_alarms{id="development-instance"}[3m]) > 0)
            )
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The broker has no backup from the last two days"
          runbook: docs/runbooks/alerts.md#lastmilebackupold

  - name: lastmile-security
    rules:
      - alert: LastmileKeyUsedAroundBroker
        expr: last_over_time(lastmile_reconciliation_findings[3m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "A token counted key uses that are missing from the audit log"
          runbook: docs/runbooks/alerts.md#lastmilekeyusedaroundbroker
      - alert: LastmileReconciliationIncomplete
        expr: last_over_time(lastmile_reconciliation_problems[3m]) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "A token's usage counter cannot be reconciled with the audit log"
          runbook: docs/runbooks/alerts.md#lastmilekeyusedaroundbroker
      # The series ends with its cause, so its last value counts only while scrapes fail.
      - alert: LastmileAnomalyDetected
        expr: (lastmile_anomaly_findings or (last_over_time(lastmile_anomaly_findings[3m]) and on (job, instance) up == 0)) > 0
        labels: { severity: warning }
        annotations:
          summary: "A workload behaved unusually: {{ $labels.signal }}"
          runbook: docs/runbooks/alerts.md#lastmileanomalydetected
      - alert: LastmileAnomalyDetectionStalled
        expr: last_over_time(lastmile_anomaly_stalled[3m]) > 0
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
        expr: last_over_time(lastmile_approvals_stopped[3m]) == 1
        labels: { severity: critical }
        annotations:
          summary: "Approvals are blocked because the state contradicts the audit log"
          runbook: docs/runbooks/alerts.md#lastmileapprovalsstopped
      - alert: LastmileApprovalsWaiting
        expr: last_over_time(lastmile_approvals_pending_age_seconds[3m]) > 4 * 3600
        labels: { severity: warning }
        annotations:
          summary: "An approval request has been pending for {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#lastmileapprovalswaiting
      # A fraction suits both one-hour SVIDs and multi-year roots. SPIRE renews with half left, cert-manager with a third.
      # SPIRE uses a short-lived root until shortly before it expires, so only its expiry counts.
      # An issuer's usable lifetime ends early, when a certificate of the default lifetime would outlive it.
      - alert: LastmileCertificateExpiring
        expr: |-
          last_over_time(lastmile_issuer_remaining_ratio[3m]) < 1 / 3
            or (last_over_time(lastmile_certificate_expiry_timestamp_seconds[3m]) - time()) / last_over_time(lastmile_certificate_lifetime_seconds[3m]) < 0.25
              unless last_over_time(lastmile_certificate_lifetime_seconds{source=~"trust_.*"}[3m]) <= 8 * 86400
            or (last_over_time(lastmile_certificate_expiry_timestamp_seconds{source="renewals"}[3m]) - time()) / last_over_time(lastmile_certificate_lifetime_seconds[3m]) < 0.4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.source }} has {{ $value | humanizePercentage }} of its usable lifetime left"
          runbook: docs/runbooks/alerts.md#lastmilecertificateexpiring
      - alert: LastmileCertificateAboutToEnd
        expr: |-
          last_over_time(lastmile_issuer_remaining_ratio[3m]) < 0.1
            or (last_over_time(lastmile_certificate_expiry_timestamp_seconds[3m]) - time()) / last_over_time(lastmile_certificate_lifetime_seconds[3m]) < 0.1
              unless last_over_time(lastmile_certificate_lifetime_seconds{source=~"trust_.*"}[3m]) <= 8 * 86400
            or (last_over_time(lastmile_certificate_expiry_timestamp_seconds[3m]) - time()) / last_over_time(lastmile_certificate_lifetime_seconds[3m]) < 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.source }} has {{ $value | humanizePercentage }} of its usable lifetime left"
          runbook: docs/runbooks/alerts.md#lastmilecertificateexpiring

  # A standalone broker exports none of these series.
  - name: lastmile-cluster
    rules:
      - alert: LastmileViewOld
        expr: last_over_time(lastmile_cluster_view_age_seconds[3m]) > 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The local replica of the cluster state is {{ $value | humanizeDuration }} stale"
          runbook: docs/runbooks/alerts.md#lastmileviewold
      - alert: LastmileGraceEnding
        expr: last_over_time(lastmile_cluster_view_age_seconds[3m]) / last_over_time(lastmile_cluster_grace_seconds[3m]) > 0.5
        labels: { severity: critical }
        annotations:
          summary: "Over half of cluster.grace has elapsed; key operations stop when it ends"
          runbook: docs/runbooks/alerts.md#lastmileviewold
      - alert: LastmileOutOfTouch
        expr: |-
          last_over_time(lastmile_cluster_in_touch[3m]) == 0
            unless on (job, instance) last_over_time(lastmile_alarms{id=~"broker-stopping|cluster-start-unconfirmed"}[3m]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The broker cannot write cluster state, so guards, budgets, approvals and changes fail"
          runbook: docs/runbooks/alerts.md#lastmileviewold
      - alert: LastmileMemberAbsent
        expr: last_over_time(lastmile_cluster_absent[3m]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Budgets, guards, earlier approvals and key creation wait for a member that is absent since a failover"
          runbook: docs/runbooks/alerts.md#lastmilememberabsent
      - alert: LastmileFreezeNotSent
        expr: last_over_time(lastmile_cluster_unsent[3m]) > 0 and last_over_time(lastmile_cluster_in_touch[3m]) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A freeze or other restriction has not been replicated to the cluster"
          runbook: docs/runbooks/alerts.md#lastmileviewold
      # Heartbeats travel through the database, so a broker with a stale replica cannot tell whether its peers are down.
      - alert: LastmilePeerSilent
        expr: last_over_time(lastmile_cluster_peer_live[3m]) == 0 and on (job, instance) last_over_time(lastmile_cluster_view_age_seconds[3m]) < 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No heartbeat from {{ $labels.peer }}"
          runbook: docs/runbooks/alerts.md#lastmilepeersilent
      - alert: LastmileClocksDiffer
        expr: abs(last_over_time(lastmile_cluster_peer_clock_ahead_seconds[3m])) >= 10 and last_over_time(lastmile_cluster_peer_live[3m]) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.peer }} is skewed by {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#lastmileclocksdiffer
      # A broker that cannot write records no use, so a failover loses none.
      - alert: LastmileMayLoseSpends
        expr: last_over_time(lastmile_cluster_may_lose_spends[3m]) == 1 and last_over_time(lastmile_cluster_in_touch[3m]) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The database standby is asynchronous, so a failover may lose committed records"
          runbook: docs/runbooks/alerts.md#lastmilemaylosespends
      - alert: LastmileRemovedBrokerWrites
        expr: last_over_time(lastmile_cluster_removed_writers[3m]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A broker that was removed from the cluster still writes to its database"
          runbook: docs/runbooks/alerts.md#lastmileremovedbrokerwrites
