# The default configuration of the container: Pharos scrapes itself. Mount your own file to replace it.
global:
  scrape_interval: 15s

rule_files: [rules/*.yml]

scrape_configs:
  - job_name: pharos
    static_configs:
      - targets: ["localhost:9090"]
