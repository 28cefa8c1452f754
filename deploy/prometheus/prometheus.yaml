# Scrapes a broker on the same host that has `listen.metrics: 127.0.0.1:9464` in lastmile.yaml.
# Add an `alerting:` section for your Alertmanager (alertmanager.yaml). Without it, alerts appear only in the Prometheus UI.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [rules.yaml]

scrape_configs:
  - job_name: lastmile
    static_configs:
      - targets: ["127.0.0.1:9464"]
        # If several deployments share an Alertmanager, give all brokers of each one the same name.
        # labels: { deployment: production }
