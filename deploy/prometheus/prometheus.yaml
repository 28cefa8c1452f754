# A Prometheus on the broker's machine, with `listen.metrics: 127.0.0.1:9464` in lastmile.yaml.
# Add `alerting:` with your Alertmanager, or alerts only show on its pages.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: lastmile
    static_configs:
      - targets: ["127.0.0.1:9464"]
