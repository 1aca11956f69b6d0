{{- if not .Values.existingConfigMap }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "pharos.name" . }}-config
  labels: {{- include "pharos.labels" . | nindent 4 }}
data:
  prometheus.yml: | {{- include "pharos.config" . | nindent 4 }}
  pharos.rules.yml: | {{- .Files.Get "files/pharos-alerts.yml" | nindent 4 }}
  {{- range $file, $rules := .Values.rules }}
  {{ $file }}: | {{- toYaml $rules | nindent 4 }}
  {{- end }}
{{- end }}
