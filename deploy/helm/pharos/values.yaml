# The manual: docs/manual/helm.md
image:
  repository: localhost/pharos
  # The version of the chart's program unless given.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Nodes. Growing and shrinking by `helm upgrade` moves data by itself.
replicas: 3
# Those that begin the cluster. Later changes of `replicas` leave this alone.
initialReplicas: 3
# The name of the cluster; the release's name unless given. Fixed from the first start on.
clusterName: ""
# Fixed from the first start on: about 8 for each node that the cluster may grow to.
partitions: 24

# Where data files live, for all nodes: s3://BUCKET/PREFIX. It has to be given.
objectStore:
  url: ""
  region: ""
  # For a store that is not Amazon's.
  endpoint: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without one the service account's role counts.
  existingSecret: ""
  # Or the keys themselves, for which the chart makes a Secret.
  accessKeyId: ""
  secretAccessKey: ""

retention:
  time: 15d
  size: ""

# prometheus.yml, reloaded by itself when it changes.
config:
  global:
    scrape_interval: 15s
  rule_files: [/etc/pharos/*.rules.yml]
  scrape_configs:
    - job_name: pharos
      kubernetes_sd_configs:
        - role: pod
          namespaces: {own_namespace: true}
      relabel_configs:
        - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name], regex: pharos;http, action: keep}
        - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
    # Pods that ask for it by the usual annotations.
    - job_name: pods
      kubernetes_sd_configs:
        - role: pod
      relabel_configs:
        - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true", action: keep}
        - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path], regex: (.+), target_label: __metrics_path__}
        - {source_labels: [__address__, __meta_kubernetes_pod_annotation_prometheus_io_port], regex: '([^:]+)(?::\d+)?;(\d+)', replacement: "$1:$2", target_label: __address__}
        - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
        - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
# A ConfigMap with prometheus.yml and rule files, in place of all of this.
existingConfigMap: ""
# Rule files by name: {"mine.rules.yml": {groups: [...]}}. Alerts on Pharos itself are always there.
rules: {}
# alertmanager.yml, if Pharos is to notify receivers.
alertmanager: {}

# Additional flags for `pharos server`. Set --web.external-url here so that links in notifications, including runbook links, use a URL
# that browsers can reach.
extraArgs: []
# Such as AWS_ENDPOINT_URL_S3, or HTTPS_PROXY.
extraEnv: []

# Certificates between nodes, and the secret of gossip: tls.crt, tls.key, ca.crt, gossip-secret. The chart makes them at the first
# installation and keeps them. Tools that render without the cluster (Argo CD, `helm template`) need a Secret of yours.
tls:
  existingSecret: ""
clusterDomain: cluster.local

persistence:
  size: 50Gi
  storageClass: ""

resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 4Gi}

# A node that is to end first waits until all replicas are whole, at most so long.
drainTimeoutSeconds: 300

service:
  type: ClusterIP
  annotations: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""

serviceAccount:
  # Such as eks.amazonaws.com/role-arn for the bucket.
  annotations: {}
rbac:
  # Lets kubernetes_sd_configs look at the whole cluster; false: at the release's namespace.
  clusterWide: true

networkPolicy:
  enabled: true
  # Who may ask port 9090. Everybody, unless there are peers as in NetworkPolicy.
  from: []

# Reads the ServiceMonitor, PodMonitor, Probe and PrometheusRule objects of a Prometheus operator, every 30 s. With `rbac.clusterWide: false`
# those of the release's namespace.
monitors:
  enabled: false
  # Only those with these labels, such as release=kube-prometheus-stack.
  selector: ""
  # Lets nodes read Secrets and ConfigMaps too. Monitors that have their credentials there are left out without it.
  credentials: false

# For a Prometheus operator that is to scrape Pharos.
serviceMonitor:
  enabled: false
  labels: {}

# ConfigMaps that Grafana's sidecar picks up.
dashboards:
  enabled: false
  labels: {grafana_dashboard: "1"}
