# Configuration for three nodes. They scrape each other without a job, as in any cluster that `--init` has created.
global:
  scrape_interval: 1s
  scrape_timeout: 1s

rule_files: [rules.yml]
