# The three nodes scrape each other, the object store and Grafana.
global:
  scrape_interval: 15s

rule_files: [rules/*.yml]

scrape_configs:
  - job_name: pharos
    static_configs:
      - targets: ["node-1:9090", "node-2:9090", "node-3:9090"]
  - job_name: grafana
    static_configs:
      - targets: ["grafana:3000"]
  - job_name: store
    static_configs:
      - targets: ["store:9327"]
