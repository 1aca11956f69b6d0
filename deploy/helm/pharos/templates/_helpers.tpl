{{- define "pharos.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-{{ .Chart.Name }}{{ end -}}
{{- end }}

{{- define "pharos.selector" -}}
app.kubernetes.io/name: pharos
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* Query nodes have another name, which keeps them out of the main Service and the disruption budget. */}}
{{- define "pharos.querySelector" -}}
app.kubernetes.io/name: pharos-query
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "pharos.hasQueryNodes" -}}
{{- if or (.Values.queryNodes).replicas ((.Values.queryNodes).autoscaling).enabled }}true{{ end -}}
{{- end }}

{{/* A label selector for storage nodes and query nodes. */}}
{{- define "pharos.allNodes" -}}
matchLabels: {app.kubernetes.io/instance: {{ .Release.Name }}}
matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [pharos, pharos-query]}]
{{- end }}

{{- define "pharos.labels" -}}
{{ include "pharos.selector" . }}
app.kubernetes.io/version: {{ include "pharos.labelValue" .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "pharos.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) | quote }}
{{- end }}

{{/* Flux appends +COMMIT to a version, which a label cannot hold. */}}
{{- define "pharos.labelValue" -}}
{{ regexReplaceAll "[^A-Za-z0-9_.-]" . "_" | trunc 63 | trimAll "_.-" }}
{{- end }}

{{- define "pharos.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (include "pharos.name" .) }}
{{- end }}

{{- define "pharos.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The DNS domain of the nodes. Each node has a name such as NAME-0.DOMAIN. */}}
{{- define "pharos.domain" -}}
{{ include "pharos.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The addresses of the initial members. The first one bootstraps the cluster. */}}
{{- define "pharos.initialNodes" -}}
{{- $nodes := list }}
{{- range $at := until (min .Values.initialReplicas .Values.replicas | int) }}
{{- $nodes = append $nodes (printf "%s-%d.%s:9095" (include "pharos.name" $) $at (include "pharos.domain" $)) }}
{{- end }}
{{- join "," $nodes }}
{{- end }}

{{/* The replica count of the existing StatefulSet, or 0 if there is none or Kubernetes cannot be queried. */}}
{{- define "pharos.replicasBefore" -}}
{{- $before := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "pharos.name" .) }}
{{- if $before }}{{ $before.spec.replicas }}{{ else }}0{{ end }}
{{- end }}

{{- define "pharos.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "pharos.name" .)) }}
{{- end }}

{{/* The Secret with the operator token, or nothing if the context has the key `withoutToken`. */}}
{{- define "pharos.tokenSecret" -}}
{{- if not .withoutToken }}{{ (.Values.auth).existingSecret | default (printf "%s-operator-token" (include "pharos.name" .)) }}{{ end -}}
{{- end }}

{{/* prometheus.yml, extended with the way to the nodes' own metrics. */}}
{{- define "pharos.config" -}}
{{- $config := deepCopy .Values.config }}
{{- range $job := $config.scrape_configs }}
{{- if eq $job.job_name "pharos" }}
{{- with include "pharos.prefix" $ }}
{{- $_ := merge $job (dict "metrics_path" (printf "%s/metrics" .)) }}
{{- end }}
{{- if (($.Values.web).tls).existingSecret }}
{{- $_ := merge $job (dict "scheme" "https" "tls_config" (include "pharos.clientTls" $ | fromYaml)) }}
{{- end }}
{{- end }}
{{- end }}
{{- if (.Values.monitors).enabled }}
{{- /* The operator ignores the annotation, so a pod may have a monitor too. */}}
{{- $jobs := list }}
{{- range $job := $config.scrape_configs }}
{{- if not (and (eq $job.job_name "pods") (contains "annotation_prometheus_io_scrape" (toJson $job))) }}
{{- $jobs = append $jobs $job }}
{{- else if or $.Values.monitors.annotatedPods (not $.Values.monitors.prometheus) }}
{{- $fallback := dict "target_label" "__fallback_job__" "replacement" (not $.Values.monitors.scrapeTwice | toString) }}
{{- $jobs = append $jobs (set $job "relabel_configs" (append $job.relabel_configs $fallback)) }}
{{- end }}
{{- end }}
{{- $_ := set $config "scrape_configs" $jobs }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- define "pharos.podSecurity" -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- range $key, $value := .Values.podSecurityContext | default (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $context $key }}{{ else }}{{ $_ := set $context $key $value }}{{ end }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{- define "pharos.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}
