# A configuration for Prometheus. The targets are the nodes' monitor ports.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: weida
    # This adds about 25 series for each queue. The alerts and panels about single queues need them.
    params: {queues: ["1"]}
    static_configs:
      - targets: ["10.0.0.1:7444", "10.0.0.2:7444", "10.0.0.3:7444"]
