# Debian's build of Prometheus rejects this file, because it lacks Kubernetes discovery. conda-forge's accepts it.
# Scrapes port 9420 of every scheduler and worker pod, which needs no key. KEDA takes its value from these metrics.
# Prometheus needs the right to list and watch pods, and the label wsaios-monitoring=true on its namespace.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: wsaios
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - action: keep
        source_labels:
          - __meta_kubernetes_namespace
          - __meta_kubernetes_pod_label_app
          - __meta_kubernetes_pod_container_port_number
        regex: wsaios.*;(scheduler|worker);9420
      # The rules and the dashboard treat each job as one installation.
      - {source_labels: [__meta_kubernetes_namespace], target_label: job}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
