{{/* How probes, hooks and scrapes reach a node. Values can be missing here, because --reuse-values omits new defaults. */}}

{{/* The value of a flag in extraArgs. The argument is a list of the root context and the flag's name. */}}
{{- define "pharos.extraFlag" -}}
{{- $flag := printf "--%s=" (last .) }}
{{- range (first .).Values.extraArgs }}{{ if hasPrefix $flag . }}{{ trimPrefix $flag . }}{{ end }}{{ end }}
{{- end }}

{{/* The prefix of all routes, without a slash at its end. As in Prometheus, it defaults to the path of the external URL. */}}
{{- define "pharos.prefix" -}}
{{- $url := (.Values.web).externalUrl | default (include "pharos.extraFlag" (list . "web.external-url")) }}
{{- $prefix := (.Values.web).routePrefix | default (include "pharos.extraFlag" (list . "web.route-prefix")) | default (urlParse $url).path }}
{{- with trimAll "/" $prefix }}/{{ . }}{{ end }}
{{- end }}

{{- define "pharos.scheme" -}}
{{ if ((.Values.web).tls).existingSecret }}https{{ else }}http{{ end }}
{{- end }}

{{/* The URL of a node. The argument is a list of the root context and a host name. */}}
{{- define "pharos.url" -}}
{{ include "pharos.scheme" (first .) }}://{{ last . }}:9090{{ include "pharos.prefix" (first .) }}
{{- end }}

{{- define "pharos.serverName" -}}
{{ .Values.web.tls.serverName | default (printf "%s.%s.svc" (include "pharos.name" .) .Release.Namespace) }}
{{- end }}

{{/* The tls_config of a client. All nodes share one certificate, so it names the Service and not the pod. */}}
{{- define "pharos.clientTls" -}}
server_name: {{ include "pharos.serverName" . }}
{{- if not .Values.web.tls.publicCa }}
ca_file: /etc/pharos-auth/ca.crt
{{- end }}
{{- end }}

{{/*
The client configuration of hooks, or nothing if they need none. It reaches a pod as its own annotation, because a
pre-upgrade hook runs before Helm would create a ConfigMap.
*/}}
{{- define "pharos.clientConfig" -}}
{{- $parts := list }}
{{- if include "pharos.tokenSecret" . }}
{{- $parts = append $parts "authorization: {credentials_file: token}" }}
{{- end }}
{{- if ((.Values.web).tls).existingSecret }}
{{- $parts = append $parts (printf "tls_config: %s" (include "pharos.clientTls" . | fromYaml | toJson)) }}
{{- end }}
{{- join "\n" $parts }}
{{- end }}

{{- define "pharos.clientVolume" -}}
- name: pharos-auth
  projected:
    defaultMode: 0440
    sources:
      {{- with include "pharos.tokenSecret" . }}
      - secret:
          name: {{ . | quote }}
          items: [{key: token, path: token}]
      {{- end }}
      {{- if and ((.Values.web).tls).existingSecret (not ((.Values.web).tls).publicCa) }}
      - secret:
          name: {{ .Values.web.tls.existingSecret | quote }}
          items: [{key: ca.crt, path: ca.crt}]
      {{- end }}
      - downwardAPI:
          items: [{path: client.yml, fieldRef: {fieldPath: "metadata.annotations['pharos/client-config']"}}]
{{- end }}

{{- define "pharos.clientMount" -}}
- {name: pharos-auth, mountPath: /etc/pharos-auth, readOnly: true}
{{- end }}

{{/* The last item of a hook's list of arguments, if there is a client configuration. */}}
{{- define "pharos.clientArgument" -}}
{{- if include "pharos.clientConfig" . }}, --http.config.file=/etc/pharos-auth/client.yml{{ end }}
{{- end }}
