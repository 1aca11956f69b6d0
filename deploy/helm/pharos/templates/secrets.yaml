{{- $name := include "pharos.name" . }}
{{- $store := .Values.objectStore }}
{{- if and $store.accessKeyId (not $store.existingSecret) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-object-store
  labels: {{- include "pharos.labels" . | nindent 4 }}
stringData:
  AWS_ACCESS_KEY_ID: {{ $store.accessKeyId | quote }}
  AWS_SECRET_ACCESS_KEY: {{ $store.secretAccessKey | quote }}
{{- end }}
{{- if and .Values.alertmanager (not .Values.alertmanagerExistingSecret) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-alertmanager
  labels: {{- include "pharos.labels" . | nindent 4 }}
stringData:
  alertmanager.yml: | {{- toYaml .Values.alertmanager | nindent 4 }}
{{- end }}
{{- if not .Values.tls.existingSecret }}
{{- /* Generated only once, because nodes that trust different CAs cannot connect to each other. */}}
{{- $data := dict }}
{{- with lookup "v1" "Secret" .Release.Namespace (include "pharos.tlsSecret" .) }}
{{- $data = .data }}
{{- else }}
{{- $ca := genCA (printf "%s nodes" $name) 3650 }}
{{- $domain := include "pharos.domain" . }}
{{- $cert := genSignedCert $domain nil (list (printf "*.%s" $domain)) 3650 $ca }}
{{- $data = dict "tls.crt" ($cert.Cert | b64enc) "tls.key" ($cert.Key | b64enc) "ca.crt" ($ca.Cert | b64enc) "gossip-secret" (randAlphaNum 64 | b64enc) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "pharos.tlsSecret" . }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
  annotations:
    # Volumes outlive the release, so the credentials of their nodes are kept too.
    helm.sh/resource-policy: keep
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- if not (.Values.auth).existingSecret }}
{{- /* Generated only once, because nodes read it only at startup. It has the form of a token from `pharos auth token`. */}}
{{- $kept := lookup "v1" "Secret" .Release.Namespace (include "pharos.tokenSecret" .) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "pharos.tokenSecret" . }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
  annotations:
    # Clients keep their copies of the token across a reinstallation.
    helm.sh/resource-policy: keep
data:
  token: {{ ($kept.data).token | default (printf "pharos_%s" (randAlphaNum 43) | b64enc) }}
{{- end }}
