# Routes the alerts of rules.yaml, so that a cause that several members share gives one notification
# (docs/guides/monitoring.md#3-route-notifications). Add your integration, such as `webhook_configs`, to the receiver.
# The label `deployment`, `environment` or `env` keeps several deployments apart. If you use another, add it to each list.
route:
  receiver: lastmile
  # `id` names a cause. An alert without one is grouped by its name.
  group_by: [job, alertname, deployment, environment, env]
  # Members are scraped at different moments, so their alerts start up to 30 seconds apart.
  group_wait: 45s
  group_interval: 5m
  repeat_interval: 12h
  routes:
    - matchers: ['id != ""', 'severity = "critical"']
      group_by: [job, id, deployment, environment, env]
    # Some warnings come from a check that each member runs every 30 seconds.
    - matchers: ['id != ""']
      group_by: [job, id, deployment, environment, env]
      group_wait: 90s

# A cause that is critical at one member needs no further notification from those where it is a warning.
# Alertmanager applies an inhibit rule to every alert, whatever its route, so both sides name the job.
inhibit_rules:
  - source_matchers: ['job = "lastmile"', 'id != ""', 'severity = "critical"']
    target_matchers: ['job = "lastmile"', 'id != ""', 'severity = "warning"']
    equal: [id, deployment, environment, env]

receivers:
  - name: lastmile
