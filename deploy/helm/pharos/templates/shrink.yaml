{{- /* When scaling down, the departing nodes are drained first and removed from the cluster afterwards. */}}
{{- $before := int (include "pharos.replicasBefore" .) }}
{{- $name := include "pharos.name" . }}
{{- $domain := include "pharos.domain" . }}
{{- $url := include "pharos.url" (list . (printf "%s-0.%s" $name $domain)) }}
{{- if lt (int .Values.replicas) $before }}
{{- range $hook, $does := dict "pre-upgrade" "drain" "post-upgrade" "remove" }}
{{- $root := $ }}
{{- /* The upgrade that generates the token creates its Secret only after this hook, and the running nodes need none. */}}
{{- if and (eq $hook "pre-upgrade") (not ($.Values.auth).existingSecret) (not (lookup "v1" "Secret" $.Release.Namespace (include "pharos.tokenSecret" $))) }}
{{- $root = dict "Values" $.Values "Release" $.Release "Chart" $.Chart "withoutToken" true }}
{{- end }}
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
    {{- include "pharos.jobPod" (dict "root" $root "name" $does "restartPolicy" "OnFailure") | nindent 4 }}
      containers:
        {{- range $at := untilStep (int $.Values.replicas) $before 1 }}
        - name: {{ $does }}-{{ $at }}
          {{- include "pharos.jobContainer" $root | nindent 10 }}
          args: [cluster, {{ $does }}, "{{ $name }}-{{ $at }}.{{ $domain }}:9095", "--url={{ $url }}"{{ include "pharos.clientArgument" $root }}]
        {{- end }}
{{- end }}
{{- end }}
