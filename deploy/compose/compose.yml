# Runs three nodes, an S3 server for their data files, and Grafana: docker compose --file deploy/compose/compose.yml up
# Grafana is at http://localhost:3000, and the nodes are at http://localhost:9091 to 9093.
# docs/manual/install.md says how to build the image and copy it to Docker.
name: pharos

x-node: &node
  image: ${PHAROS_IMAGE:-localhost/pharos:0.4.0}
  entrypoint:
    - /bin/pharos
    - server
    - --config.file=/etc/pharos/prometheus.yml
    - --alertmanager.config.file=/etc/pharos/alertmanager.yml
    - --storage.path=/var/lib/pharos
    - --object-store=s3://pharos/demo
    - --storage.tsdb.retention.time=15d
    - --web.enable-admin-api
    # Pushes to the ports on localhost arrive from the gateway of the private network.
    - --web.enable-remote-write-receiver
    - --web.enable-otlp-receiver
    - --web.shutdown-delay=1s
    - --cluster.name=demo
    - --cluster.listen-address=:9095
    - --cluster.initial-nodes=node-1:9095,node-2:9095,node-3:9095
    # The nodes are on a private network. Use TLS certificates if they run on separate hosts.
    - --cluster.allow-plaintext
  environment: &keys
    AWS_ACCESS_KEY_ID: pharos
    AWS_SECRET_ACCESS_KEY: ${STORE_SECRET:-only-for-this-demo}
    AWS_ENDPOINT_URL_S3: http://store:8333
    AWS_REGION: us-east-1
  depends_on:
    store: {condition: service_healthy}
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  stop_grace_period: 1m
  restart: unless-stopped

services:
  node-1:
    <<: *node
    command: [--cluster.advertise-address=node-1:9095, --cluster.zone=a, --web.external-url=http://localhost:9091]
    ports: ["127.0.0.1:9091:9090"]
    volumes: [&config "./prometheus.yml:/etc/pharos/prometheus.yml:ro", &alertmanager "./alertmanager.yml:/etc/pharos/alertmanager.yml:ro", "node-1:/var/lib/pharos"]
  node-2:
    <<: *node
    command: [--cluster.advertise-address=node-2:9095, --cluster.zone=b, --web.external-url=http://localhost:9092]
    ports: ["127.0.0.1:9092:9090"]
    volumes: [*config, *alertmanager, "node-2:/var/lib/pharos"]
  node-3:
    <<: *node
    command: [--cluster.advertise-address=node-3:9095, --cluster.zone=c, --web.external-url=http://localhost:9093]
    ports: ["127.0.0.1:9093:9090"]
    volumes: [*config, *alertmanager, "node-3:/var/lib/pharos"]

  store:
    image: docker.io/chrislusf/seaweedfs:4.18
    command: server -dir=/data -ip=store -ip.bind=0.0.0.0 -master.volumeSizeLimitMB=1024 -s3 -metricsPort=9327
    # The credentials that the server accepts.
    environment: *keys
    healthcheck:
      test: [CMD-SHELL, "wget -q -O /dev/null http://127.0.0.1:8333/status || exit 1"]
      interval: 2s
      retries: 60
    volumes: ["store:/data"]
    restart: unless-stopped

  grafana:
    image: docker.io/grafana/grafana:12.3.0
    # Anonymous users are administrators, so the port is bound to localhost only.
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true", GF_AUTH_ANONYMOUS_ORG_ROLE: Admin, GF_ANALYTICS_REPORTING_ENABLED: "false"}
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ../grafana/provisioning/datasources.yml:/etc/grafana/provisioning/datasources/pharos.yml:ro
      - ../grafana/provisioning/dashboards.yml:/etc/grafana/provisioning/dashboards/pharos.yml:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards/pharos:ro
      - grafana:/var/lib/grafana
    restart: unless-stopped

volumes: {node-1: {}, node-2: {}, node-3: {}, store: {}, grafana: {}}
