{{- $name := include "pharos.name" . }}
{{- $kind := .Values.rbac.clusterWide | ternary "ClusterRole" "Role" }}
{{- $role := .Values.rbac.clusterWide | ternary (printf "%s-%s" .Release.Namespace $name) $name }}
{{- $account := include "pharos.serviceAccount" . | quote }}
{{- if dig "create" true .Values.serviceAccount }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
---
# Access for kubernetes_sd_configs and monitors.
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $role }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [pods, services, endpoints], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [replicasets], verbs: [get, list, watch]}
  - {apiGroups: [batch], resources: [jobs], verbs: [get, list, watch]}
  {{- if (.Values.monitors).enabled }}
  - apiGroups: [monitoring.coreos.com]
    resources: [servicemonitors, podmonitors, probes, scrapeconfigs, prometheusrules, alertmanagerconfigs{{ if .Values.monitors.prometheus }}, prometheuses{{ end }}]
    verbs: [get, list, watch]
  - {apiGroups: [""], resources: [events], verbs: [create]}
  {{- if (.Values.monitors).credentials }}
  - {apiGroups: [""], resources: [secrets, configmaps], verbs: [get, list, watch]}
  {{- end }}
  {{- end }}
  {{- if .Values.rbac.clusterWide }}
  - {apiGroups: [""], resources: [nodes, namespaces], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
  - {nonResourceURLs: [/metrics, /metrics/slis, /metrics/resources], verbs: [get]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $role }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ .Release.Namespace }}}
{{- if (.Values.monitors).enabled }}
{{- $reader := printf "%s-%s-secrets" .Release.Namespace $name }}
{{- range $namespace := .Values.monitors.secretNamespaces | default list | uniq }}
---
# Nodes watch single objects by name, which needs the same verbs as watching all.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $reader }}
  namespace: {{ $namespace | quote }}
  labels: {{- include "pharos.labels" $ | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [secrets, configmaps], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $reader }}
  namespace: {{ $namespace | quote }}
  labels: {{- include "pharos.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $reader }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
