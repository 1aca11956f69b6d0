apiVersion: v1
kind: List
items:
# As kube-prometheus-stack has them.
- apiVersion: monitoring.coreos.com/v1
  kind: ServiceMonitor
  metadata: {name: kubelet, namespace: monitoring, labels: {release: stack}}
  spec:
    attachMetadata: {node: false}
    jobLabel: k8s-app
    namespaceSelector: {matchNames: [kube-system]}
    selector: {matchLabels: {app.kubernetes.io/name: kubelet, k8s-app: kubelet}}
    endpoints:
    - port: https-metrics
      scheme: https
      tlsConfig: {caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt, insecureSkipVerify: true}
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      honorLabels: true
      honorTimestamps: true
      metricRelabelings:
      - {action: drop, regex: '(csi_operations|storage_operation_duration)_seconds_bucket;(0.25|2.5|15|25|120|600)(\.0)?', sourceLabels: [__name__, le]}
      relabelings:
      - {action: replace, sourceLabels: [__metrics_path__], targetLabel: metrics_path}
    - port: https-metrics
      path: /metrics/cadvisor
      scheme: https
      interval: 10s
      scrapeTimeout: 5s
      honorLabels: true
      trackTimestampsStaleness: true
- apiVersion: monitoring.coreos.com/v1
  kind: ServiceMonitor
  metadata: {name: node-exporter, namespace: monitoring}
  spec:
    selector: {matchLabels: {app: node-exporter}}
    endpoints: [{targetPort: 9100}, {targetPort: metrics, filterRunning: false}]
# With everything.
- apiVersion: monitoring.coreos.com/v1
  kind: ServiceMonitor
  metadata: {name: all, namespace: shop}
  spec:
    serviceDiscoveryRole: EndpointSlice
    attachMetadata: {node: true}
    targetLabels: [team.name, tier]
    podTargetLabels: [version]
    namespaceSelector: {any: true}
    selector:
      matchExpressions:
      - {key: app, operator: In, values: [web, api]}
      - {key: tier, operator: NotIn, values: [test]}
      - {key: scraped, operator: Exists}
      - {key: no-scrape, operator: DoesNotExist}
    sampleLimit: 1000
    targetLimit: 20
    labelLimit: 30
    labelNameLengthLimit: 40
    labelValueLengthLimit: 50
    keepDroppedTargets: 60
    bodySizeLimit: 10MB
    scrapeProtocols: [OpenMetricsText1.0.0, PrometheusText0.0.4]
    fallbackScrapeProtocol: PrometheusText0.0.4
    scrapeNativeHistograms: true
    scrapeClassicHistograms: true
    convertClassicHistogramsToNHCB: false
    nativeHistogramBucketLimit: 100
    nativeHistogramMinBucketFactor: '1.5'
    endpoints:
    - port: web
      path: /m
      params: {module: [a, b]}
      followRedirects: false
      enableHttp2: false
      basicAuth: {username: {name: login, key: user}, password: {name: login, key: word}}
      tlsConfig:
        ca: {configMap: {name: authority, key: ca.crt}}
        cert: {secret: {name: login, key: cert}}
        keySecret: {name: login, key: key}
        serverName: shop.example.org
        minVersion: TLS12
      proxyUrl: http://proxy:3128
      noProxy: localhost
    - port: other
      authorization: {type: Token, credentials: {name: login, key: word}}
    - port: third
      oauth2:
        clientId: {secret: {name: login, key: user}}
        clientSecret: {name: login, key: word}
        tokenUrl: https://auth.example.org/token
        scopes: [read]
        endpointParams: {audience: shop}
      relabelings:
      - {sourceLabels: [a, b], separator: '', targetLabel: c, replacement: '', action: Replace}
      - {sourceLabels: [a], targetLabel: h, modulus: 4, action: HashMod}
      - {action: LabelMap, regex: __meta_kubernetes_pod_label_(.+)}
- apiVersion: monitoring.coreos.com/v1
  kind: PodMonitor
  metadata: {name: by-api, namespace: batch}
  spec:
    selectorMechanism: RoleSelector
    selector: {matchLabels: {b: '2'}, matchExpressions: [{key: a, operator: NotIn, values: [z, x]}, {key: c, operator: DoesNotExist}]}
    podMetricsEndpoints: [{port: metrics}]
- apiVersion: monitoring.coreos.com/v1
  kind: PodMonitor
  metadata: {name: jobs, namespace: batch}
  spec:
    jobLabel: app
    podTargetLabels: [version]
    selector: {matchLabels: {b: '2', a: '1'}, matchExpressions: [{key: c, operator: Exists}]}
    podMetricsEndpoints:
    - {port: metrics, interval: 1m, honorLabels: true}
    - {portNumber: 8080, scheme: HTTPS, bearerTokenSecret: {name: token, key: token}}
    - {targetPort: old}
    - {port: web, filterRunning: false, tlsConfig: {insecureSkipVerify: true}, authorization: {credentials: {name: token, key: token}}}
- apiVersion: v1
  kind: Secret
  metadata: {name: login, namespace: shop}
  data: {user: bWU=, word: c2VjcmV0, cert: Q0VSVA==, key: S0VZ}
- apiVersion: v1
  kind: Secret
  metadata: {name: token, namespace: batch}
  data: {token: dG9rZW4=}
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: authority, namespace: shop}
  data: {ca.crt: AUTHORITY}
- apiVersion: monitoring.coreos.com/v1
  kind: Probe
  metadata: {name: pages, namespace: shop}
  spec:
    jobName: blackbox
    interval: 1m
    module: http_2xx
    params: [{name: module, values: [other]}, {name: debug, values: ['true']}]
    prober: {url: 'blackbox:9115', path: /probe, scheme: HTTP, proxyUrl: 'http://proxy:3128'}
    tlsConfig: {serverName: it}
    sampleLimit: 10
    targets:
      staticConfig:
        static: [https://example.org, https://example.com]
        labels: {environment: prod}
        relabelingConfigs: [{sourceLabels: [instance], targetLabel: page}]
    metricRelabelings: [{action: drop, sourceLabels: [__name__], regex: probe_ssl.*}]
- apiVersion: monitoring.coreos.com/v1
  kind: Probe
  metadata: {name: ways-in, namespace: shop}
  spec:
    prober: {url: 'blackbox:9115', path: /probe}
    targets:
      ingress: {namespaceSelector: {any: true}, selector: {matchLabels: {probed: 'true'}}}
