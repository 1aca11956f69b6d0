{{- /* When scaling down, the departing nodes are drained first and removed from the cluster afterwards. */}}
{{- $before := int (include "pharos.replicasBefore" .) }}
{{- $name := include "pharos.name" . }}
{{- $domain := include "pharos.domain" . }}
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
    metadata:
      labels:
        app.kubernetes.io/name: pharos-{{ $does }}
        app.kubernetes.io/instance: {{ $.Release.Name }}
      {{- if ($.Values.auth).existingSecret }}
      annotations: {{- include "pharos.authAnnotation" $ | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext: {{- include "pharos.podSecurity" $ | nindent 8 }}
      {{- if ($.Values.auth).existingSecret }}
      volumes: {{- include "pharos.authVolume" $ | nindent 8 }}
      {{- end }}
      containers:
        {{- range $at := untilStep (int $.Values.replicas) $before 1 }}
        - name: {{ $does }}-{{ $at }}
          image: {{ include "pharos.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          securityContext: {{- include "pharos.containerSecurity" $ | nindent 12 }}
          {{- if ($.Values.auth).existingSecret }}
          volumeMounts: {{- include "pharos.authMount" $ | nindent 12 }}
          {{- end }}
          args: [cluster, {{ $does }}, "{{ $name }}-{{ $at }}.{{ $domain }}:9095", "--url=http://{{ $name }}-0.{{ $domain }}:9090"{{ include "pharos.authArgument" $ }}]
        {{- end }}
{{- end }}
{{- end }}
