# Alerting rules for Lastmile (docs/guides/monitoring.md#alerts), for Prometheus 2.42 or later. With the route in
# alertmanager.yaml, one cause gives one notification.
# The rules expect a scrape job named `lastmile`. `runbook` is relative to the Lastmile installation directory.
groups:
  # Keep one group in this order: a rule reads the results of the rules above it.
  - name: lastmile
    rules:
      - alert: LastmileDown
        expr: up{job="lastmile"} == 0 or absent(up{job="lastmile"})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape the broker"
          runbook: docs/runbooks/alerts.md#lastmiledown

      # The cluster member behind each target, remembered while the target is down.
      - record: lastmile:member
        expr: |-
          lastmile_cluster_member
            or (last_over_time(lastmile:member[1h]) and on (job, instance) up == 0)
      # Each broker's causes that need a person.
      # The second term keeps the causes through failed scrapes, until LastmileDown fires.
      - record: lastmile:reported_causes
        expr: |-
          lastmile_alarm_causes{severity!="info"} > 0
            or (
              lastmile:reported_causes and on (job, instance) up == 0
                unless on (job, instance) ALERTS{alertname="LastmileDown", alertstate="firing"}
            )
      # A failing token goes through several IDs, which count as `token-down`. A marked or slow token counts only if it
      # takes the place of that alarm, and has no alert yet.
      - record: lastmile:token_down_causes
        expr: |-
          lastmile:reported_causes{id=~"token-(down|degraded)"}
            or on (job, instance) (
              lastmile:reported_causes{id=~"token-(marked|slow)"}
                and on (job, instance) max_over_time(lastmile:token_down_causes[1m])
                unless on (job, instance, id) ALERTS{alertstate="firing"}
            )
      # The causes to alert on. One that repeats another member's trouble is dropped if that member alerts itself.
      - record: lastmile:causes
        expr: |-
          (
            label_replace(max without (id) (lastmile:token_down_causes), "id", "token-down", "", "")
              or (lastmile:reported_causes unless lastmile:token_down_causes)
          ) unless on (job, deployment, environment, env, member) (
            lastmile:member and on (job, instance) (
              ALERTS{alertname="LastmileDown", alertstate="firing"} or lastmile:reported_causes{member=""}
            )
          )

      # The next five rules differ in how long a cause must last. A cause fires only one of them at a time.
      # A compromise does not wait. Nor does a fault of the cluster once half of `cluster.grace` has passed.
      - alert: LastmileUrgent
        expr: |-
          lastmile:causes{severity="critical", id=~"anomaly-alert|approvals-stopped|broker-bypassed|canary-requested|cluster-diverged"}
            or lastmile:causes{severity="critical", id=~"cluster-membership-change-rejected|cluster-origin-duplicated|cluster-record-invalid|cluster-removed-member-writes"}
            or lastmile:causes{severity="critical", id=~"credential-copied|credential-wrong-holder|crl-issuer-compromised|history-missing|log-inconsistent"}
            or lastmile:causes{severity="critical", id=~"people-ca-overlaps|reconciliation-mismatch|token-quarantined|token-unrecognised|tokens-disagree|witness-conflict"}
            or (
              lastmile:causes{severity="critical", id=~"cluster-.*", member=""}
                and on (job, instance) (
                  last_over_time(lastmile_cluster_view_age_seconds[3m]) / last_over_time(lastmile_cluster_grace_seconds[3m]) > 0.5 < Inf
                )
                unless on (job, instance, id) ALERTS{alertname="LastmileCritical", alertstate="firing"}
            )
        keep_firing_for: 1m
        labels: { severity: critical }
        annotations: &cause
          summary: "{{ $labels.id }}{{ with $labels.member }} (about {{ . }}){{ end }}: `lastmile status` prints the remedy and the effects"
          runbook: >-
            {{ if match "^(token-down|no-token-serves|key-unusable)$" $labels.id }}docs/runbooks/hsm-down.md
            {{- else if match "^(token-login-blocked|pin-rejected-at-member)$" $labels.id }}docs/runbooks/pin-changed.md
            {{- else if match "^(disk-almost-full|log-unwritable|checkpoint-unwritable)$" $labels.id }}docs/runbooks/disk-full.md
            {{- else if eq $labels.id "workloads-refused" }}docs/runbooks/workloads-refused.md
            {{- else if eq $labels.id "gateways-down" }}docs/runbooks/connections-dropped.md
            {{- else if eq $labels.id "cluster-database-unreachable" }}docs/runbooks/database-lost.md
            {{- else if match "^clock-" $labels.id }}docs/runbooks/wrong-clock.md
            {{- else if match "^credential-" $labels.id }}docs/runbooks/workload-compromised.md
            {{- else }}docs/reference/alarms.md#{{ $labels.id }}{{ end }}
      - alert: LastmileCritical
        expr: |-
          lastmile:causes{severity="critical", member="", id!~"broker-stopping|clock-.*|key-versions-unknown"}
            unless on (job, instance, id) ALERTS{alertname=~"LastmileUrgent|LastmileLasting", alertstate="firing"}
        for: 1m
        keep_firing_for: 1m
        labels: { severity: critical }
        annotations: *cause
      # Waits for a restart to finish, for the broker to adopt a step of the clock or learn of a new key version, and for
      # another member's own alert.
      # The last term makes a token's warning critical if requests keep failing on that broker's tokens.
      - alert: LastmileLasting
        expr: |-
          max without (severity) (
            lastmile:causes{severity="critical", id=~"broker-stopping|clock-.*|key-versions-unknown"}
              or lastmile:causes{severity="critical", member!=""}
              or (
                lastmile:causes{id=~"token-(down|marked|slow|sealed|login-blocked)|replica-(failing|missing)"}
                  and on (job, instance) (
                    sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome=~"TOKEN_.*|KEY_UNUSABLE"}[2m]))
                      / sum by (job, instance) (rate(lastmile_requests_total{method=~"KeyUse[.].*"}[2m])) > 0.01
                  )
              )
          ) unless on (job, instance, id) ALERTS{alertname=~"LastmileUrgent|LastmileCritical", alertstate="firing"}
        for: 3m
        keep_firing_for: 1m
        labels: { severity: critical }
        annotations: *cause
      # These warnings do not end by themselves, so waiting would gain nothing.
      - alert: LastmileNotice
        expr: |-
          lastmile:causes{severity="warning", id=~"anomaly-notice|approvals-waiting|budget-low|destruction-still-read|key-pool-low|notifications-lost"}
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations: *cause
      # Covers every other cause, also one that comes and goes too quickly for the rules above.
      - alert: LastmileWarning
        expr: |-
          max without (severity) (max_over_time(lastmile:causes[1m]))
            unless on (job, instance, id) ALERTS{alertname=~"Lastmile(Urgent|Critical|Lasting|Notice)", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations: *cause

      - alert: LastmileEmergencyAccess
        expr: increase(lastmile_approvals_emergency_uses_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Emergency access was used"
          runbook: docs/runbooks/alerts.md#lastmileemergencyaccess
      - alert: LastmileRecordsExhausted
        expr: increase(lastmile_records_exhausted_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Failed guesses are locking passcode-protected records"
          runbook: docs/runbooks/alerts.md#lastmilerecordsexhausted

      # Each remaining rule leaves out what the alert for a cause on the same broker explains.
      # Sums use `without`, which keeps the target's labels for the route.
      - alert: LastmileRequestsFailing
        expr: |-
          sum without (method, outcome) (
            rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome="INTERNAL"}[5m])
              or (
                rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome=~"TOKEN_.*|KEY_UNUSABLE"}[5m])
                  unless on (job, instance) ALERTS{alertstate="firing", severity="critical", id=~"tokens?-.*|pin-.*|replica-.*|device-gone|no-token-serves|key-(unusable|lost|slow)"}
                  # A broker that starts without its database cannot log in to its tokens.
                  unless on (job, instance) (
                    ALERTS{alertstate="firing", severity="critical", id=~"cluster-.*"}
                      and on (job, instance) max_over_time(lastmile_alarms{id=~"no-token-serves|key-unusable"}[1m]) > 0
                  )
              )
              or (
                rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome=~"AUDIT_.*"}[5m])
                  unless on (job, instance) ALERTS{alertstate="firing", severity="critical", id=~"log-(unwritable|inconsistent)|disk-.*|path-.*|sink-.*|egress-down|witness-conflict"}
              )
          ) / sum without (method, outcome) (rate(lastmile_requests_total{method=~"KeyUse[.].*"}[5m])) > 0.01
            unless on (job, instance) ALERTS{alertstate="firing", id="workloads-refused"}
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of key operations fail with server-side errors that no alarm explains"
          runbook: docs/runbooks/alerts.md#lastmilerequestsfailing
      - alert: LastmileOverloaded
        expr: |-
          (
            sum without (method, outcome) (rate(lastmile_requests_total{method=~"KeyUse[.].*", outcome=~"BUSY|DEADLINE_EXCEEDED"}[5m]))
              / sum without (method, outcome) (rate(lastmile_requests_total{method=~"KeyUse[.].*"}[5m])) > 0.01
              or histogram_quantile(0.99, sum without (method) (
                rate(lastmile_request_duration_seconds_bucket{method=~"KeyUse[.].*", method!="KeyUse.WatchKeys"}[5m])
              )) > 1
              or max without () (last_over_time(lastmile_queue_waiting[3m])) > 100
          ) unless on (job, instance) ALERTS{alertstate="firing", id=~"token-(down|slow)|key-slow|cluster-database-unreachable|cluster-standby-away|log-unwritable"}
            unless on (job, instance) max_over_time(lastmile_alarms{id="workloads-refused"}[1m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Key operations are slow, queue up, or fail with BUSY or DEADLINE_EXCEEDED"
          runbook: docs/runbooks/alerts.md#lastmileoverloaded
      - alert: LastmileHandshakesRefused
        expr: |-
          rate(lastmile_handshakes_refused_total{reason=~"expired|not-yet-valid|untrusted|broker-not-believed"}[5m]) > 0.1
            unless on (job, instance) ALERTS{alertstate="firing", severity="critical", id=~".*-certificate-(expired|invalid)|renewal-expired|no-valid-trust-root|trust-bundle-empty|clock-.*"}
            unless on (job, instance) max_over_time(lastmile_alarms{id="workloads-refused"}[1m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Client TLS handshakes are failing: {{ $labels.reason }}"
          runbook: docs/runbooks/alerts.md#lastmilehandshakesrefused
      # Below 256 MiB, the alarm `disk-almost-full` takes over.
      - alert: LastmileDiskFilling
        expr: |-
          predict_linear(lastmile_disk_free_bytes[6h], 24 * 3600) < 0
            and last_over_time(lastmile_disk_free_bytes[3m]) / last_over_time(lastmile_disk_size_bytes[3m]) < 0.4
            and last_over_time(lastmile_disk_free_bytes[3m]) >= 256 * 1024 * 1024
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.directory }} disk will be full within a day"
          runbook: docs/runbooks/disk-full.md
      # A live upgrade or rollback is no restart.
      # `increase` extrapolates, so two restarts give slightly more than 2.
      - alert: LastmileRestarting
        expr: |-
          changes(lastmile_cold_start_time_seconds[30m]) > 2
            or (
              increase(lastmile_gateway_restarts_total[15m]) >= 3
                unless on (job, instance) (ALERTS{id="gateways-down"} or last_over_time(ALERTS{id="gateways-down", alertstate="firing"}[15m]))
            )
            or (
              increase(lastmile_token_restarts_total[15m]) >= 3
                unless on (job, instance) (ALERTS{id="token-down"} or last_over_time(ALERTS{id="token-down", alertstate="firing"}[15m]))
            )
        labels: { severity: warning }
        annotations:
          summary: '{{ with $labels.token }}The worker for token {{ . }}{{ else }}{{ or $labels.gateway "The broker" }}{{ end }} keeps restarting'
          runbook: docs/runbooks/alerts.md#lastmilerestarting
