# Place this file in /etc/grafana/provisioning/dashboards
apiVersion: 1
providers:
  - name: pharos
    folder: Pharos
    type: file
    options: {path: /var/lib/grafana/dashboards/pharos}
