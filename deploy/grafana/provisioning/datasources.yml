# Place this file in /etc/grafana/provisioning/datasources
apiVersion: 1
datasources:
  - name: Pharos
    uid: pharos
    type: prometheus
    access: proxy
    url: http://node-1:9090
    isDefault: true
    jsonData: {httpMethod: POST, timeInterval: 15s, prometheusType: Prometheus}
  # Queries the same data through another node.
  - name: Pharos by node-2
    uid: pharos-2
    type: prometheus
    access: proxy
    url: http://node-2:9090
    jsonData: {httpMethod: POST, timeInterval: 15s, prometheusType: Prometheus}
  - name: Alertmanager of Pharos
    uid: pharos-alertmanager
    type: alertmanager
    access: proxy
    url: http://node-1:9090
    jsonData: {implementation: prometheus}
