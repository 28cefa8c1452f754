# Prometheus of docker-compose.yaml. Add `alerting:` with your Alertmanager, or alerts only show on its pages.
global:
  scrape_interval: 5s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: lastmile
    static_configs:
      - targets: ["lastmile:9464"]
