# Scrapes the metrics port of each server, Sentinel and proxy.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: holdfast
    static_configs:
      - targets: ["10.0.0.1:9121", "10.0.0.2:9121", "10.0.0.3:9121"]
