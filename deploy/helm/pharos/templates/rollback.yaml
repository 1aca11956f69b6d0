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
    metadata:
      labels:
        app.kubernetes.io/name: pharos-check-size
        app.kubernetes.io/instance: {{ $.Release.Name }}
      {{- if ($.Values.auth).existingSecret }}
      annotations: {{- include "pharos.authAnnotation" $ | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext: {{- include "pharos.podSecurity" $ | nindent 8 }}
      {{- if ($.Values.auth).existingSecret }}
      volumes: {{- include "pharos.authVolume" $ | nindent 8 }}
      {{- end }}
      containers:
        - name: check-size
          image: {{ include "pharos.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          securityContext: {{- include "pharos.containerSecurity" $ | nindent 12 }}
          {{- if ($.Values.auth).existingSecret }}
          volumeMounts: {{- include "pharos.authMount" $ | nindent 12 }}
          {{- end }}
          args: [cluster, can-shrink, "{{ .Values.replicas }}", --timeout=2m, "--url=http://{{ $name }}:9090"{{ include "pharos.authArgument" $ }}]
