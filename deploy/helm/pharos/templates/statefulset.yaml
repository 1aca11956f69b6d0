{{- $name := include "pharos.name" . }}
{{- $domain := include "pharos.domain" . }}
{{- $notifies := or .Values.alertmanager .Values.alertmanagerExistingSecret }}
{{- $cacheGiB := dig "cacheGiB" 8 (.Values.queryNodes | default dict) | int }}
{{- $webSecret := ((.Values.web).tls).existingSecret }}
{{- $probe := printf "port: http, scheme: %s, path: %s/-" (include "pharos.scheme" . | upper) (include "pharos.prefix" .) }}
{{- /* Query nodes are a StatefulSet too, because their certificate covers only the DNS names of the headless Service. */}}
{{- range $isQuery := ternary (list false true) (list false) (eq (include "pharos.hasQueryNodes" .) "true") }}
{{- with $ }}
{{- $selector := include (ternary "pharos.querySelector" "pharos.selector" $isQuery) . }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}{{ if $isQuery }}-query{{ end }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
spec:
  {{- if not $isQuery }}
  replicas: {{ .Values.replicas }}
  {{- else if not (.Values.queryNodes.autoscaling).enabled }}
  replicas: {{ .Values.queryNodes.replicas }}
  {{- end }}
  serviceName: {{ $name }}-nodes
  # The first node creates the cluster once the others respond, so no pod may wait for another to be ready.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  # Volumes are never deleted automatically. A rollback applies this manifest again without draining any node.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      {{- /* The chart's labels win, because the selector depends on them. */}}
      {{- $labels := merge ($selector | fromYaml) (include "pharos.labels" . | fromYaml) (.Values.podLabels | default dict) }}
      {{- /* A version that differs only in its commit must not restart the pods. */}}
      {{- $_ := set $labels "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | splitList "+" | first | include "pharos.labelValue") }}
      labels: {{- toYaml $labels | nindent 8 }}
      {{- $annotations := merge (dict "pharos/client-config" (include "pharos.clientConfig" .)) (.Values.podAnnotations | default dict) }}
      {{- if $webSecret }}
      {{- $annotations = merge (dict "pharos/web-config" "tls_server_config: {cert_file: tls.crt, key_file: tls.key}") $annotations }}
      {{- end }}
      annotations: {{- toYaml $annotations | nindent 8 }}
    spec:
      serviceAccountName: {{ include "pharos.serviceAccount" . | quote }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext: {{- include "pharos.podSecurity" . | nindent 8 }}
      # The time for the preStop hook, 10 s for load balancers, and the transfer of leaderships.
      terminationGracePeriodSeconds: {{ add .Values.drainTimeoutSeconds 90 }}
      topologySpreadConstraints:
        {{- range $key, $skew := dict "topology.kubernetes.io/zone" "ScheduleAnyway" "kubernetes.io/hostname" "DoNotSchedule" }}
        - maxSkew: 1
          topologyKey: {{ $key }}
          whenUnsatisfiable: {{ $skew }}
          # Otherwise a tainted machine, such as a control plane, counts as empty and leaves pods pending.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: pharos
          image: {{ include "pharos.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{- include "pharos.containerSecurity" . | nindent 12 }}
          args:
            - server
            - --config.file=/etc/pharos/prometheus.yml
            - --config.auto-reload
            - --storage.path=/var/lib/pharos/data
            - --object-store={{ required "objectStore.url has to be given, such as s3://BUCKET/PREFIX: all nodes keep their data files there" .Values.objectStore.url }}
            {{- with .Values.retention.time }}
            - --storage.tsdb.retention.time={{ . }}
            {{- end }}
            {{- with .Values.retention.size }}
            - --storage.tsdb.retention.size={{ . }}
            {{- end }}
            {{- if and $notifies (not $isQuery) }}
            - --alertmanager.config.file=/etc/pharos/alertmanager.yml
            {{- end }}
            {{- with (.Values.web).externalUrl }}
            - --web.external-url={{ . }}
            {{- end }}
            {{- with (.Values.web).routePrefix }}
            - --web.route-prefix={{ . }}
            {{- end }}
            {{- if $webSecret }}
            - --web.config.file=/etc/pharos-web/web.yml
            {{- else }}
            - --web.config.file=
            {{- end }}
            {{- if (.Values.push).remoteWrite }}
            - --web.enable-remote-write-receiver
            {{- end }}
            {{- if (.Values.push).otlp }}
            - --web.enable-otlp-receiver
            {{- end }}
            - --web.shutdown-delay=10s
            # For `pharos cluster drain` and `remove`. The operator token restricts it.
            - --web.enable-admin-api
            - --cluster.name={{ .Values.clusterName | default .Release.Name }}
            - --cluster.partitions={{ .Values.partitions }}
            - --cluster.zone=$(ZONE)
            - --cluster.listen-address=:9095
            - --cluster.advertise-address=$(POD).{{ $domain }}:9095
            {{- if $isQuery }}
            - --cluster.role=query
            {{- if not (contains "--storage.cache.size" (toJson .Values.extraArgs)) }}
            - --storage.cache.size={{ $cacheGiB }}GiB
            {{- end }}
            {{- else }}
            - --cluster.initial-nodes={{ include "pharos.initialNodes" . }}
            {{- end }}
            - --cluster.join={{ include "pharos.initialNodes" . }}
            - --cluster.tls-cert-file=/etc/pharos-tls/tls.crt
            - --cluster.tls-key-file=/etc/pharos-tls/tls.key
            - --cluster.tls-ca-file=/etc/pharos-tls/ca.crt
            - --cluster.gossip-secret-file=/etc/pharos-tls/gossip-secret
            - --auth.operator-token-file=/etc/pharos-auth/token
            {{- if (.Values.auth).required }}
            - --auth.required
            {{- else }}
            - --no-auth.required
            {{- end }}
            {{- if (.Values.monitors).enabled }}
            - --kubernetes.read-objects
            - --kubernetes.own-namespace={{ .Release.Namespace }}
            {{- range $key := list "selector" "namespaceSelector" "prometheus" "trustedNamespaces" "tenants" }}
            {{- with get $.Values.monitors $key }}
            - {{ printf "--kubernetes.%s=%s" (kebabcase $key) (join "," .) | quote }}
            {{- end }}
            {{- end }}
            {{- if not .Values.monitors.alertmanagerConfigs }}
            - --kubernetes.kinds=ServiceMonitor,PodMonitor,Probe,ScrapeConfig,PrometheusRule
            {{- end }}
            {{- if not .Values.rbac.clusterWide }}
            - --kubernetes.namespaces={{ .Release.Namespace }}
            - --kubernetes.kubelet-service=
            {{- end }}
            {{- end }}
            {{- if .Values.recordUsage }}
            - --query.record-usage
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Kubernetes 1.35 and later puts the zone on pods; where it is missing, replicas are spread over nodes alone.
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # For the preStop hook. During an upgrade, a pod gets the new configuration but not the volumes that this needs.
            - {name: PHAROS_SKIP_START_CHECK, value: "1"}
            {{- with .Values.objectStore.region }}
            - {name: AWS_REGION, value: {{ . | quote }}}
            {{- end }}
            {{- with .Values.objectStore.endpoint }}
            - {name: AWS_ENDPOINT_URL_S3, value: {{ . | quote }}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if or .Values.objectStore.existingSecret .Values.objectStore.accessKeyId }}
          envFrom:
            - secretRef: {name: {{ .Values.objectStore.existingSecret | default (printf "%s-object-store" $name) }}}
          {{- end }}
          ports:
            - {name: http, containerPort: 9090}
            - {name: nodes, containerPort: 9095}
            - {name: gossip, containerPort: 9095, protocol: UDP}
          livenessProbe:
            httpGet: { {{- $probe }}/healthy}
            periodSeconds: 15
            timeoutSeconds: 10
            failureThreshold: 8
          readinessProbe:
            httpGet: { {{- $probe }}/ready}
            periodSeconds: 5
            timeoutSeconds: 4
          {{- if not $isQuery }}
          lifecycle:
            preStop:
              # Kubernetes does not wait for other pods to be ready here, so the node waits until it can be spared.
              exec:
                command: [/bin/pharos, cluster, can-stop, --lease=1m, --timeout={{ .Values.drainTimeoutSeconds }}s, "--url={{ include "pharos.url" (list $ "localhost") }}"{{ include "pharos.clientArgument" $ }}]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- else }}
          {{- $resources := deepCopy (.Values.queryNodes.resources | default .Values.resources | default dict) }}
          {{- if not (contains "ephemeral-storage" (toJson $resources)) }}
          {{- $_ := merge $resources (dict "requests" (dict "ephemeral-storage" (printf "%dGi" (add1 $cacheGiB)))) }}
          {{- end }}
          resources: {{- toYaml $resources | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pharos}
            - {name: config, mountPath: /etc/pharos}
            - {name: tls, mountPath: /etc/pharos-tls}
            - {name: tmp, mountPath: /tmp}
            {{- if $webSecret }}
            - {name: web, mountPath: /etc/pharos-web, readOnly: true}
            {{- end }}
            {{- include "pharos.clientMount" $ | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          projected:
            sources:
              - configMap: {name: {{ .Values.existingConfigMap | default (printf "%s-config" $name) }}}
              {{- if $notifies }}
              - secret: {name: {{ .Values.alertmanagerExistingSecret | default (printf "%s-alertmanager" $name) }}}
              {{- end }}
        - name: tls
          secret: {secretName: {{ include "pharos.tlsSecret" . }}, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
        {{- if $isQuery }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with $webSecret }}
        - name: web
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ . | quote }}}
              - downwardAPI:
                  items: [{path: web.yml, fieldRef: {fieldPath: "metadata.annotations['pharos/web-config']"}}]
        {{- end }}
        {{- include "pharos.clientVolume" $ | nindent 8 }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if not $isQuery }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
  {{- end }}
{{- end }}
{{- end }}
