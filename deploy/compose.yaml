# Three nodes with TLS and keys, and Prometheus and Grafana beside them. See README.md in this folder for the secrets.
#
#   docker compose --file deploy/compose.yaml up --build --detach
#   docker compose --file deploy/compose.yaml run --rm cli cluster status
#
# After a change of the image or of this file, `up` restarts all nodes at once. README.md upgrades them one by one.

x-image: &image
  image: raftbook
  pull_policy: never                # n1 builds it. An image of this name in a registry would be a stranger's.

x-node: &node
  <<: *image
  restart: unless-stopped           # After a reboot too.
  entrypoint: [python, /usr/local/lib/raftbook/supervise.py, raftbook]    # A halted node's container waits, unhealthy.
  stop_grace_period: 30s            # Handing over, draining and the last snapshot take up to 25 s.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  ulimits: {nofile: 65536}
  logging: &logging
    driver: json-file
    options: {max-size: 50m, max-file: "5"}

services:
  n1:
    <<: *node
    build: {context: .., dockerfile: deploy/Dockerfile}
    hostname: n1
    command: [node, start, --config, /etc/raftbook/raftbook.toml, --id, n1]
    environment:                    # For the health check.
      RAFTBOOK_URL: "https://n1:8101"
      RAFTBOOK_CA_FILE: /run/secrets/ca
      RAFTBOOK_CERT_FILE: /run/secrets/n1.pem
      RAFTBOOK_CERT_KEY_FILE: /run/secrets/n1.key
    configs: [&config {source: raftbook, target: /etc/raftbook/raftbook.toml}]
    secrets: [ca, {source: n1_certificate, target: n1.pem}, {source: n1_key, target: n1.key}]
    volumes: ["n1:/var/lib/raftbook"]
    ports: ["127.0.0.1:8101:8101"]

  n2:
    <<: *node
    hostname: n2
    command: [node, start, --config, /etc/raftbook/raftbook.toml, --id, n2]
    environment:
      RAFTBOOK_URL: "https://n2:8101"
      RAFTBOOK_CA_FILE: /run/secrets/ca
      RAFTBOOK_CERT_FILE: /run/secrets/n2.pem
      RAFTBOOK_CERT_KEY_FILE: /run/secrets/n2.key
    configs: [*config]
    secrets: [ca, {source: n2_certificate, target: n2.pem}, {source: n2_key, target: n2.key}]
    volumes: ["n2:/var/lib/raftbook"]
    ports: ["127.0.0.1:8102:8101"]

  n3:
    <<: *node
    hostname: n3
    command: [node, start, --config, /etc/raftbook/raftbook.toml, --id, n3]
    environment:
      RAFTBOOK_URL: "https://n3:8101"
      RAFTBOOK_CA_FILE: /run/secrets/ca
      RAFTBOOK_CERT_FILE: /run/secrets/n3.pem
      RAFTBOOK_CERT_KEY_FILE: /run/secrets/n3.key
    configs: [*config]
    secrets: [ca, {source: n3_certificate, target: n3.pem}, {source: n3_key, target: n3.key}]
    volumes: ["n3:/var/lib/raftbook"]
    ports: ["127.0.0.1:8103:8101"]

  cli:
    <<: *image
    profiles: [tools]
    environment:
      RAFTBOOK_URL: "https://n1:8101,https://n2:8101,https://n3:8101"
      RAFTBOOK_CA_FILE: /run/secrets/ca
      RAFTBOOK_API_KEY: "${RAFTBOOK_API_KEY:-}"
    secrets: [ca]

  follow:                           # Copies the history into PostgreSQL: docker compose --profile database up --detach
    <<: *node
    profiles: [database]
    command: [history, follow, "postgresql://raftbook@database/raftbook"]
    environment:
      RAFTBOOK_URL: "https://n1:8101,https://n2:8101,https://n3:8101"
      RAFTBOOK_CA_FILE: /run/secrets/ca
      RAFTBOOK_API_KEY: "${FOLLOW_API_KEY:-}"
      PGPASSWORD: "${DATABASE_PASSWORD:-}"
    secrets: [ca]
    healthcheck: {disable: true}    # That of the image asks a node.
    depends_on: [database]

  database:
    image: postgres:17.2
    profiles: [database]
    restart: unless-stopped
    environment: {POSTGRES_USER: raftbook, POSTGRES_PASSWORD: "${DATABASE_PASSWORD:-}"}   # It refuses an empty password.
    volumes: ["database:/var/lib/postgresql/data"]
    ports: ["127.0.0.1:5432:5432"]
    logging: *logging

  prometheus:
    image: prom/prometheus:v3.1.0
    restart: unless-stopped
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.retention.time=15d]
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yml}
      - {source: alerts, target: /etc/prometheus/alerts.yml}
    secrets: [ca, read_key]
    volumes: ["prometheus:/prometheus"]
    ports: ["127.0.0.1:9090:9090"]
    logging: *logging

  grafana:
    image: grafana/grafana:11.4.0
    restart: unless-stopped
    configs:
      - {source: dashboard, target: /var/lib/grafana/dashboards/raftbook.json}
      - {source: grafana_dashboards, target: /etc/grafana/provisioning/dashboards/raftbook.yml}
      - {source: grafana_source, target: /etc/grafana/provisioning/datasources/prometheus.yml}
    volumes: ["grafana:/var/lib/grafana"]
    ports: ["127.0.0.1:3000:3000"]
    logging: *logging

configs:
  raftbook: {file: raftbook.toml}
  prometheus: {file: prometheus-compose.yml}
  alerts: {file: alerts.yml}
  dashboard: {file: dashboard.json}
  grafana_dashboards:
    content: |
      apiVersion: 1
      providers: [{name: raftbook, options: {path: /var/lib/grafana/dashboards}}]
  grafana_source:
    content: |
      apiVersion: 1
      datasources: [{name: Prometheus, uid: prometheus, type: prometheus, url: "http://prometheus:9090", isDefault: true}]

secrets:                            # A container sees a renewed certificate only after `docker compose restart`.
  ca: {file: secrets/ca.pem}
  n1_certificate: {file: secrets/n1.pem}
  n1_key: {file: secrets/n1.key}
  n2_certificate: {file: secrets/n2.pem}
  n2_key: {file: secrets/n2.key}
  n3_certificate: {file: secrets/n3.pem}
  n3_key: {file: secrets/n3.key}
  read_key: {file: secrets/read-key}

volumes: {n1: {}, n2: {}, n3: {}, database: {}, prometheus: {}, grafana: {}}
