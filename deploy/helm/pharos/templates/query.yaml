{{- if include "pharos.hasQueryNodes" . }}
{{- $name := printf "%s-query" (include "pharos.name" .) }}
# Queries that are sent here also run their joins and final aggregations on query nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
spec:
  selector: {{- include "pharos.querySelector" . | nindent 4 }}
  ports:
    - {name: http, port: 9090, targetPort: http}
{{- with .Values.queryNodes.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{- include "pharos.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}}
  minReplicas: {{ .minReplicas | default 1 }}
  maxReplicas: {{ .maxReplicas | default 8 }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .cpuPercent | default 70 }}}
{{- end }}
{{- end }}
{{- end }}
