# Configuration for three nodes that scrape each other.
global:
  scrape_interval: 1s
  scrape_timeout: 1s

rule_files: [rules.yml]

scrape_configs:
  - job_name: pharos
    static_configs:
      - targets: ["127.0.0.1:9190", "127.0.0.1:9191", "127.0.0.1:9192"]
