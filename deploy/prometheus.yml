# Configuration for a single node that scrapes itself.
global:
  scrape_interval: 5s

rule_files: [rules.yml]

scrape_configs:
  - job_name: pharos
    static_configs:
      - targets: ["localhost:9090"]
