# promtool test rules alerts.test.yaml
# In each test, instance `bad` fires the alert, but not early. Instance `near` stays just short of firing, and no other fires.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: LastmileCriticalAlarm
    interval: 1m
    input_series:
      - series: 'lastmile_alarms{id="renewal-expired",severity="critical",job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_alarms{id="renewal-expired",severity="critical",job="lastmile",instance="near"}'
        values: "1x2 0x60"
      - series: 'lastmile_alarms{id="renewal-stopped",severity="warning",job="lastmile",instance="near"}'
        values: "1x60"
      - series: 'lastmile_alarms{id="credential-copied",severity="critical",job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance, severity) (ALERTS{alertname="LastmileCriticalAlarm",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance, severity) (ALERTS{alertname="LastmileCriticalAlarm",alertstate="firing"})'
        eval_time: 3m
        exp_samples: [{ labels: '{instance="bad",severity="critical"}', value: 1 }]
  - name: LastmileWarningAlarm
    interval: 1m
    input_series:
      - series: 'lastmile_alarms{id="renewal-stopped",severity="warning",job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_alarms{id="renewal-stopped",severity="warning",job="lastmile",instance="near"}'
        values: "1x14 0x60"
      - series: 'lastmile_alarms{id="anomalies-on-member",severity="info",job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance, severity) (ALERTS{alertname="LastmileWarningAlarm",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count by (instance, severity) (ALERTS{alertname="LastmileWarningAlarm",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{instance="bad",severity="warning"}', value: 1 }]
  - name: LastmileCredentialCopied
    interval: 1m
    input_series:
      - series: 'lastmile_alarms{id="credential-copied",severity="critical",job="lastmile",instance="bad"}'
        values: "0 1x60"
      - series: 'lastmile_alarms{id="anomaly-notice",severity="warning",job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance, severity) (ALERTS{alertname="LastmileCredentialCopied",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance, severity) (ALERTS{alertname="LastmileCredentialCopied",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad",severity="critical"}', value: 1 }]
  - name: LastmileDown
    interval: 1m
    input_series:
      - series: 'up{job="lastmile",instance="bad"}'
        values: "0x60"
      - series: 'up{job="lastmile",instance="near"}'
        values: "0x1 1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileDown",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileDown",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileNotServing
    interval: 1m
    input_series:
      - series: 'lastmile_serving{job="lastmile",instance="bad"}'
        values: "0x60"
      - series: 'lastmile_serving{job="lastmile",instance="near"}'
        values: "0x1 1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileNotServing",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileNotServing",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileRestarting
    interval: 1m
    input_series:
      - series: 'lastmile_process_start_time_seconds{job="lastmile",instance="bad"}'
        values: "1 1 1 2 3 4x60"
      - series: 'lastmile_process_start_time_seconds{job="lastmile",instance="near"}'
        values: "1 1 1 2 3x60"
      - series: 'lastmile_process_start_time_seconds{job="lastmile",instance="upgraded"}'
        values: "1 2 3 4 5x60"
      - series: 'lastmile_cold_start_time_seconds{job="lastmile",instance="upgraded"}'
        values: "1 stale"
      - series: 'lastmile_alarm_causes{id="broker-stopping",job="lastmile",instance="upgraded"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRestarting",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRestarting",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileGatewayRestarting
    interval: 1m
    input_series:
      - series: 'lastmile_gateway_restarts_total{gateway="gateway-1",job="lastmile",instance="bad"}'
        values: "0 0 0 1 2 3x60"
      - series: 'lastmile_gateway_restarts_total{gateway="gateway-1",job="lastmile",instance="near"}'
        values: "_ _ 5 6 7x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileGatewayRestarting",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileGatewayRestarting",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileFileNotInForce
    interval: 1m
    input_series:
      - series: 'lastmile_file_not_in_force{file="policy",job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_file_not_in_force{file="policy",job="lastmile",instance="near"}'
        values: "1x9 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileFileNotInForce",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileFileNotInForce",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmilePartNeedsAttention
    interval: 1m
    input_series:
      - series: 'lastmile_problems{part="courier",job="lastmile",instance="bad"}'
        values: "2x60"
      - series: 'lastmile_problems{part="courier",job="lastmile",instance="near"}'
        values: "1x14 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmilePartNeedsAttention",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count by (instance) (ALERTS{alertname="LastmilePartNeedsAttention",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileNoticesLost
    interval: 1m
    input_series:
      - series: 'lastmile_courier_lost_total{job="lastmile",instance="bad"}'
        values: "0 0 0 1x60"
      - series: 'lastmile_courier_lost_total{job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileNoticesLost",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileNoticesLost",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileRequestsFailing
    interval: 1m
    input_series:
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="OK",job="lastmile",instance="bad"}'
        values: "0+1000x60"
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="OK",job="lastmile",instance="near"}'
        values: "0+1000x60"
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="TOKEN_UNREACHABLE",job="lastmile",instance="bad"}'
        values: "0+20x60"
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="TOKEN_UNREACHABLE",job="lastmile",instance="near"}'
        values: "0+5x60"
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="POLICY_DENIED",job="lastmile",instance="near"}'
        values: "0+500x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRequestsFailing",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRequestsFailing",alertstate="firing"})'
        eval_time: 6m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileOverloaded
    interval: 1m
    input_series:
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="OK",job="lastmile",instance="bad"}'
        values: "0+1000x60"
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="OK",job="lastmile",instance="near"}'
        values: "0+1000x60"
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="BUSY",job="lastmile",instance="bad"}'
        values: "0+20x60"
      - series: 'lastmile_requests_total{method="KeyUse.Sign",outcome="BUSY",job="lastmile",instance="near"}'
        values: "0+5x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileOverloaded",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileOverloaded",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileSlow
    interval: 1m
    input_series:
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="1",job="lastmile",instance="bad"}'
        values: "0+950x60"
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="1",job="lastmile",instance="near"}'
        values: "0+995x60"
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="2.5",job="lastmile",instance="bad"}'
        values: "0+1000x60"
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="2.5",job="lastmile",instance="near"}'
        values: "0+1000x60"
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="+Inf",job="lastmile",instance="bad"}'
        values: "0+1000x60"
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.Sign",le="+Inf",job="lastmile",instance="near"}'
        values: "0+1000x60"
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.WatchKeys",le="1",job="lastmile",instance="near"}'
        values: "0x60"
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.WatchKeys",le="2.5",job="lastmile",instance="near"}'
        values: "0+900x60"
      - series: 'lastmile_request_duration_seconds_bucket{method="KeyUse.WatchKeys",le="+Inf",job="lastmile",instance="near"}'
        values: "0+900x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileSlow",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileSlow",alertstate="firing"})'
        eval_time: 16m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileQueueStanding
    interval: 1m
    input_series:
      - series: 'lastmile_queue_waiting{job="lastmile",instance="bad"}'
        values: "101x60"
      - series: 'lastmile_queue_waiting{job="lastmile",instance="near"}'
        values: "100x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileQueueStanding",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileQueueStanding",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileHandshakesRefused
    interval: 1m
    input_series:
      - series: 'lastmile_handshakes_refused_total{reason="expired",job="lastmile",instance="bad"}'
        values: "0+60x60"
      - series: 'lastmile_handshakes_refused_total{reason="expired",job="lastmile",instance="near"}'
        values: "0+3x60"
      - series: 'lastmile_handshakes_refused_total{reason="not-tls",job="lastmile",instance="near"}'
        values: "0+600x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileHandshakesRefused",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileHandshakesRefused",alertstate="firing"})'
        eval_time: 16m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileTokenDown
    interval: 1m
    input_series:
      - series: 'lastmile_token_state{token="a",state="down",job="lastmile",instance="bad"}'
        values: "1 0 1 0 1 0 1 0"
      - series: 'lastmile_token_state{token="a",state="starting",job="lastmile",instance="bad"}'
        values: "0 1 0 1 0 1 0 1"
      - series: 'lastmile_token_state{token="a",state="down",job="lastmile",instance="near"}'
        values: "0x60"
      - series: 'lastmile_token_state{token="a",state="draining",job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenDown",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenDown",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileTokenWorkerRestarting
    interval: 1m
    input_series:
      - series: 'lastmile_token_restarts_total{token="a",job="lastmile",instance="bad"}'
        values: "0 0 0 1 2 3x60"
      - series: 'lastmile_token_restarts_total{token="a",job="lastmile",instance="near"}'
        values: "_ _ 5 6 7x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenWorkerRestarting",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenWorkerRestarting",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileTokenBlocked
    interval: 1m
    input_series:
      - series: 'lastmile_token_state{token="a",state="blocked",job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_token_state{token="a",state="blocked",job="lastmile",instance="near"}'
        values: "0x60"
      - series: 'lastmile_token_state{token="a",state="ready",job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenBlocked",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenBlocked",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileTokenSealed
    interval: 1m
    input_series:
      - series: 'lastmile_token_state{token="a",state="sealed",job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_token_state{token="a",state="sealed",job="lastmile",instance="near"}'
        values: "0x60"
      - series: 'lastmile_token_state{token="a",state="ready",job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenSealed",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenSealed",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileTokenMarked
    interval: 1m
    input_series:
      - series: 'lastmile_token_marks{token="a",operation="encrypt A256GCM",job="lastmile",instance="bad"}'
        values: "3x60"
      - series: 'lastmile_token_marks{token="a",operation="encrypt A256GCM",job="lastmile",instance="near"}'
        values: "1x1 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenMarked",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileTokenMarked",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileKeysUnusable
    interval: 1m
    input_series:
      - series: 'lastmile_keys_unusable{job="lastmile",instance="bad"}'
        values: "3x60"
      - series: 'lastmile_keys_unusable{job="lastmile",instance="near"}'
        values: "1x1 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileKeysUnusable",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileKeysUnusable",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileKeysShort
    interval: 1m
    input_series:
      - series: 'lastmile_keys_short{job="lastmile",instance="bad"}'
        values: "3x60"
      - series: 'lastmile_keys_short{job="lastmile",instance="near"}'
        values: "1x29 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileKeysShort",alertstate="firing"})'
        eval_time: 29m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileKeysShort",alertstate="firing"})'
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileRotationStopped
    interval: 1m
    input_series:
      - series: 'lastmile_rotations{state="stopped",job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_rotations{state="stopped",job="lastmile",instance="near"}'
        values: "0x60"
      - series: 'lastmile_rotations{state="paused",job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRotationStopped",alertstate="firing"})'
        eval_time: 29m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRotationStopped",alertstate="firing"})'
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileLogUnwritable
    interval: 1m
    input_series:
      - series: 'lastmile_log_writable{job="lastmile",instance="bad"}'
        values: "0x60"
      - series: 'lastmile_log_writable{job="lastmile",instance="near"}'
        values: "0 1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileLogUnwritable",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileLogUnwritable",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileDiskFilling
    interval: 1m
    input_series:
      - series: 'lastmile_disk_free_bytes{directory="log",job="lastmile",instance="bad"}'
        values: "30e9-3e7x60"
      - series: 'lastmile_disk_free_bytes{directory="log",job="lastmile",instance="near"}'
        values: "30e9-1e7x60"
      - series: 'lastmile_disk_size_bytes{directory="log",job="lastmile",instance="bad"}'
        values: "100e9x60"
      - series: 'lastmile_disk_size_bytes{directory="log",job="lastmile",instance="near"}'
        values: "100e9x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileDiskFilling",alertstate="firing"})'
        eval_time: 29m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileDiskFilling",alertstate="firing"})'
        eval_time: 31m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileDiskAlmostFull
    interval: 1m
    input_series:
      - series: 'lastmile_disk_free_bytes{directory="log",job="lastmile",instance="bad"}'
        values: "260e6x60"
      - series: 'lastmile_disk_free_bytes{directory="log",job="lastmile",instance="near"}'
        values: "270e6x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileDiskAlmostFull",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileDiskAlmostFull",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileLogUnsigned
    interval: 1m
    input_series:
      - series: 'lastmile_log_entries{job="lastmile",instance="bad"}'
        values: "10+10x60"
      - series: 'lastmile_log_entries{job="lastmile",instance="near"}'
        values: "0+10x60"
      - series: 'lastmile_log_signed{job="lastmile",instance="bad"}'
        values: "5x60"
      - series: 'lastmile_log_signed{job="lastmile",instance="near"}'
        values: "0 0+10x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileLogUnsigned",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileLogUnsigned",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileLogUnwitnessed
    interval: 1m
    input_series:
      - series: 'lastmile_log_signed{job="lastmile",instance="bad"}'
        values: "10+10x60"
      - series: 'lastmile_log_signed{job="lastmile",instance="near"}'
        values: "10+10x60"
      - series: 'lastmile_log_witnessed{job="lastmile",instance="bad"}'
        values: "5x60"
      - series: 'lastmile_log_witnessed{job="lastmile",instance="near"}'
        values: "0x60"
      - series: 'lastmile_witness_problem{witness="w",job="lastmile",instance="bad"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileLogUnwitnessed",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileLogUnwitnessed",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileWitnessProblem
    interval: 1m
    input_series:
      - series: 'lastmile_witness_problem{witness="w",job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_witness_problem{witness="w",job="lastmile",instance="near"}'
        values: "1x14 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileWitnessProblem",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileWitnessProblem",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileSinkBehind
    interval: 1m
    input_series:
      - series: 'lastmile_sink_ok{sink="siem",job="lastmile",instance="bad"}'
        values: "0x60"
      - series: 'lastmile_sink_ok{sink="siem",job="lastmile",instance="near"}'
        values: "0x9 1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileSinkBehind",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileSinkBehind",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileRetentionStuck
    interval: 1m
    input_series:
      - series: 'lastmile_log_retention_stuck{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_log_retention_stuck{job="lastmile",instance="near"}'
        values: "1x29 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRetentionStuck",alertstate="firing"})'
        eval_time: 29m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRetentionStuck",alertstate="firing"})'
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileKeyUsedAroundBroker
    interval: 1m
    input_series:
      - series: 'lastmile_reconciliation_findings{job="lastmile",instance="bad"}'
        values: "0 0 0 1x60"
      - series: 'lastmile_reconciliation_findings{job="lastmile",instance="near"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileKeyUsedAroundBroker",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileKeyUsedAroundBroker",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileReconciliationIncomplete
    interval: 1m
    input_series:
      - series: 'lastmile_reconciliation_problems{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_reconciliation_problems{job="lastmile",instance="near"}'
        values: "1x29 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileReconciliationIncomplete",alertstate="firing"})'
        eval_time: 29m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileReconciliationIncomplete",alertstate="firing"})'
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileAnomalyDetected
    interval: 1m
    input_series:
      - series: 'lastmile_anomaly_findings{signal="canary",job="lastmile",instance="bad"}'
        values: "0 0 1x60"
      - series: 'lastmile_anomaly_findings{signal="canary",job="lastmile",instance="near"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileAnomalyDetected",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileAnomalyDetected",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileAnomalyDetectionStalled
    interval: 1m
    input_series:
      - series: 'lastmile_anomaly_stalled{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_anomaly_stalled{job="lastmile",instance="near"}'
        values: "1x4 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileAnomalyDetectionStalled",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileAnomalyDetectionStalled",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileWrongHolder
    interval: 1m
    input_series:
      - series: 'lastmile_wrong_holders_total{reason="EVIDENCE_REPLAYED",job="lastmile",instance="bad"}'
        values: "0 0 0 1x60"
      - series: 'lastmile_wrong_holders_total{reason="EVIDENCE_REPLAYED",job="lastmile",instance="near"}'
        values: "1 1 1 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileWrongHolder",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileWrongHolder",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileRecordsExhausted
    interval: 1m
    input_series:
      - series: 'lastmile_records_exhausted_total{job="lastmile",instance="bad"}'
        values: "0 0 0 1x60"
      - series: 'lastmile_records_exhausted_total{job="lastmile",instance="near"}'
        values: "1 1 1 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRecordsExhausted",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRecordsExhausted",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileEmergencyAccess
    interval: 1m
    input_series:
      - series: 'lastmile_approvals_emergency_uses_total{job="lastmile",instance="bad"}'
        values: "0 0 0 1x60"
      - series: 'lastmile_approvals_emergency_uses_total{job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileEmergencyAccess",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileEmergencyAccess",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileApprovalsStopped
    interval: 1m
    input_series:
      - series: 'lastmile_approvals_stopped{job="lastmile",instance="bad"}'
        values: "0 0 0 1x60"
      - series: 'lastmile_approvals_stopped{job="lastmile",instance="near"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileApprovalsStopped",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileApprovalsStopped",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileApprovalsWaiting
    interval: 1m
    input_series:
      - series: 'lastmile_approvals_pending_age_seconds{job="lastmile",instance="bad"}'
        values: "14200+60x60"
      - series: 'lastmile_approvals_pending_age_seconds{job="lastmile",instance="near"}'
        values: "10000+60x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileApprovalsWaiting",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileApprovalsWaiting",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileCertificateExpiring
    interval: 1m
    input_series:
      - series: 'lastmile_certificate_expiry_timestamp_seconds{source="broker.certificate",job="lastmile",instance="bad"}'
        values: "20000x60"
      - series: 'lastmile_certificate_expiry_timestamp_seconds{source="broker.certificate",job="lastmile",instance="near"}'
        values: "33000x60"
      - series: 'lastmile_certificate_lifetime_seconds{source="broker.certificate",job="lastmile",instance="bad"}'
        values: "100000x60"
      - series: 'lastmile_certificate_lifetime_seconds{source="broker.certificate",job="lastmile",instance="near"}'
        values: "100000x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileCertificateExpiring",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileCertificateExpiring",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileCertificateAboutToEnd
    interval: 1m
    input_series:
      - series: 'lastmile_certificate_expiry_timestamp_seconds{source="broker.certificate",job="lastmile",instance="bad"}'
        values: "9000x60"
      - series: 'lastmile_certificate_expiry_timestamp_seconds{source="broker.certificate",job="lastmile",instance="near"}'
        values: "20000x60"
      - series: 'lastmile_certificate_lifetime_seconds{source="broker.certificate",job="lastmile",instance="bad"}'
        values: "100000x60"
      - series: 'lastmile_certificate_lifetime_seconds{source="broker.certificate",job="lastmile",instance="near"}'
        values: "100000x60"
      - series: 'lastmile_certificate_expiry_timestamp_seconds{source="trust_bundle",job="lastmile",instance="spire"}'
        values: "7200x60"
      - series: 'lastmile_certificate_lifetime_seconds{source="trust_bundle",job="lastmile",instance="spire"}'
        values: "86400x60"
      - series: 'lastmile_certificate_expiry_timestamp_seconds{source="clients",job="lastmile",instance="client"}'
        values: "86400x60"
      - series: 'lastmile_certificate_lifetime_seconds{source="clients",job="lastmile",instance="client"}'
        values: "8640000x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileCertificateAboutToEnd",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileCertificateAboutToEnd",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }, { labels: '{instance="client"}', value: 1 }]
  - name: LastmileViewOld
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="bad"}'
        values: "3x60"
      - series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileViewOld",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileViewOld",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileGraceEnding
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="bad"}'
        values: "1900x60"
      - series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="near"}'
        values: "1700x60"
      - series: 'lastmile_cluster_grace_seconds{job="lastmile",instance="bad"}'
        values: "3600x60"
      - series: 'lastmile_cluster_grace_seconds{job="lastmile",instance="near"}'
        values: "3600x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileGraceEnding",alertstate="firing"})'
        eval_time: 0m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileOutOfTouch
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_in_touch{job="lastmile",instance="bad"}'
        values: "0x60"
      - series: 'lastmile_cluster_in_touch{job="lastmile",instance="near"}'
        values: "0 1x60"
      - series: 'lastmile_cluster_in_touch{job="lastmile",instance="stopping"}'
        values: "0x60"
      - series: 'lastmile_alarms{id="broker-stopping",job="lastmile",instance="stopping"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileOutOfTouch",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileOutOfTouch",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileMemberAbsent
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_absent{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_cluster_absent{job="lastmile",instance="near"}'
        values: "1 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileMemberAbsent",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileMemberAbsent",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileFreezeNotSent
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_unsent{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_cluster_unsent{job="lastmile",instance="near"}'
        values: "1 0x60"
      - series: 'lastmile_cluster_in_touch{job="lastmile",instance="bad"}'
        values: "0x60"
      - series: 'lastmile_cluster_in_touch{job="lastmile",instance="near"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileFreezeNotSent",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileFreezeNotSent",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmilePeerSilent
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_peer_live{job="lastmile",instance="bad"}'
        values: "0x60"
      - series: 'lastmile_cluster_peer_live{job="lastmile",instance="near"}'
        values: "0x4 1x60"
      - series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="bad"}'
        values: "0x60"
      - series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="near"}'
        values: "0x60"
      - series: 'lastmile_cluster_peer_live{job="lastmile",instance="cut-off"}'
        values: "0x60"
      - series: 'lastmile_cluster_view_age_seconds{job="lastmile",instance="cut-off"}'
        values: "5+60x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmilePeerSilent",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmilePeerSilent",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileClocksDiffer
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_peer_clock_ahead_seconds{job="lastmile",instance="bad"}'
        values: "-90x60"
      - series: 'lastmile_cluster_peer_clock_ahead_seconds{job="lastmile",instance="near"}'
        values: "9x60"
      - series: 'lastmile_cluster_peer_live{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_cluster_peer_live{job="lastmile",instance="near"}'
        values: "1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileClocksDiffer",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileClocksDiffer",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileMayLoseSpends
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_may_lose_spends{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_cluster_may_lose_spends{job="lastmile",instance="near"}'
        values: "0x60"
      - series: 'lastmile_cluster_in_touch{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_cluster_in_touch{job="lastmile",instance="near"}'
        values: "1x60"
      - series: 'lastmile_cluster_may_lose_spends{job="lastmile",instance="blocked"}'
        values: "1x60"
      - series: 'lastmile_cluster_in_touch{job="lastmile",instance="blocked"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileMayLoseSpends",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileMayLoseSpends",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileRemovedBrokerWrites
    interval: 1m
    input_series:
      - series: 'lastmile_cluster_removed_writers{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_cluster_removed_writers{job="lastmile",instance="near"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRemovedBrokerWrites",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileRemovedBrokerWrites",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileDown fires when the scrape target is missing
    interval: 1m
    alert_rule_test:
      - alertname: LastmileDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: { job: lastmile, severity: critical }
            exp_annotations:
              summary: Prometheus cannot scrape the broker
              runbook: docs/runbooks/alerts.md#lastmiledown
  - name: LastmileClockWrong
    interval: 1m
    input_series:
      - series: 'lastmile_clock_offset_seconds{job="lastmile",instance="bad"}'
        values: "-61x60"
      - series: 'lastmile_clock_offset_seconds{job="lastmile",instance="near"}'
        values: "3600x2 60x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileClockWrong",alertstate="firing"})'
        eval_time: 2m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileClockWrong",alertstate="firing"})'
        eval_time: 3m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileClockInDoubt
    interval: 1m
    input_series:
      - series: 'lastmile_problems{part="clock",job="lastmile",instance="bad"}'
        values: "1x7 0x60"
      - series: 'lastmile_clock_unseen_seconds{job="lastmile",instance="bad"}'
        values: "0x4 3600x60"
      - series: 'lastmile_problems{part="clock",job="lastmile",instance="near"}'
        values: "1x14 0x60"
      - series: 'lastmile_problems{part="courier",job="lastmile",instance="near"}'
        values: "1x60"
      - series: 'lastmile_clock_unseen_seconds{job="lastmile",instance="near"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileClockInDoubt",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileClockInDoubt",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileScheduleStalled
    interval: 1m
    input_series:
      - series: 'lastmile_schedule_stalled{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_schedule_stalled{job="lastmile",instance="near"}'
        values: "1x29 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileScheduleStalled",alertstate="firing"})'
        eval_time: 29m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileScheduleStalled",alertstate="firing"})'
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileVersionStillRead
    interval: 1m
    input_series:
      - series: 'lastmile_destructions_still_read{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_destructions_still_read{job="lastmile",instance="near"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileVersionStillRead",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileVersionStillRead",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileHistoryMissing
    interval: 1m
    input_series:
      - series: 'lastmile_history_missing{job="lastmile",instance="bad"}'
        values: "1x60"
      - series: 'lastmile_history_missing{job="lastmile",instance="near"}'
        values: "0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileHistoryMissing",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileHistoryMissing",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileUnknownKeyVersions
    interval: 1m
    input_series:
      - series: 'lastmile_unknown_key_versions{job="lastmile",instance="bad"}'
        values: "2x60"
      - series: 'lastmile_unknown_key_versions{job="lastmile",instance="near"}'
        values: "1x4 0x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileUnknownKeyVersions",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileUnknownKeyVersions",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileBudgetLow
    interval: 1m
    input_series:
      - series: 'lastmile_budgets_low{job="lastmile",instance="bad"}'
        values: "1x10 0x10"
      - series: 'lastmile_budgets_low{job="lastmile",instance="near"}'
        values: "0x20"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileBudgetLow",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
      - expr: 'count by (instance) (ALERTS{alertname="LastmileBudgetLow",alertstate="firing"})'
        eval_time: 12m
  - name: LastmileKeyPoolLow
    interval: 1m
    input_series:
      - series: 'lastmile_key_pools_low{job="lastmile",instance="bad"}'
        values: "1x10 0x10"
      - series: 'lastmile_key_pools_low{job="lastmile",instance="near"}'
        values: "0x20"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileKeyPoolLow",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
      - expr: 'count by (instance) (ALERTS{alertname="LastmileKeyPoolLow",alertstate="firing"})'
        eval_time: 12m
  - name: LastmileBackupOld
    interval: 1m
    input_series:
      - series: 'lastmile_backup_timestamp_seconds{job="lastmile",instance="bad"}'
        values: "-172801x30 31536000x60"
      - series: 'lastmile_backup_timestamp_seconds{job="lastmile",instance="near"}'
        values: "-169200x90"
      - series: 'lastmile_backup_timestamp_seconds{job="lastmile",instance="new"}'
        values: "0x90"
      - series: 'lastmile_process_start_time_seconds{job="lastmile",instance="new"}'
        values: "-3600x90"
      - series: 'lastmile_backup_timestamp_seconds{job="lastmile",instance="accepted"}'
        values: "-200000x90"
      - series: 'lastmile_alarms{id="backup-old",job="lastmile",instance="accepted"}'
        values: "0x90"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileBackupOld",alertstate="firing"})'
        eval_time: 59m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileBackupOld",alertstate="firing"})'
        eval_time: 60m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileCertificateExpiring for an issuer
    interval: 1m
    input_series:
      - series: 'lastmile_issuer_remaining_ratio{source="certificateProfiles[web].issuer",job="lastmile",instance="bad"}'
        values: "0.33x60"
      - series: 'lastmile_issuer_remaining_ratio{source="certificateProfiles[web].issuer",job="lastmile",instance="near"}'
        values: "0.34x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileCertificateExpiring",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileCertificateExpiring",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileCertificateAboutToEnd for an issuer
    interval: 1m
    input_series:
      - series: 'lastmile_issuer_remaining_ratio{source="certificateProfiles[web].issuer",job="lastmile",instance="bad"}'
        values: "0.09x60"
      - series: 'lastmile_issuer_remaining_ratio{source="certificateProfiles[web].issuer",job="lastmile",instance="near"}'
        values: "0.1x60"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileCertificateAboutToEnd",alertstate="firing"})'
        eval_time: 0m
      - expr: 'count by (instance) (ALERTS{alertname="LastmileCertificateAboutToEnd",alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: LastmileBackupOld follows the alarm, and on release 0.7.0 fires without any backup after two days
    interval: 1m
    input_series:
      - series: 'lastmile_alarms{id="backup-old",severity="warning",job="lastmile",instance="bad"}'
        values: "1x90"
      - series: 'lastmile_backup_timestamp_seconds{job="lastmile",instance="older"}'
        values: "0x90"
      - series: 'lastmile_process_start_time_seconds{job="lastmile",instance="older"}'
        values: "-172801x90"
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="LastmileBackupOld",alertstate="firing"})'
        eval_time: 60m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }, { labels: '{instance="older"}', value: 1 }]
