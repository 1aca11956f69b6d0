{{/*
The client configuration with which hooks send the operator token. It reaches a pod as its own annotation, because a
pre-upgrade hook runs before Helm would create a ConfigMap.
*/}}
{{- define "pharos.authAnnotation" -}}
pharos/client-config: "authorization: {credentials_file: token}"
{{- end }}

{{- define "pharos.authVolume" -}}
- name: pharos-auth
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ .Values.auth.existingSecret | quote }}
          items: [{key: token, path: token}]
      - downwardAPI:
          items: [{path: client.yml, fieldRef: {fieldPath: "metadata.annotations['pharos/client-config']"}}]
{{- end }}

{{- define "pharos.authMount" -}}
- {name: pharos-auth, mountPath: /etc/pharos-auth, readOnly: true}
{{- end }}

{{/* The last item of a hook's list of arguments, if there is a token. */}}
{{- define "pharos.authArgument" -}}
{{- if (.Values.auth).existingSecret }}, --http.config.file=/etc/pharos-auth/client.yml{{ end }}
{{- end }}
