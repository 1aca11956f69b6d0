# This file uses the Prometheus configuration format. Validate changes with `pharos check config`, then run `systemctl reload pharos`.
global:
  scrape_interval: 15s

rule_files: [rules/*.yml]

scrape_configs:
  # Pharos itself.
  - job_name: pharos
    static_configs:
      - targets: ["localhost:9090"]

  # Host metrics. Requires the package prometheus-node-exporter (Debian) or node-exporter (Fedora).
  - job_name: node
    static_configs:
      - targets: ["localhost:9100"]
