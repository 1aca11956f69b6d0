{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "pharos.name" . }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
spec:
  podSelector: {{- include "pharos.allNodes" . | nindent 4 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: http}]
      {{- with .Values.networkPolicy.from }}
      from:
        {{- toYaml . | nindent 8 }}
        # Always allow the pods of this release: the nodes, which scrape each other, and the scale-down jobs.
        - podSelector: {matchLabels: {app.kubernetes.io/instance: {{ $.Release.Name }}}}
      {{- end }}
    - ports: [{port: nodes}, {port: gossip, protocol: UDP}]
      from:
        - podSelector: {{- include "pharos.allNodes" . | nindent 12 }}
{{- end }}
