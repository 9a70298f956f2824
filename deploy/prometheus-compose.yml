# Scrapes the three containers of compose.yaml.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

# Nobody is notified of alerts: they appear only at http://127.0.0.1:9090/alerts. To send them to an Alertmanager, copy
# `alerting` from prometheus.yml.

scrape_configs:
  - job_name: raftbook
    scheme: https
    authorization:
      type: Bearer
      credentials_file: /run/secrets/read_key
    tls_config:
      ca_file: /run/secrets/ca
    static_configs:
      - targets: ["n1:8101", "n2:8101", "n3:8101"]
