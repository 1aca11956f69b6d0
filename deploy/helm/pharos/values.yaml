# Default values for the Pharos chart. See docs/manual/helm.md
image:
  repository: localhost/pharos
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes. When you change it with `helm upgrade`, data is rebalanced automatically.
replicas: 3
# The number of nodes that bootstrap the cluster. Leave it unchanged when you change `replicas` later.
initialReplicas: 3
# Defaults to the release name. It cannot be changed after the first start.
clusterName: ""
# The number of partitions of a new cluster, about 8 per node. Leave it unchanged after `pharos cluster grow`.
partitions: 24

# Nodes without replicas, which run the queries that reach back more than a day.
queryNodes:
  replicas: 0
  # Replaces `replicas` with a HorizontalPodAutoscaler.
  autoscaling:
    enabled: false
    minReplicas: 1
    maxReplicas: 8
    # The target for the average CPU usage, as a percentage of the request.
    cpuPercent: 70
  # The size of the disk cache. The pods request one GiB more of ephemeral storage, unless `resources` sets that.
  cacheGiB: 8
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 4Gi}

# The object store in which all nodes keep their data files. `url` is required, for example s3://BUCKET/PREFIX.
objectStore:
  url: ""
  region: ""
  # The endpoint of an S3-compatible service other than AWS.
  endpoint: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without credentials, the service account's role is used.
  existingSecret: ""
  # Alternatively, set the keys here, and the chart creates the Secret.
  accessKeyId: ""
  secretAccessKey: ""

# Without a time, a new cluster keeps everything, and an existing one keeps the time that it has.
retention:
  time: ""
  size: ""

# The contents of prometheus.yml. Nodes reload it automatically when it changes.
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
        - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name], regex: "pharos(-query)?;http", action: keep}
        - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
    # Scrapes pods that have the prometheus.io/scrape annotation.
    - job_name: pods
      kubernetes_sd_configs:
        - role: pod
      relabel_configs:
        - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true", action: keep}
        - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path], regex: (.+), target_label: __metrics_path__}
        - {source_labels: [__address__, __meta_kubernetes_pod_annotation_prometheus_io_port], regex: '([^:]+)(?::\d+)?;(\d+)', replacement: "$1:$2", target_label: __address__}
        - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
        - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
# An existing ConfigMap with prometheus.yml and rule files. It replaces `config` and `rules`.
existingConfigMap: ""
# Rule files by name: {"mine.rules.yml": {groups: [...]}}. The alerts on Pharos itself are always included.
rules: {}
# The contents of alertmanager.yml. Set it if Pharos should send notifications. The chart stores it in a Secret.
alertmanager: {}
# An existing Secret with alertmanager.yml and the files that it references. It replaces `alertmanager`.
alertmanagerExistingSecret: ""

# The probes, the hooks, the ServiceMonitor and the scrape job `pharos` follow these settings.
web:
  # The URL at which browsers reach Pharos, for the links in notifications. Its path becomes the prefix of all routes.
  externalUrl: ""
  # Another prefix for the routes. Set it to / if a proxy removes the path.
  routePrefix: ""
  tls:
    # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. It turns on HTTPS on port 9090.
    existingSecret: ""
    # A name in the certificate. Defaults to that of the Service, such as pharos.monitoring.svc.
    serverName: ""
    # Set this if a public authority has signed the certificate. The Secret then needs no ca.crt.
    publicCa: false

# Let every client that reaches port 9090 push samples. Clients with a role in an enforced auth.yml need neither value.
push:
  # Remote write and imports.
  remoteWrite: false
  otlp: false

# Record which metrics are read, for `pharos usage`. This adds the metric pharos_usage to each tenant.
recordUsage: false

# Additional flags for `pharos server`.
extraArgs: []
# Additional environment variables, such as AWS_ENDPOINT_URL_S3 or HTTPS_PROXY.
extraEnv: []
# Additional volumes and their mounts in the `pharos` container, for example for certificates and password files.
extraVolumes: []
extraVolumeMounts: []

# A Secret with the certificates for traffic between nodes and the gossip secret: tls.crt, tls.key, ca.crt and gossip-secret. By default,
# the chart generates it on first installation and keeps it. Provide your own if the chart is rendered without access to Kubernetes
# (Argo CD, `helm template`).
tls:
  existingSecret: ""
clusterDomain: cluster.local

auth:
  # A Secret whose key `token` holds a token from `pharos auth token`. Admin routes need it, except through `kubectl port-forward` and
  # `exec`. By default, the chart generates it on first installation and keeps it. Provide your own if the chart is rendered without
  # access to Kubernetes (Argo CD, `helm template`).
  existingSecret: ""
  # If true, a node without auth.yml refuses requests instead of serving everyone.
  required: false

persistence:
  size: 50Gi
  storageClass: ""

resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 4Gi}

# Before a node shuts down, it waits up to this long until the other nodes have a quorum without it.
drainTimeoutSeconds: 300

service:
  type: ClusterIP
  annotations: {}
podAnnotations: {}
# For example, azure.workload.identity/use: "true".
podLabels: {}
# Any setting here replaces the user and the groups 65532. On OpenShift, which assigns them, use {runAsNonRoot: true}.
podSecurityContext: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""

serviceAccount:
  # If false, the account must exist. The chart still binds its roles to it.
  create: true
  # Defaults to the name of the StatefulSet.
  name: ""
  # For example, eks.amazonaws.com/role-arn to grant access to the bucket.
  annotations: {}
rbac:
  # If true, kubernetes_sd_configs can discover targets in all namespaces. If false, only in the release's namespace.
  clusterWide: true

networkPolicy:
  enabled: true
  # The NetworkPolicy peers that may connect to port 9090. An empty list allows all clients.
  from: []

# Reads the Prometheus Operator's monitors, rules and AlertmanagerConfigs. See docs/manual/kubernetes.md. With
# `rbac.clusterWide: false`, it reads only those in the release's namespace.
monitors:
  enabled: false
  # A label selector for the objects to read, such as release=kube-prometheus-stack, and one for their namespaces.
  selector: ""
  namespaceSelector: ""
  # Also reads AlertmanagerConfigs. The alerts that one of them matches no longer reach the root receiver.
  alertmanagerConfigs: false
  # A Prometheus object whose selectors and settings are adopted, as NAMESPACE/NAME.
  prometheus: ""
  # With `prometheus`, the job `pods` is left out unless this is set.
  annotatedPods: false
  # The job `pods` and the chart's own ServiceMonitor skip the URLs that another job scrapes, unless this is set.
  scrapeTwice: false
  # The namespaces, in addition to the release's, whose objects may use the files and the cloud identity of the nodes.
  trustedNamespaces: []
  # The namespaces in which nodes may read Secrets and ConfigMaps. Each must exist.
  secretNamespaces: []
  # Allows nodes to read the Secrets and ConfigMaps of all namespaces instead.
  credentials: false
  # Gives objects a tenant: `namespace` for the name of their namespace, or `label:NAME` for the value of its label.
  tenants: ""

# Creates a ServiceMonitor, so that a Prometheus managed by the Prometheus Operator scrapes Pharos.
serviceMonitor:
  enabled: false
  labels: {}

# Creates ConfigMaps with dashboards for Grafana's sidecar to load.
dashboards:
  enabled: false
  labels: {grafana_dashboard: "1"}
