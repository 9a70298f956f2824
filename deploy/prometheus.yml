# Scrapes three nodes on three machines, with TLS and keys. On loopback without either: scheme http, and no authorization.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

# Alerts go to this Alertmanager, which sends the mails or messages. Without it, they appear only on the page /alerts.
alerting:
  alertmanagers:
    - static_configs:
        - targets: ["alertmanager.example.com:9093"]

scrape_configs:
  - job_name: raftbook
    scheme: https
    authorization:
      type: Bearer
      credentials_file: /etc/prometheus/raftbook-read-key     # raftbook account create prometheus --role read
    tls_config:
      ca_file: /etc/prometheus/raftbook-ca.pem                # certs/ca.pem of the cluster
    static_configs:
      - targets: ["n1.example.com:8101", "n2.example.com:8101", "n3.example.com:8101"]
