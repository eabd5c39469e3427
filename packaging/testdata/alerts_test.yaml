# Run with `promtool test rules`. Each series is healthy for 30 minutes, and then shows the fault.
rule_files: [../monitoring/alerts.yaml]
tests:
  - name: WeidaNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="weida",instance="n1"}', values: 1x29 0x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaNodeDown"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaNodeDown"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaNodeDown", alertstate="firing", job="weida", instance="n1", severity="critical"}
  - name: WeidaClientNearLimit
    interval: 1m
    input_series:
      - {series: 'weida_client_limit{job="weida",instance="n1",client="shop",limit="consumers"}', values: 100x60}
      - {series: 'weida_client_use{job="weida",instance="n1",client="shop",limit="consumers"}', values: 79x29 80x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaClientNearLimit"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaClientNearLimit"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: >-
              ALERTS{alertname="WeidaClientNearLimit", alertstate="firing", job="weida", instance="n1", client="shop",
              limit="consumers", severity="warning"}
  - name: WeidaDataLoss
    interval: 1m
    input_series:
      - {series: 'weida_data_loss_last_timestamp_seconds{job="weida",instance="n1"}', values: 0x29 1800x1500}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaDataLoss"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaDataLoss"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDataLoss", alertstate="firing", job="weida", severity="critical"}
      - {expr: 'ALERTS{alertname="WeidaDataLoss"}', eval_time: 25h, exp_samples: []}
  - name: WeidaDiskSaturated
    interval: 1m
    input_series:
      - {series: 'weida_disk_saturated{job="weida",instance="n1"}', values: 0x25 1x1 0x1 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaDiskSaturated"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaDiskSaturated"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDiskSaturated", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaReplicasRecovering
    interval: 1m
    input_series:
      - {series: 'weida_replicas_recovering{job="weida",instance="n1"}', values: 0x29 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaReplicasRecovering"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaReplicasRecovering"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaReplicasRecovering", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaNotScraped
    interval: 1m
    input_series:
      - {series: 'up{job="weida",instance="n1"}', values: 1x29 stale}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaNotScraped"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaNotScraped"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaNotScraped", alertstate="firing", job="weida", severity="warning"}
  - name: WeidaNodeNeedsRestart
    interval: 1m
    input_series:
      - {series: 'weida_health_problems{job="weida",instance="n1",check="alive"}', values: 0x29 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaNodeNeedsRestart"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaNodeNeedsRestart"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaNodeNeedsRestart", alertstate="firing", job="weida", instance="n1", severity="critical", check="alive"}
  - name: WeidaNodeNotReady
    interval: 1m
    input_series:
      - {series: 'weida_health_problems{job="weida",instance="n1",check="ready"}', values: 0x29 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaNodeNotReady"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaNodeNotReady"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaNodeNotReady", alertstate="firing", job="weida", instance="n1", severity="critical", check="ready"}
  - name: WeidaQueuesUnavailable
    interval: 1m
    input_series:
      - {series: 'weida_health_problems{job="weida",instance="n1",check="queue"}', values: 0x29 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaQueuesUnavailable"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaQueuesUnavailable"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQueuesUnavailable", alertstate="firing", job="weida", severity="critical"}
  - name: WeidaPeerUnreachable
    interval: 1m
    input_series:
      - {series: 'weida_peer_up{job="weida",instance="n1",peer="2"}', values: 1x29 0x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaPeerUnreachable"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaPeerUnreachable"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaPeerUnreachable", alertstate="firing", job="weida", instance="n1", severity="warning", peer="2"}
  - name: WeidaQueuesDegraded
    interval: 1m
    input_series:
      - {series: 'weida_queues{job="weida",instance="n1",phase="Degraded"}', values: 0x29 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaQueuesDegraded"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaQueuesDegraded"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQueuesDegraded", alertstate="firing", job="weida", severity="warning"}
  - name: WeidaDeadLettersWait
    interval: 1m
    input_series:
      - {series: 'weida_dead_letters_waiting{job="weida",instance="n1",queue="jobs"}', values: _x30 7x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaDeadLettersWait"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaDeadLettersWait"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDeadLettersWait", alertstate="firing", job="weida", severity="warning", queue="jobs"}
  - name: WeidaQueueFull
    interval: 1m
    input_series:
      - {series: 'weida_notice{job="weida",instance="n1",queue="jobs",reason="Full"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{queue="jobs"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{queue="jobs"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQueueFull", alertstate="firing", job="weida", severity="warning", queue="jobs", reason="Full"}
  - name: WeidaQueueRefuses
    interval: 1m
    input_series:
      - {series: 'weida_notice{job="weida",instance="n1",queue="jobs",reason="Refused"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{queue="jobs"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{queue="jobs"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQueueRefuses", alertstate="firing", job="weida", severity="warning", queue="jobs", reason="Refused"}
  - name: WeidaQueueDrops
    interval: 1m
    input_series:
      - {series: 'weida_notice{job="weida",instance="n1",queue="jobs",reason="Expired"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{queue="jobs"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{queue="jobs"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQueueDrops", alertstate="firing", job="weida", severity="warning", queue="jobs", reason="Expired"}
  - name: WeidaQueueRestoring
    interval: 1m
    input_series:
      - {series: 'weida_notice{job="weida",instance="n1",queue="jobs",reason="Restoring"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{queue="jobs",alertstate="firing"}', eval_time: 40m, exp_samples: []}
      - expr: ALERTS{queue="jobs"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQueueRestoring", alertstate="firing", job="weida", severity="warning", queue="jobs", reason="Restoring"}
  - name: WeidaReadersBehind
    interval: 1m
    input_series:
      - {series: 'weida_notice{job="weida",instance="n1",queue="jobs",reason="ReadersBehind"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{queue="jobs"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{queue="jobs"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaReadersBehind", alertstate="firing", job="weida", severity="warning", queue="jobs", reason="ReadersBehind"}
  - name: WeidaReadersOvertaken
    interval: 1m
    input_series:
      - {series: 'weida_notice{job="weida",instance="n1",queue="jobs",reason="ReadersOvertaken"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{queue="jobs"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{queue="jobs"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaReadersOvertaken", alertstate="firing", job="weida", severity="warning", queue="jobs", reason="ReadersOvertaken"}
  - name: WeidaDefaultsLeftOut
    interval: 1m
    input_series:
      - {series: 'weida_notice{job="weida",instance="n1",queue="jobs",reason="DefaultsLeftOut"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{queue="jobs"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{queue="jobs"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDefaultsLeftOut", alertstate="firing", job="weida", severity="warning", queue="jobs", reason="DefaultsLeftOut"}
  - name: WeidaBindingsStopped
    interval: 1m
    input_series:
      - {series: 'weida_bindings_stopped{job="weida",instance="n1",exchange="events"}', values: _x30 2x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaBindingsStopped"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaBindingsStopped"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaBindingsStopped", alertstate="firing", job="weida", severity="critical", exchange="events"}
  - name: WeidaQuotaNearlyFull
    interval: 1m
    input_series:
      - {series: 'weida_quota_used{job="weida",instance="n1",quota="shop",resource="bytes"}', values: 79x29 80x30}
      - {series: 'weida_quota_limit{job="weida",instance="n1",quota="shop",resource="bytes"}', values: 100x60}
      - {series: 'weida_quota_used{job="weida",instance="n1",quota="shop",resource="queues"}', values: 500x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaQuotaNearlyFull"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaQuotaNearlyFull"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQuotaNearlyFull", alertstate="firing", job="weida", severity="warning", quota="shop", resource="bytes"}
  - name: WeidaPublishersHeld
    interval: 1m
    input_series:
      - {series: 'weida_quota_held_connections{job="weida",instance="n1"}', values: 0x29 2x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaPublishersHeld"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaPublishersHeld"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaPublishersHeld", alertstate="firing", job="weida", severity="warning"}
  - name: WeidaReplicaNotReplaced
    interval: 1m
    input_series:
      - {series: 'weida_replicas_lost{job="weida",instance="n1"}', values: 0x29 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaReplicaNotReplaced"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaReplicaNotReplaced"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaReplicaNotReplaced", alertstate="firing", job="weida", severity="warning"}
  - name: WeidaFlushFailed
    interval: 1m
    input_series:
      - {series: 'weida_flush_errors_total{job="weida",instance="n1"}', values: 0x29 0+1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaFlushFailed"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaFlushFailed"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaFlushFailed", alertstate="firing", job="weida", instance="n1", severity="critical"}
  - name: WeidaDiskDamagesData
    interval: 1m
    input_series:
      - {series: 'weida_damage_found_total{job="weida",instance="n1"}', values: 0x29 0+1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaDiskDamagesData"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaDiskDamagesData"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDiskDamagesData", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaDamageNotRepaired
    interval: 1m
    input_series:
      - {series: 'weida_damage_open{job="weida",instance="n1"}', values: 0x29 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaDamageNotRepaired"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaDamageNotRepaired"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDamageNotRepaired", alertstate="firing", job="weida", instance="n1", severity="critical"}
  - name: WeidaDiskFillsUp
    interval: 1m
    input_series:
      - {series: 'weida_disk_free_bytes{job="weida",instance="n1"}', values: 210x29 190x30}
      - {series: 'weida_disk_reserve_bytes{job="weida",instance="n1"}', values: 50x29 50x30}
      - {series: 'weida_disk_total_bytes{job="weida",instance="n1"}', values: 1000x29 1000x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaDiskFillsUp"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaDiskFillsUp"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDiskFillsUp", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaDiskFull
    interval: 1m
    input_series:
      - {series: 'weida_disk_state{job="weida",instance="n1",state="ok"}', values: 1x29 stale}
      - {series: 'weida_disk_state{job="weida",instance="n1",state="full"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaDiskFull"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaDiskFull"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDiskFull", alertstate="firing", job="weida", instance="n1", severity="critical", state="full"}
  - name: WeidaNodeSlow
    interval: 1m
    input_series:
      - {series: 'weida_node_slow{job="weida",instance="n1",sign="pauses"}', values: 0x29 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaNodeSlow"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaNodeSlow"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaNodeSlow", alertstate="firing", job="weida", instance="n1", severity="warning", sign="pauses"}
  - name: WeidaClockDiffers
    interval: 1m
    input_series:
      - {series: 'weida_node_clock_offset_seconds{job="weida",instance="n1"}', values: 1x29 -900x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaClockDiffers"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaClockDiffers"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaClockDiffers", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaDiskSlow
    interval: 1m
    input_series:
      - {series: 'weida_disk_state{job="weida",instance="n1",state="ok"}', values: 1x29 stale}
      - {series: 'weida_disk_state{job="weida",instance="n1",state="slow"}', values: _x30 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaDiskSlow"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaDiskSlow"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaDiskSlow", alertstate="firing", job="weida", instance="n1", severity="warning", state="slow"}
  - name: WeidaPublishesIndeterminate
    interval: 1m
    input_series:
      - {series: 'weida_publishes_indeterminate_total{job="weida",instance="n1"}', values: 0x29 0+1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaPublishesIndeterminate"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaPublishesIndeterminate"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaPublishesIndeterminate", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaConnectorFailing
    interval: 1m
    input_series:
      - {series: 'weida_connectors_failing{job="weida",instance="n1"}', values: 0x20 1 1 0x6 1x22 0 1x6}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaConnectorFailing"}', eval_time: 23m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaConnectorFailing"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaConnectorFailing", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaPacketsDropped
    interval: 1m
    input_series:
      - {series: 'weida_udp_dropped_total{job="weida",instance="n1"}', values: 0+30x29 900+600x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaPacketsDropped"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaPacketsDropped"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaPacketsDropped", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaCertificateExpiring
    # n1 has a year's certificate with 30 days and 40 minutes left, n2 one for an hour, and n3 no https port.
    interval: 1m
    input_series:
      - {series: 'weida_https_certificate_not_after_timestamp_seconds{job="weida",instance="n1"}', values: 2594400x60}
      - {series: 'weida_https_certificate_not_before_timestamp_seconds{job="weida",instance="n1"}', values: -29000000x60}
      - {series: 'weida_https_certificate_not_after_timestamp_seconds{job="weida",instance="n2"}', values: 3600x60}
      - {series: 'weida_https_certificate_not_before_timestamp_seconds{job="weida",instance="n2"}', values: 0x60}
      - {series: 'weida_https_certificate_not_after_timestamp_seconds{job="weida",instance="n3"}', values: 0x60}
      - {series: 'weida_https_certificate_not_before_timestamp_seconds{job="weida",instance="n3"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaCertificateExpiring"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaCertificateExpiring"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaCertificateExpiring", alertstate="firing", job="weida", instance="n1", severity="warning"}
          - value: 1
            labels: ALERTS{alertname="WeidaCertificateExpiring", alertstate="firing", job="weida", instance="n2", severity="warning"}
  - name: WeidaCertificateRefused
    interval: 1m
    input_series:
      - {series: 'weida_https_certificate_refused{job="weida",instance="n1"}', values: 0x20 1 0x7 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaCertificateRefused"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaCertificateRefused"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaCertificateRefused", alertstate="firing", job="weida", instance="n1", severity="warning"}
  - name: WeidaIssuerKeysFailing
    interval: 1m
    input_series:
      - {series: 'weida_issuer_keys_failing{job="weida",instance="n1",issuer="company"}', values: 0x20 1x5 0x3 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaIssuerKeysFailing"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaIssuerKeysFailing"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaIssuerKeysFailing", alertstate="firing", job="weida", instance="n1", issuer="company", severity="warning"}
  - name: WeidaAtMemoryBudget
    interval: 1m
    input_series:
      - {series: 'weida_memory_pool_full{job="weida",instance="n1",pool="outgoing"}', values: 0x20 1x5 0x3 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaAtMemoryBudget"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaAtMemoryBudget"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaAtMemoryBudget", alertstate="firing", job="weida", instance="n1", pool="outgoing", severity="warning"}
  - name: WeidaQueueNotDraining
    interval: 1m
    input_series:
      - {series: 'weida_queue_messages{job="weida",instance="n1",queue="stuck",state="ready"}', values: 5x60}
      - {series: 'weida_queue_messages_out_total{job="weida",instance="n1",queue="stuck",reason="accepted"}', values: 0+1x20 20x40}
      - {series: 'weida_queue_messages{job="weida",instance="n1",queue="busy",state="ready"}', values: 5x60}
      - {series: 'weida_queue_messages_out_total{job="weida",instance="n1",queue="busy",reason="accepted"}', values: 0+1x60}
      - {series: 'weida_queue_messages{job="weida",instance="n1",queue="dead-letters",state="ready"}', values: 5x60}
      - {series: 'weida_queue_messages_out_total{job="weida",instance="n1",queue="dead-letters",reason="accepted"}', values: 0x60}
      - {series: 'weida_queue_consumers{job="weida",instance="n1",queue="dead-letters"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaQueueNotDraining"}', eval_time: 19m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaQueueNotDraining"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQueueNotDraining", alertstate="firing", job="weida", queue="stuck", severity="warning"}
  - name: WeidaQueueBehind
    interval: 1m
    input_series:
      - {series: 'weida_queue_oldest_message_age_seconds{job="weida",instance="n1",queue="slow"}', values: 2400+60x60}
      - {series: 'weida_queue_consumers{job="weida",instance="n1",queue="slow"}', values: 1x60}
      - {series: 'weida_queue_oldest_message_age_seconds{job="weida",instance="n1",queue="scheduled"}', values: 2400+60x60}
      - {series: 'weida_queue_consumers{job="weida",instance="n1",queue="scheduled"}', values: 1x60}
      - {series: 'weida_queue_messages{job="weida",instance="n1",queue="scheduled",state="delayed"}', values: 1x60}
      - {series: 'weida_queue_oldest_message_age_seconds{job="weida",instance="n1",queue="mixed"}', values: 2400+60x60}
      - {series: 'weida_queue_oldest_ready_message_age_seconds{job="weida",instance="n1",queue="mixed"}', values: 2400+60x60}
      - {series: 'weida_queue_consumers{job="weida",instance="n1",queue="mixed"}', values: 1x60}
      - {series: 'weida_queue_messages{job="weida",instance="n1",queue="mixed",state="delayed"}', values: 1x60}
      - {series: 'weida_queue_oldest_message_age_seconds{job="weida",instance="n1",queue="dead-letters"}', values: 2400+60x60}
      - {series: 'weida_queue_consumers{job="weida",instance="n1",queue="dead-letters"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaQueueBehind"}', eval_time: 19m, exp_samples: []}
      - expr: ALERTS{alertname="WeidaQueueBehind"}
        eval_time: 55m
        exp_samples:
          - value: 1
            labels: ALERTS{alertname="WeidaQueueBehind", alertstate="firing", job="weida", queue="slow", severity="warning"}
          - value: 1
            labels: ALERTS{alertname="WeidaQueueBehind", alertstate="firing", job="weida", queue="mixed", severity="warning"}
