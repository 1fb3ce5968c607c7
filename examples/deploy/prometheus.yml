# Scrapes the service, and loads the alert rules. Keep the job that fits your deployment.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

# The path is relative to this file.
rule_files:
  - ../alerts.yml

scrape_configs:
  # List every member, because each one reports only its own partitions.
  - job_name: billing
    static_configs:
      - targets: ["127.0.0.1:8000"]

  # This job finds the pods of deployment.yml, including those that are not ready.
  # Prometheus must run in the cluster, with permission to get, list and watch pods.
  # Debian 12's Prometheus has no Kubernetes discovery, and does not start unless you remove this job.
  - job_name: billing-pods
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app, __meta_kubernetes_pod_container_port_name]
        regex: billing;monitoring
        action: keep
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance
