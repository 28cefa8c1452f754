# Alerting rules for Lastmile (deploy/observability.md). They expect a scrape job named `lastmile`, as in prometheus.yaml.
# `critical`: key use fails or is about to, or a key may be in the wrong hands. `warning`: for the next working day.
# `runbook` is a path from the root of Lastmile's tree.
groups:
  - name: lastmile-service
    rules:
      - alert: LastmileDown
        expr: up{job="lastmile"} == 0 or absent(up{job="lastmile"})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No metrics of the broker can be had"
          runbook: deploy/runbooks/alerts.md#lastmiledown
      - alert: LastmileNotServing
        expr: lastmile_serving == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The broker uses no key"
          runbook: deploy/runbooks/alerts.md#lastmilenotserving
      - alert: LastmileRestarting
        expr: changes(lastmile_process_start_time_seconds[30m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "The broker has started {{ $value }} times in 30 minutes"
          runbook: deploy/runbooks/alerts.md#lastmilerestarting
      - alert: LastmileGatewayRestarting
        expr: increase(lastmile_gateway_restarts_total[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.gateway }} is replaced again and again"
          runbook: deploy/runbooks/alerts.md#lastmilegatewayrestarting
      - alert: LastmileFileNotInForce
        expr: lastmile_file_not_in_force == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The broker does not go by its {{ $labels.file }} file"
          runbook: deploy/runbooks/alerts.md#lastmilefilenotinforce
      - alert: LastmilePartNeedsAttention
        expr: lastmile_problems > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "`lastmile status` warns of {{ $labels.part }}"
          runbook: deploy/runbooks/alerts.md#lastmilepartneedsattention
      - alert: LastmileNoticesLost
        expr: increase(lastmile_courier_lost_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Notices for a webhook or hook were given up"
          runbook: deploy/runbooks/alerts.md#lastmilenoticeslost

  - name: lastmile-requests
    rules:
      - alert: LastmileRequestsFailing
        expr: |-
          sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome=~"INTERNAL|TOKEN_.*|AUDIT_.*|KEY_UNUSABLE"}[5m]))
            / sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*"}[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of key use fails through no fault of the callers"
          runbook: deploy/runbooks/alerts.md#lastmilerequestsfailing
      - alert: LastmileOverloaded
        expr: |-
          sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome=~"BUSY|DEADLINE_EXCEEDED"}[5m]))
            / sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*"}[5m])) > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of key use is refused as BUSY or comes too late"
          runbook: deploy/runbooks/alerts.md#lastmileoverloaded
      # A request that waits for an approval counts as slow: leave out the methods whose callers do that.
      - alert: LastmileSlow
        expr: |-
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(lastmile_request_duration_seconds_bucket{method=~"KeyUse[.].*", method!="KeyUse.WatchKeys"}[5m])
          )) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile of key use is {{ $value | humanizeDuration }}"
          runbook: deploy/runbooks/alerts.md#lastmileoverloaded
      - alert: LastmileQueueStanding
        expr: lastmile_queue_waiting > 100
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} operations wait for a token"
          runbook: deploy/runbooks/alerts.md#lastmileoverloaded
      - alert: LastmileHandshakesRefused
        expr: rate(lastmile_handshakes_refused_total{reason=~"expired|not-yet-valid|untrusted|broker-not-believed"}[5m]) > 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Clients are refused in the TLS handshake as {{ $labels.reason }}"
          runbook: deploy/runbooks/alerts.md#lastmilehandshakesrefused

  - name: lastmile-tokens
    rules:
      # One sum, because a token that is away goes back and forth between these states.
      - alert: LastmileTokenDown
        expr: sum by (job, instance, token) (lastmile_token_state{state=~"starting|degraded|down"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Token {{ $labels.token }} is away or failing"
          runbook: deploy/runbooks/hsm-down.md
      - alert: LastmileTokenWorkerRestarting
        expr: increase(lastmile_token_restarts_total[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "The worker of token {{ $labels.token }} is replaced again and again"
          runbook: deploy/runbooks/hsm-down.md
      - alert: LastmileTokenBlocked
        expr: lastmile_token_state{state="blocked"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Token {{ $labels.token }} is blocked until an operator acts"
          runbook: deploy/runbooks/pin-changed.md
      - alert: LastmileKeysUnusable
        expr: lastmile_keys_unusable > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No token can use {{ $value }} key versions"
          runbook: deploy/runbooks/hsm-down.md
      - alert: LastmileKeysShort
        expr: lastmile_keys_short > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} key versions have lost a replica"
          runbook: deploy/runbooks/alerts.md#lastmilekeysshort
      - alert: LastmileRotationStopped
        expr: lastmile_rotations{state="stopped"} > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} rotations cannot take their next step"
          runbook: deploy/runbooks/alerts.md#lastmilerotationstopped

  - name: lastmile-log
    rules:
      - alert: LastmileLogUnwritable
        expr: lastmile_log_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The log cannot be written, so no key is used"
          runbook: deploy/runbooks/disk-full.md
      - alert: LastmileDiskFilling
        expr: |-
          predict_linear(lastmile_disk_free_bytes[6h], 24 * 3600) < 0
            and lastmile_disk_free_bytes / lastmile_disk_size_bytes < 0.4
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk of the {{ $labels.directory }} will be full within a day"
          runbook: deploy/runbooks/disk-full.md
      # Four times what the log keeps for allowed operations, below which refusals are no longer recorded.
      - alert: LastmileDiskAlmostFull
        expr: lastmile_disk_free_bytes < 256 * 1024 * 1024
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The disk of the {{ $labels.directory }} has {{ $value | humanize1024 }}B left"
          runbook: deploy/runbooks/disk-full.md
      # Widen both ranges of 10m where `audit.checkpoint_interval` is longer than a minute.
      - alert: LastmileLogUnsigned
        expr: lastmile_log_signed < min_over_time(lastmile_log_entries[10m])
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Entries of the log are under no signed checkpoint"
          runbook: deploy/runbooks/alerts.md#lastmilelogunsigned
      # Only where there are witnesses.
      - alert: LastmileLogUnwitnessed
        expr: |-
          lastmile_log_witnessed < min_over_time(lastmile_log_signed[10m])
            and on (job, instance) lastmile_witness_problem
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No quorum of witnesses cosigns the log"
          runbook: deploy/runbooks/alerts.md#lastmilewitnessproblem
      - alert: LastmileWitnessProblem
        expr: lastmile_witness_problem == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Witness {{ $labels.witness }} does not cosign"
          runbook: deploy/runbooks/alerts.md#lastmilewitnessproblem
      - alert: LastmileSinkBehind
        expr: lastmile_sink_ok == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Sink {{ $labels.sink }} fails or is behind"
          runbook: deploy/runbooks/alerts.md#lastmilesinkbehind
      - alert: LastmileRetentionStuck
        expr: lastmile_log_retention_stuck == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Old entries of the log are not archived"
          runbook: deploy/runbooks/alerts.md#lastmileretentionstuck

  - name: lastmile-security
    rules:
      - alert: LastmileKeyUsedAroundBroker
        expr: lastmile_reconciliation_findings > 0
        labels: { severity: critical }
        annotations:
          summary: "A token has counted uses that the log does not have"
          runbook: deploy/runbooks/alerts.md#lastmilekeyusedaroundbroker
      - alert: LastmileReconciliationIncomplete
        expr: lastmile_reconciliation_problems > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "A token's count of uses cannot be compared with the log"
          runbook: deploy/runbooks/alerts.md#lastmilekeyusedaroundbroker
      - alert: LastmileWrongHolder
        expr: increase(lastmile_wrong_holders_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "A credential or bearer token was shown by another than its holder"
          runbook: deploy/runbooks/workload-compromised.md
      - alert: LastmileEmergencyAccess
        expr: increase(lastmile_approvals_emergency_uses_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Emergency access was used"
          runbook: deploy/runbooks/alerts.md#lastmileemergencyaccess
      - alert: LastmileApprovalsStopped
        expr: lastmile_approvals_stopped == 1
        labels: { severity: critical }
        annotations:
          summary: "State and log disagree about approvals, so none is used"
          runbook: deploy/runbooks/alerts.md#lastmileapprovalsstopped
      - alert: LastmileApprovalsWaiting
        expr: lastmile_approvals_pending_age_seconds > 4 * 3600
        labels: { severity: warning }
        annotations:
          summary: "An approval has waited for votes for {{ $value | humanizeDuration }}"
          runbook: deploy/runbooks/alerts.md#lastmileapprovalswaiting
      # A share of the lifetime suits an SVID of an hour and a root of years. SPIRE renews at a half, cert-manager at a third.
      - alert: LastmileCertificateExpiring
        expr: (lastmile_certificate_expiry_timestamp_seconds - time()) / lastmile_certificate_lifetime_seconds < 0.25
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.source }} has {{ $value | humanizePercentage }} of its lifetime left"
          runbook: deploy/runbooks/alerts.md#lastmilecertificateexpiring
      - alert: LastmileCertificateAboutToEnd
        expr: (lastmile_certificate_expiry_timestamp_seconds - time()) / lastmile_certificate_lifetime_seconds < 0.1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.source }} has {{ $value | humanizePercentage }} of its lifetime left"
          runbook: deploy/runbooks/alerts.md#lastmilecertificateexpiring

  # A broker that is alone has none of these series.
  - name: lastmile-cluster
    rules:
      - alert: LastmileViewOld
        expr: lastmile_cluster_view_age_seconds > 2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The view of what the brokers share is {{ $value | humanizeDuration }} old"
          runbook: deploy/runbooks/alerts.md#lastmileviewold
      - alert: LastmileGraceEnding
        expr: lastmile_cluster_view_age_seconds / lastmile_cluster_grace_seconds > 0.5
        labels: { severity: critical }
        annotations:
          summary: "Half of the grace is used up: after it, the broker uses no key"
          runbook: deploy/runbooks/alerts.md#lastmileviewold
      - alert: LastmileOutOfTouch
        expr: lastmile_cluster_in_touch == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The broker refuses whatever spends or changes something shared"
          runbook: deploy/runbooks/alerts.md#lastmileviewold
      - alert: LastmileFreezeNotSent
        expr: lastmile_cluster_unsent > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A freeze or another restriction holds at this broker alone"
          runbook: deploy/runbooks/alerts.md#lastmileviewold
      - alert: LastmilePeerSilent
        expr: lastmile_cluster_peer_live == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} is not heard"
          runbook: deploy/runbooks/alerts.md#lastmilepeersilent
      - alert: LastmileClocksDiffer
        expr: abs(lastmile_cluster_peer_clock_ahead_seconds) > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.peer }} differs by {{ $value | humanizeDuration }}"
          runbook: deploy/runbooks/alerts.md#lastmileclocksdiffer
      - alert: LastmileMayLoseSpends
        expr: lastmile_cluster_may_lose_spends == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A fail-over of the shared database may lose spends"
          runbook: deploy/runbooks/alerts.md#lastmilemaylosespends
