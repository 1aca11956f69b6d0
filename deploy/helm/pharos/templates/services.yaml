{{- $name := include "pharos.name" . }}
# The Service for Grafana, remote write clients and users. Any node can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "pharos.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 9090, targetPort: http}
---
# A headless Service that gives each node a DNS name. Nodes need these names before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "pharos.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  {{- if include "pharos.hasQueryNodes" . }}
  selector: {app.kubernetes.io/instance: {{ .Release.Name }}}
  {{- else }}
  selector: {{- include "pharos.selector" . | nindent 4 }}
  {{- end }}
  ports:
    - {name: nodes, port: 9095, targetPort: nodes}
    - {name: gossip, port: 9095, targetPort: gossip, protocol: UDP}
