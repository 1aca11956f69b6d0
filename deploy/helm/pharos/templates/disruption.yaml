# Each partition has three replicas. With two nodes down, some partitions would lose their quorum, regardless of the cluster size.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "pharos.name" . }}
  labels: {{- include "pharos.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "pharos.selector" . | nindent 6 }}
