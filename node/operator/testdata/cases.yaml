# Objects that random ones rarely resemble.
kind: List
items:
- kind: Secret
  metadata: {name: values, namespace: shop}
  stringData: {word: secret}
- kind: Probe
  metadata: {name: unchecked-selector, namespace: shop}
  spec:
    prober: {url: 'localhost:9115', path: /probe}
    targets:
      ingress: {selector: {matchLabels: {app: web|api}, matchExpressions: [{key: tier, operator: NotIn}]}}
- kind: ScrapeConfig
  metadata: {name: one-aws-key, namespace: shop}
  spec:
    ec2SDConfigs:
    - {region: a, accessKey: {name: values, key: word}}
    - {region: b, accessKey: {name: values, key: word}, secretKey: {name: values, key: word}}
    lightSailSDConfigs: [{region: a, secretKey: {name: values, key: word}}]
- kind: ScrapeConfig
  metadata: {name: metadata-of-nodes, namespace: shop}
  spec:
    kubernetesSDConfigs: [{role: Service, attachMetadata: {node: true}}, {role: EndpointSlice, attachMetadata: {node: true}}]
- kind: AlertmanagerConfig
  metadata: {name: zero-intervals, namespace: shop}
  spec:
    route: {receiver: r, groupInterval: 0s, routes: [{repeatInterval: '0'}]}
    receivers: [{name: r}]
- kind: AlertmanagerConfig
  metadata: {name: secrets-and-files, namespace: shop}
  spec:
    route: {receiver: r}
    receivers:
    - name: r
      pushoverConfigs: [{userKey: {name: values, key: word}, userKeyFile: /a, token: {name: values, key: word}, tokenFile: /b}]
- kind: AlertmanagerConfig
  metadata: {name: days-without-end, namespace: shop}
  spec:
    muteTimeIntervals: [{name: m, timeIntervals: [{daysOfMonth: [{start: 2}]}]}]
