# Uses every section, and puts the secret hunter2 wherever one can be put.
global:
  scrape_interval: 15s
  scrape_timeout: 5s
  evaluation_interval: 30s
  rule_query_offset: 1m
  query_log_file: query.log
  scrape_failure_log_file: failures.log
  body_size_limit: 15MB
  sample_limit: 50000
  target_limit: 30
  label_limit: 30
  label_name_length_limit: 200
  label_value_length_limit: 200
  keep_dropped_targets: 10
  metric_name_validation_scheme: utf8
  metric_name_escaping_scheme: allow-utf-8
  scrape_protocols: ["PrometheusText0.0.4"]
  scrape_native_histograms: false
  convert_classic_histograms_to_nhcb: false
  always_scrape_classic_histograms: false
  extra_scrape_metrics: true
  external_labels:
    monitor: codelab
    foo: bar

runtime:
  gogc: 42

rule_files:
- "first.rules"
- "my/*.rules"

scrape_configs:
- job_name: prometheus
  honor_labels: true
  honor_timestamps: false
  track_timestamps_staleness: true
  fallback_scrape_protocol: PrometheusText0.0.4
  scrape_failure_log_file: fail_prom.log
  enable_compression: false
  http_headers:
    X-Api-Key:
      secrets: [hunter2]
      files: [key]
      values: ["shown"]
  authorization:
    type: Token
    credentials: hunter2
  static_configs:
  - targets: ['localhost:9090', 'localhost:9191']
    labels:
      my: label
      your: label
  file_sd_configs:
  - files: ["foo/*.slow.json", "single/file.yml"]
    refresh_interval: 10m
  relabel_configs:
  - source_labels: [job, __meta_dns_name]
    regex: (.*)some-[regex]
    target_label: job
    replacement: foo-${1}
  - source_labels: [abc]
    target_label: cde
  - replacement: static
    target_label: abc
  - regex:
    replacement: static
    target_label: abc
  - source_labels: [foo]
    target_label: abc
    action: keepequal
  - {action: LabelDrop, regex: "tmp_.*"}

- job_name: blackbox
  metrics_path: /probe
  scheme: https
  sample_limit: 1000
  native_histogram_bucket_limit: 160
  native_histogram_min_bucket_factor: 1.1
  params:
    module: [http_2xx]
    target: ["a b", c]
  basic_auth:
    username: admin
    password: "multi\nhunter2"
  dns_sd_configs:
  - refresh_interval: 15s
    names: ["first.dns.address.domain.com", "second.dns.address.domain.com"]
  - names: ["third.dns.address.domain.com"]
    type: A
    port: 9100
  relabel_configs:
  - {source_labels: [__address__], target_label: __param_target}
  - {source_labels: [__param_target], target_label: instance}
  - {target_label: __address__, replacement: "blackbox:9115"}
  metric_relabel_configs:
  - source_labels: [__name__]
    regex: expensive_metric.*
    action: drop
  - {source_labels: [__address__], modulus: 8, target_label: __tmp_hash, action: hashmod}

- job_name: http
  oauth2:
    client_id: id
    client_secret: |
      hunter2
    token_url: https://user:hunter2@token.example.com/oauth
    scopes: [a, b]
    endpoint_params: {audience: x}
    tls_config: {ca_file: ca.pem}
  proxy_url: http://user:hunter2@proxy:3128
  no_proxy: localhost
  proxy_connect_header:
    Proxy-Authorization: [hunter2]
  follow_redirects: false
  enable_http2: false
  tls_config:
    cert_file: valid_cert_file
    key: hunter2
    server_name: example.com
    insecure_skip_verify: true
    min_version: TLS12
  http_sd_configs:
  - url: "http://user:hunter2@example.com/prometheus"
    refresh_interval: 30s
    basic_auth: {username: u, password: hunter2}
    tls_config: {ca_file: x}

- job_name: bearer
  scrape_interval: 1m
  scrape_timeout: 55s
  bearer_token: hunter2
  static_configs:
  - {targets: ["1.2.3.4:9100", "[::1]:9100"]}

alerting:
  alert_relabel_configs:
  - {source_labels: [severity], regex: info, action: drop}
  alertmanagers:
  - scheme: https
    path_prefix: /am
    timeout: 5s
    sigv4: {region: eu-west-1, access_key: hunter2, secret_key: hunter2}
    static_configs:
    - targets: ["1.2.3.4:9093"]
  - kubernetes_sd_configs:
    - role: pod
      api_server: https://kubernetes:6443
      basic_auth: {username: u, password: hunter2}

storage:
  tsdb:
    out_of_order_time_window: 30m
    retention: {time: 1d, size: 1GB}
  exemplars:
    max_exemplars: 1000

tracing:
  endpoint: localhost:4317
  client_type: grpc
  headers: {foo: bar}
  timeout: 5s
  compression: gzip
  tls_config: {insecure_skip_verify: true}

remote_write:
- url: http://remote1/push
  name: drop_expensive
  write_relabel_configs:
  - {source_labels: [__name__], regex: expensive.*, action: drop}
  oauth2: {client_id: "123", client_secret: hunter2, token_url: http://remote1/auth}
  queue_config: {max_shards: 200, sample_age_limit: 1h}
  metadata_config: {send: false}
- url: http://remote2/push
  protobuf_message: io.prometheus.write.v2.Request
  headers: {name: value}
  azuread:
    cloud: AzurePublic
    oauth: {client_id: 00000000-0000-0000-0000-000000000001, client_secret: hunter2, tenant_id: b}

remote_read:
- url: http://remote1/read
  read_recent: true
  name: default
  required_matchers: {job: special}
  authorization: {credentials: hunter2}

otlp:
  promote_resource_attributes: ["k8s.cluster.name", "k8s.job.name"]
