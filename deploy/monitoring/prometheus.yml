# Scrapes the two schedulers of compose.yaml on this machine. File names are relative to this file.
# For Kubernetes, see prometheus-kubernetes.yml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: wsaios
    authorization:
      credentials_file: wsaios.key
    static_configs:
      - targets: ["127.0.0.1:8420", "127.0.0.1:8421"]
