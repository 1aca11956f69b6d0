{{- /* A rollback drains no node, so it must fail if this revision has too few pods for the replicas. */}}
{{- $name := include "pharos.name" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check-size
  labels: {{- include "pharos.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    {{- include "pharos.jobPod" (dict "root" $ "name" "check-size" "restartPolicy" "Never") | nindent 4 }}
      containers:
        - name: check-size
          {{- include "pharos.jobContainer" $ | nindent 10 }}
          args: [cluster, can-shrink, "{{ .Values.replicas }}", --timeout=2m, "--url={{ include "pharos.url" (list $ $name) }}"{{ include "pharos.clientArgument" $ }}]
