{{- $name := include "pharos.name" . }}
{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "pharos.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "pharos.selector" . | nindent 6 }}
  endpoints:
    - port: http
      path: {{ include "pharos.prefix" . }}/metrics
      scheme: {{ include "pharos.scheme" . }}
      {{- if and (.Values.monitors).enabled (not (.Values.monitors).scrapeTwice) }}
      # Pharos reads this object too, and already has a job for its own pods.
      relabelings: [{action: replace, targetLabel: __fallback_job__, replacement: "true"}]
      {{- end }}
      {{- with ((.Values.web).tls).existingSecret }}
      tlsConfig:
        serverName: {{ include "pharos.serverName" $ }}
        {{- if not $.Values.web.tls.publicCa }}
        ca: {secret: {name: {{ . | quote }}, key: ca.crt}}
        {{- end }}
      {{- end }}
{{- end }}
{{- if .Values.dashboards.enabled }}
{{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard-{{ base $path | trimSuffix ".json" }}
  labels:
    {{- include "pharos.labels" $ | nindent 4 }}
    {{- toYaml $.Values.dashboards.labels | nindent 4 }}
data:
  {{ base $path }}: | {{- $.Files.Get $path | nindent 4 }}
{{- end }}
{{- end }}
