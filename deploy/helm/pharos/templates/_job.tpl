{{/* The parts that the Jobs of all hooks share. */}}

{{/* A pod template without its containers. The argument has the keys `root`, `name` and `restartPolicy`. */}}
{{- define "pharos.jobPod" -}}
{{- $root := .root -}}
metadata:
  labels:
    app.kubernetes.io/name: pharos-{{ .name }}
    app.kubernetes.io/instance: {{ $root.Release.Name }}
  {{- with include "pharos.clientConfig" $root }}
  annotations:
    pharos/client-config: {{ . | quote }}
  {{- end }}
spec:
  restartPolicy: {{ .restartPolicy }}
  automountServiceAccountToken: false
  securityContext: {{- include "pharos.podSecurity" $root | nindent 4 }}
  {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
  {{- with get $root.Values $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- if include "pharos.clientConfig" $root }}
  volumes: {{- include "pharos.clientVolume" $root | nindent 4 }}
  {{- end }}
{{- end }}

{{/* A container without its name and arguments. A namespace with a quota refuses one that states no resources. */}}
{{- define "pharos.jobContainer" -}}
image: {{ include "pharos.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- include "pharos.containerSecurity" . | nindent 2 }}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {cpu: 500m, memory: 256Mi}
{{- if include "pharos.clientConfig" . }}
volumeMounts: {{- include "pharos.clientMount" . | nindent 2 }}
{{- end }}
{{- end }}
