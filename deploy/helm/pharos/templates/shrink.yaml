{{- /* When scaling down, the departing nodes are drained first and removed from the cluster afterwards. */}}
{{- $before := int (include "pharos.replicasBefore" .) }}
{{- $name := include "pharos.name" . }}
{{- $domain := include "pharos.domain" . }}
{{- $url := include "pharos.url" (list . (printf "%s-0.%s" $name $domain)) }}
{{- if lt (int .Values.replicas) $before }}
{{- range $hook, $does := dict "pre-upgrade" "drain" "post-upgrade" "remove" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $does }}
  labels: {{- include "pharos.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 6
  template:
    {{- include "pharos.jobPod" (dict "root" $ "name" $does "restartPolicy" "OnFailure") | nindent 4 }}
      containers:
        {{- range $at := untilStep (int $.Values.replicas) $before 1 }}
        - name: {{ $does }}-{{ $at }}
          {{- include "pharos.jobContainer" $ | nindent 10 }}
          args: [cluster, {{ $does }}, "{{ $name }}-{{ $at }}.{{ $domain }}:9095", "--url={{ $url }}"{{ include "pharos.clientArgument" $ }}]
        {{- end }}
{{- end }}
{{- end }}
