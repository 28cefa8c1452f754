# promtool test rules rules.test.yaml
# `fired` lists every alert that has fired so far, and `firing` those that fire now. A sample takes 15 seconds.
# In a test that is named after an alert, instance `bad` fires it.
rule_files: [rules.yaml]
evaluation_interval: 15s
tests:
  - name: LastmileDown
    interval: 15s
    input_series:
      - { series: 'up{job="lastmile",instance="bad"}', values: "0x40" }
      - { series: 'up{job="lastmile",instance="flaky"}', values: "0x6 1 0x6 1 0x6 1 0x6 1 0x6 1" }
    promql_expr_test:
      - {
          expr: &fired 'group by (alertname, instance, id) (max_over_time(ALERTS{alertstate="firing", instance!=""}[2h]))',
          eval_time: 105s,
        }
      - expr: *fired
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="LastmileDown",instance="bad"}', value: 1 }
  - name: LastmileUrgent
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="canary-requested",severity="critical",job="lastmile",instance="bad"}',
          values: "0 1x40",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 15s
        exp_samples:
          - { labels: '{alertname="LastmileUrgent",instance="bad",id="canary-requested"}', value: 1 }
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LastmileUrgent",instance="bad",id="canary-requested"}', value: 1 }
    alert_rule_test:
      - eval_time: 1m
        alertname: LastmileUrgent
        exp_alerts:
          - exp_labels: { job: lastmile, instance: bad, id: canary-requested, severity: critical }
            exp_annotations:
              summary: "canary-requested: `lastmile status` prints the remedy and the effects"
              runbook: docs/reference/alarms.md#canary-requested
  - name: LastmileCritical
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="bad"}',
          values: "1x40",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="blip"}',
          values: "1x2 stale",
        }
    promql_expr_test:
      - { expr: *fired, eval_time: 45s }
      - expr: *fired
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="bad",id="token-down"}', value: 1 }
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="bad",id="token-down"}', value: 1 }
    alert_rule_test:
      - eval_time: 1m
        alertname: LastmileCritical
        exp_alerts:
          - exp_labels: { job: lastmile, instance: bad, id: token-down, severity: critical }
            exp_annotations:
              summary: "token-down: `lastmile status` prints the remedy and the effects"
              runbook: docs/runbooks/hsm-down.md
  - name: LastmileLasting
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="clock-stepped",severity="critical",job="lastmile",instance="bad"}',
          values: "1x40",
        }
      - {
          series: 'lastmile_alarm_causes{id="clock-stepped",severity="critical",job="lastmile",instance="adopted"}',
          values: "1x9 0x40",
        }
    promql_expr_test:
      - { expr: *fired, eval_time: 165s }
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LastmileLasting",instance="bad",id="clock-stepped"}', value: 1 }
  - name: LastmileNotice
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="budget-low",severity="warning",job="lastmile",instance="bad"}',
          values: "1x40",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 0s
        exp_samples:
          - { labels: '{alertname="LastmileNotice",instance="bad",id="budget-low"}', value: 1 }
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LastmileNotice",instance="bad",id="budget-low"}', value: 1 }
  - name: LastmileWarning
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="sink-behind",severity="warning",job="lastmile",instance="bad"}',
          values: "1x40",
        }
      - {
          series: 'lastmile_alarm_causes{id="sink-behind",severity="warning",job="lastmile",instance="brief"}',
          values: "1x12 0x40",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-drained",severity="info",job="lastmile",instance="brief"}',
          values: "1x40",
        }
    promql_expr_test:
      - { expr: *fired, eval_time: 285s }
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LastmileWarning",instance="bad",id="sink-behind"}', value: 1 }
  - name: LastmileEmergencyAccess
    interval: 15s
    input_series:
      - { series: 'lastmile_approvals_emergency_uses_total{job="lastmile",instance="bad"}', values: "0 1x40" }
    promql_expr_test:
      - { expr: *fired, eval_time: 0s }
      - expr: *fired
        eval_time: 15s
        exp_samples:
          - { labels: '{alertname="LastmileEmergencyAccess",instance="bad"}', value: 1 }
  - name: LastmileRecordsExhausted
    interval: 15s
    input_series:
      - { series: 'lastmile_records_exhausted_total{job="lastmile",instance="bad"}', values: "0 1x40" }
    promql_expr_test:
      - { expr: *fired, eval_time: 0s }
      - expr: *fired
        eval_time: 15s
        exp_samples:
          - { labels: '{alertname="LastmileRecordsExhausted",instance="bad"}', value: 1 }
  - name: LastmileRequestsFailing
    interval: 15s
    input_series:
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="OK",job="lastmile",instance="bad"}',
          values: "0+90x60",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="TOKEN_FAILED",job="lastmile",instance="bad"}',
          values: "0+10x60",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="OK",job="lastmile",instance="near"}',
          values: "0+200x60",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="INTERNAL",job="lastmile",instance="near"}',
          values: "0+1x60",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="INTERNAL",job="lastmile",instance="out"}',
          values: "0+10x60",
        }
      - {
          series: 'lastmile_alarm_causes{id="workloads-refused",severity="critical",job="lastmile",instance="out"}',
          values: "1x60",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 5m
        exp_samples:
          - &out { labels: '{alertname="LastmileCritical",instance="out",id="workloads-refused"}', value: 1 }
      - expr: *fired
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="LastmileRequestsFailing",instance="bad"}', value: 1 }
          - *out
  - name: LastmileOverloaded
    interval: 15s
    input_series:
      - { series: 'lastmile_queue_waiting{job="lastmile",instance="bad"}', values: "101x60" }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="BUSY",job="lastmile",instance="busy"}',
          values: "0+10x60",
        }
      - {
          series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="1",job="lastmile",instance="slow"}',
          values: "0x60",
        }
      - {
          series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="5",job="lastmile",instance="slow"}',
          values: "0+10x60",
        }
      - {
          series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="+Inf",job="lastmile",instance="slow"}',
          values: "0+10x60",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="BUSY",job="lastmile",instance="explained"}',
          values: "0+10x60",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-slow",severity="warning",job="lastmile",instance="explained"}',
          values: "1x60",
        }
      - {
          series: 'lastmile_alarm_causes{id="witness-failing",severity="warning",job="lastmile",instance="busy"}',
          values: "1x60",
        }
      - { series: 'lastmile_queue_waiting{job="lastmile",instance="out"}', values: "101x60" }
      - {
          series: 'lastmile_alarms{id="workloads-refused",severity="critical",job="lastmile",instance="out"}',
          values: "1x60",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="LastmileOverloaded",instance="bad"}', value: 1 }
          - { labels: '{alertname="LastmileOverloaded",instance="busy"}', value: 1 }
          - { labels: '{alertname="LastmileOverloaded",instance="slow"}', value: 1 }
          - { labels: '{alertname="LastmileWarning",instance="explained",id="token-slow"}', value: 1 }
          - { labels: '{alertname="LastmileWarning",instance="busy",id="witness-failing"}', value: 1 }
  - name: LastmileHandshakesRefused
    interval: 15s
    input_series:
      - {
          series: 'lastmile_handshakes_refused_total{reason="expired",job="lastmile",instance="bad"}',
          values: "0+9x90",
        }
      - {
          series: 'lastmile_handshakes_refused_total{reason="expired",job="lastmile",instance="explained"}',
          values: "0+9x90",
        }
      - {
          series: 'lastmile_alarm_causes{id="tls-certificate-expired",severity="critical",job="lastmile",instance="explained"}',
          values: "1x90",
        }
      - {
          series: 'lastmile_handshakes_refused_total{reason="untrusted",job="lastmile",instance="locked-out"}',
          values: "0+9x90",
        }
      - {
          series: 'lastmile_alarms{id="workloads-refused",severity="critical",job="lastmile",instance="locked-out"}',
          values: "1x90",
        }
      - {
          series: 'lastmile_alarm_causes{id="tls-file-rejected",severity="critical",job="lastmile",instance="locked-out"}',
          values: "1x90",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="LastmileHandshakesRefused",instance="bad"}', value: 1 }
          - {
              labels: '{alertname="LastmileCritical",instance="locked-out",id="tls-file-rejected"}',
              value: 1,
            }
          - {
              labels: '{alertname="LastmileCritical",instance="explained",id="tls-certificate-expired"}',
              value: 1,
            }
  - name: LastmileDiskFilling
    interval: 15s
    input_series:
      - {
          series: 'lastmile_disk_free_bytes{job="lastmile",instance="bad"}',
          values: "3000000000-1000000x160",
        }
      - { series: 'lastmile_disk_size_bytes{job="lastmile",instance="bad"}', values: "10000000000x160" }
      - {
          series: 'lastmile_disk_free_bytes{job="lastmile",instance="full"}',
          values: "200000000-1000000x160",
        }
      - { series: 'lastmile_disk_size_bytes{job="lastmile",instance="full"}', values: "10000000000x160" }
      - {
          series: 'lastmile_alarm_causes{id="disk-almost-full",severity="critical",job="lastmile",instance="full"}',
          values: "1x160",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="LastmileDiskFilling",instance="bad"}', value: 1 }
          - { labels: '{alertname="LastmileCritical",instance="full",id="disk-almost-full"}', value: 1 }
  - name: LastmileRestarting
    interval: 15s
    input_series:
      - {
          series: 'lastmile_cold_start_time_seconds{job="lastmile",instance="bad"}',
          values: "1x13 2x13 3x1 4x40",
        }
      - {
          series: 'lastmile_process_start_time_seconds{job="lastmile",instance="upgraded"}',
          values: "1 2 3 4x40",
        }
      - { series: 'lastmile_cold_start_time_seconds{job="lastmile",instance="upgraded"}', values: "1x43" }
      - { series: 'lastmile_gateway_restarts_total{job="lastmile",instance="gateway"}', values: "0 1 2 3x40" }
      - { series: 'lastmile_token_restarts_total{job="lastmile",instance="worker"}', values: "0 1 2 3x40" }
      - { series: 'lastmile_gateway_restarts_total{job="lastmile",instance="twice"}', values: "_x4 5 6 7x40" }
      - {
          series: 'lastmile_token_restarts_total{job="lastmile",instance="unblocked"}',
          values: "_x4 5 6 7x40",
        }
      - {
          series: 'lastmile_token_restarts_total{job="lastmile",instance="explained"}',
          values: "0+1x24 24x16",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="warning",job="lastmile",instance="explained"}',
          values: "1x24 0x16",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LastmileRestarting",instance="bad"}', value: 1 }
          - { labels: '{alertname="LastmileRestarting",instance="gateway"}', value: 1 }
          - { labels: '{alertname="LastmileRestarting",instance="worker"}', value: 1 }
          - { labels: '{alertname="LastmileWarning",instance="explained",id="token-down"}', value: 1 }
  - name: a broker alerts on its causes, and not on their effects
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarms{id="key-unusable",severity="critical",job="lastmile",instance="a"}',
          values: "1x40",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="a"}',
          values: "1x40",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="a",id="token-down"}', value: 1 }
  - name: a database outage fires once, and at once if half of a short grace has passed
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="cluster-database-unreachable",severity="critical",job="lastmile",instance="short"}',
          values: "1x40",
        }
      - { series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="short"}', values: "5+15x40" }
      - { series: 'lastmile_cluster_grace_seconds{job="lastmile",instance="short"}', values: "30x40" }
      - {
          series: 'lastmile_alarm_causes{id="cluster-database-unreachable",severity="critical",job="lastmile",instance="long"}',
          values: "1x40",
        }
      - { series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="long"}', values: "5+15x40" }
      - { series: 'lastmile_cluster_grace_seconds{job="lastmile",instance="long"}', values: "600x40" }
    promql_expr_test:
      - expr: *fired
        eval_time: 15s
        exp_samples:
          - {
              labels: '{alertname="LastmileUrgent",instance="short",id="cluster-database-unreachable"}',
              value: 1,
            }
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - {
              labels: '{alertname="LastmileUrgent",instance="short",id="cluster-database-unreachable"}',
              value: 1,
            }
          - {
              labels: '{alertname="LastmileCritical",instance="long",id="cluster-database-unreachable"}',
              value: 1,
            }
  - name: a token that goes through several IDs fires one alert in time
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="a"}',
          values: "1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-degraded",severity="critical",job="lastmile",instance="a"}',
          values: "stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="b"}',
          values: "1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-marked",severity="critical",job="lastmile",instance="b"}',
          values: "stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="a",id="token-down"}', value: 1 }
          - { labels: '{alertname="LastmileCritical",instance="b",id="token-down"}', value: 1 }
      - expr: *fired
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="a",id="token-down"}', value: 1 }
          - { labels: '{alertname="LastmileCritical",instance="b",id="token-down"}', value: 1 }
  - name: a token that is down hides no marks of another
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="warning",job="lastmile",instance="a"}',
          values: "1x40",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-marked",severity="warning",job="lastmile",instance="a"}',
          values: "0x4 1x40",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="LastmileWarning",instance="a",id="token-down"}', value: 1 }
          - { labels: '{alertname="LastmileWarning",instance="a",id="token-marked"}', value: 1 }
  - name: a cause whose severity rises or alternates fires one alert
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="warning",job="lastmile",instance="rises"}',
          values: "1x8 0x40",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="rises"}',
          values: "_x9 1x40",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="warning",job="lastmile",instance="flaps"}',
          values: "1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="flaps"}',
          values: "stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1 stale stale 1 1",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="rises",id="token-down"}', value: 1 }
          - { labels: '{alertname="LastmileWarning",instance="flaps",id="token-down"}', value: 1 }
  - name: a cause covers only the failures that it explains, at its own broker
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="token"}',
          values: "1x40 stale",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="TOKEN_UNREACHABLE",job="lastmile",instance="token"}',
          values: "0+10x40 400x40",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="OK",job="lastmile",instance="token"}',
          values: "0+10x80",
        }
      - {
          series: 'lastmile_alarm_causes{id="token-marked",severity="warning",job="lastmile",instance="marked"}',
          values: "1x80",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="TOKEN_UNREACHABLE",job="lastmile",instance="marked"}',
          values: "0+10x80",
        }
      - {
          series: 'lastmile_alarm_causes{id="disk-almost-full",severity="critical",job="lastmile",instance="disk"}',
          values: "1x80",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="AUDIT_UNAVAILABLE",job="lastmile",instance="disk"}',
          values: "0+10x80",
        }
      - {
          series: 'lastmile_alarm_causes{id="disk-almost-full",severity="critical",job="lastmile",instance="both"}',
          values: "1x80",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="TOKEN_UNREACHABLE",job="lastmile",instance="both"}',
          values: "0+10x80",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="token",id="token-down"}', value: 1 }
          - { labels: '{alertname="LastmileLasting",instance="marked",id="token-marked"}', value: 1 }
          - { labels: '{alertname="LastmileCritical",instance="disk",id="disk-almost-full"}', value: 1 }
          - { labels: '{alertname="LastmileCritical",instance="both",id="disk-almost-full"}', value: 1 }
          - { labels: '{alertname="LastmileRequestsFailing",instance="both"}', value: 1 }
  - name: a lost database covers the tokens' failures only if it leaves keys unusable
    interval: 15s
    input_series:
      - {
          series: 'lastmile_alarm_causes{id="cluster-database-unreachable",severity="critical",job="lastmile",instance="restarted"}',
          values: "1x80",
        }
      - {
          series: 'lastmile_alarms{id="no-token-serves",severity="critical",job="lastmile",instance="restarted"}',
          values: "1x80",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="TOKEN_UNREACHABLE",job="lastmile",instance="restarted"}',
          values: "0+10x80",
        }
      - {
          series: 'lastmile_alarm_causes{id="cluster-database-unreachable",severity="critical",job="lastmile",instance="both"}',
          values: "1x80",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="TOKEN_UNREACHABLE",job="lastmile",instance="both"}',
          values: "0+10x80",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {
              labels: '{alertname="LastmileCritical",instance="restarted",id="cluster-database-unreachable"}',
              value: 1,
            }
          - {
              labels: '{alertname="LastmileCritical",instance="both",id="cluster-database-unreachable"}',
              value: 1,
            }
          - { labels: '{alertname="LastmileRequestsFailing",instance="both"}', value: 1 }
  - name: another member's trouble is reported only if that member has no alert
    interval: 15s
    input_series:
      - { series: 'up{job="lastmile",instance="killed"}', values: "1 0x60" }
      - {
          series: 'lastmile_cluster_member{member="killed",job="lastmile",instance="killed"}',
          values: "1 stale",
        }
      - {
          series: 'lastmile_alarm_causes{id="cluster-member-silent",severity="critical",member="killed",job="lastmile",instance="a"}',
          values: "_ 1x60",
        }
      - { series: 'lastmile_cluster_member{member="sick",job="lastmile",instance="sick"}', values: "1x60" }
      - {
          series: 'lastmile_alarm_causes{id="cluster-database-unreachable",severity="critical",job="lastmile",instance="sick"}',
          values: "1x60",
        }
      - {
          series: 'lastmile_alarm_causes{id="cluster-member-silent",severity="warning",member="sick",job="lastmile",instance="b"}',
          values: "1x60",
        }
      - {
          series: 'lastmile_cluster_member{member="unaware",job="lastmile",instance="unaware"}',
          values: "1x60",
        }
      - {
          series: 'up{job="lastmile",instance="unaware"}',
          values: "1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0",
        }
      - {
          series: 'lastmile_alarm_causes{id="cluster-member-silent",severity="warning",member="unaware",job="lastmile",instance="c"}',
          values: "1x60",
        }
      - {
          series: 'lastmile_alarm_causes{id="cluster-member-silent",severity="warning",member="unscraped",job="lastmile",instance="d"}',
          values: "1x60",
        }
    promql_expr_test:
      - expr: *fired
        eval_time: 14m
        exp_samples:
          - { labels: '{alertname="LastmileDown",instance="killed"}', value: 1 }
          - {
              labels: '{alertname="LastmileCritical",instance="sick",id="cluster-database-unreachable"}',
              value: 1,
            }
          - { labels: '{alertname="LastmileWarning",instance="c",id="cluster-member-silent"}', value: 1 }
          - { labels: '{alertname="LastmileWarning",instance="d",id="cluster-member-silent"}', value: 1 }
  - name: an alert outlasts failed scrapes, and resolves soon after its cause
    interval: 15s
    input_series:
      - { series: 'up{job="lastmile",instance="a"}', values: "1 0x6 1 0x6 1 0x6 1 0x6 1 0x6" }
      - {
          series: 'lastmile_alarm_causes{id="token-down",severity="critical",job="lastmile",instance="a"}',
          values: "1 stale _x6 1 stale",
        }
    promql_expr_test:
      - expr: &firing 'group by (alertname, instance, id) (ALERTS{alertstate="firing", instance!=""})'
        eval_time: 225s
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="a",id="token-down"}', value: 1 }
      - { expr: *firing, eval_time: 330s }
      - expr: *fired
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="LastmileCritical",instance="a",id="token-down"}', value: 1 }
  - name: a restart of 90 seconds fires nothing
    interval: 15s
    input_series:
      - { series: 'up{job="lastmile",instance="a"}', values: "1 1 0x5 1x40" }
      - {
          series: 'lastmile_alarm_causes{id="broker-stopping",severity="critical",job="lastmile",instance="a"}',
          values: "1 1 stale _x5 0x40",
        }
    promql_expr_test:
      - { expr: *fired, eval_time: 10m }
  - name: alerts keep the label of their deployment, and a member of the same name in another one silences none
    interval: 15s
    input_series:
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="INTERNAL",job="lastmile",instance="s",deployment="staging"}',
          values: "0+10x60",
        }
      - {
          series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="BUSY",job="lastmile",instance="s",deployment="staging"}',
          values: "0+10x60",
        }
      - {
          series: 'lastmile_queue_waiting{job="lastmile",instance="s",deployment="staging"}',
          values: "101x60",
        }
      - {
          series: 'lastmile_cluster_member{member="west",job="lastmile",instance="s",deployment="staging"}',
          values: "1x60",
        }
      - {
          series: 'lastmile_alarm_causes{id="witness-failing",severity="warning",job="lastmile",instance="s",deployment="staging"}',
          values: "1x60",
        }
      - {
          series: 'lastmile_alarm_causes{id="cluster-member-silent",severity="warning",member="west",job="lastmile",instance="p",deployment="production"}',
          values: "1x60",
        }
    promql_expr_test:
      - expr: 'count by (alertname, deployment) (ALERTS{alertstate="firing", instance!=""})'
        eval_time: 14m
        exp_samples:
          - { labels: '{alertname="LastmileRequestsFailing",deployment="staging"}', value: 1 }
          - { labels: '{alertname="LastmileOverloaded",deployment="staging"}', value: 1 }
          - { labels: '{alertname="LastmileWarning",deployment="staging"}', value: 1 }
          - { labels: '{alertname="LastmileWarning",deployment="production"}', value: 1 }
