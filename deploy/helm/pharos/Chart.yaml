apiVersion: v2
name: pharos
description: Clustered time-series database, a drop-in replacement for Prometheus and Alertmanager
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.27.0-0"
