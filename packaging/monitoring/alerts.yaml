# Alert rules for Prometheus. They expect the nodes in a job named weida.
groups:
  - name: weida
    rules:
      - alert: WeidaNodeDown
        expr: up{job="weida"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: Start the node. With a second node down, queues of three replicas stop.
      - alert: WeidaNotScraped
        expr: absent(up{job="weida"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no target in the job weida.
          description: Add the nodes' monitor ports to the job weida.
      - alert: WeidaNodeNeedsRestart
        expr: weida_health_problems{check="alive"} > 0
        labels: {severity: critical}
        annotations:
          summary: The storage of {{ $labels.instance }} has failed.
          description: Read /livez?verbose and the node's log. Repair the storage, and restart the node.
      - alert: WeidaNodeNotReady
        expr: weida_health_problems{check="ready"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of the cluster, or its control log has failed."
          description: Read /readyz?verbose for the cause and the remedy.
      - alert: WeidaQueuesUnavailable
        expr: max by (job) (weida_health_problems{check="queue"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Queues take no messages.
          description: Run weida status for the cause and the remedy.
      - alert: WeidaPeerUnreachable
        expr: weida_peer_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no link to node {{ $labels.peer }}."
          description: Check that the node runs, and that UDP passes in both directions.
      - alert: WeidaQueuesDegraded
        expr: max by (job) (weida_queues{phase="Degraded"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Queues are not as their spec says.
          description: Run weida status for the cause and the remedy.
      - alert: WeidaDeadLettersWait
        expr: max by (job, queue) (weida_dead_letters_waiting) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} cannot move its dead messages, which count against its limits.
          description: >-
            Bind a queue to its dead-letter exchange, or create its dead-letter queue or make room there. Run weida status
            for the cause and its remedy.
      - alert: WeidaQueueFull
        expr: max by (job, queue, reason) (weida_notice{reason=~"Full|AtMaxLength"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} is full.
          description: It refuses publishes or removes its oldest messages. Run weida status for the limit. Add consumers, or raise it.
      - alert: WeidaQueueRefuses
        expr: max by (job, queue, reason) (weida_notice{reason="Refused"}) > 0
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} has refused publishes in the last ten minutes.
          description: A publisher without confirms loses those messages. Run weida status for the limit and the count.
      - alert: WeidaQueueDrops
        expr: max by (job, queue, reason) (weida_notice{reason=~"Expired|Exhausted|Rejected|Dropped"}) > 0
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} has deleted messages that no consumer accepted ({{ $labels.reason }}).
          description: Run weida status for the count. Give the queue a dead-letter route, or silence this alert for it.
      - alert: WeidaQueueRestoring
        expr: max by (job, queue, reason) (weida_notice{reason="Restoring"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The readers of the queue {{ $labels.queue }} wait for a restore.
          description: If weida restore was interrupted, run it again with the same file and context.
      - alert: WeidaReadersBehind
        expr: max by (job, queue, reason) (weida_notice{reason="ReadersBehind"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} will soon cut messages that a reader has yet to get.
          description: Run weida get readers for the lags. Start the reader, raise spec.history, or delete an unused reader.
      - alert: WeidaReadersOvertaken
        expr: max by (job, queue, reason) (weida_notice{reason="ReadersOvertaken"}) > 0
        labels: {severity: warning}
        annotations:
          summary: A reader of the queue {{ $labels.queue }} misses messages.
          description: Run weida get readers for the counts. Raise spec.history, or delete an unused reader.
      - alert: WeidaDefaultsLeftOut
        expr: max by (job, queue, reason) (weida_notice{reason="DefaultsLeftOut"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} lacks values of its defaults.
          description: Run weida status for the fields and the cause. Remove the cause, and run weida apply-defaults.
      - alert: WeidaQueueNotDraining
        # A queue that has never had a consumer, such as a dead-letter queue, does not count.
        expr: >-
          max by (job, queue) (weida_queue_messages{state="ready"}) > 0
          and max by (job, queue) (weida_queue_messages_out_total{reason="accepted"} > 0 or weida_queue_consumers > 0)
          unless sum by (job, queue) (increase(weida_queue_messages_out_total{reason="accepted"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} has ready messages, and its consumers accept none.
          description: Run weida describe queue. It says why the messages wait, and who holds the others.
      - alert: WeidaQueueBehind
        # The second age also covers a message that a worker holds. A delayed message would count for it too.
        expr: >-
          (max by (job, queue) (weida_queue_oldest_ready_message_age_seconds) > 3600
          or max by (job, queue) (weida_queue_oldest_message_age_seconds) > 3600
          unless max by (job, queue) (weida_queue_messages{state="delayed"}) > 0)
          and max by (job, queue) (weida_queue_consumers) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} has consumers, and a message that is over an hour old.
          description: Run weida describe queue. Restart a worker that holds a message for too long, or add workers.
      - alert: WeidaBindingsStopped
        expr: max by (job, exchange) (weida_bindings_stopped) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Bindings of the exchange {{ $labels.exchange }} route nothing, so their queues miss messages.
          description: Their creators were revoked or lost a permission. Run weida status, and bind them again or unbind them.
      - alert: WeidaQuotaNearlyFull
        expr: max by (job, quota, resource) (weida_quota_used / weida_quota_limit) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The quota {{ $labels.quota }} has used 80 % of its {{ $labels.resource }}.
          description: Run weida get quotas. Let the team consume or delete what it does not need, or raise the quota.
      - alert: WeidaPublishersHeld
        expr: sum by (job) (weida_quota_held_connections) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: AMQP publishers wait for room in a quota.
          description: Run weida get quotas, and look for "held" in the nodes' logs. Add workers, purge, or raise the quota.
      - alert: WeidaReplicaNotReplaced
        expr: max by (job) (weida_replicas_lost) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A lost replica has not been replaced.
          description: Run weida status for the cause and the remedy.
      - alert: WeidaDataLoss
        expr: time() - max by (job) (weida_data_loss_last_timestamp_seconds > 0) < 86400
        labels: {severity: critical}
        annotations:
          summary: Confirmed messages may be gone after a power cut, a lost redo file or a quorum recovery.
          description: Run weida status for the queues and offsets. The alert ends after a day, or with weida quorum acknowledge-loss.
      - alert: WeidaReplicasRecovering
        expr: weida_replicas_recovering > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replicas on {{ $labels.instance }} have not recovered from a power cut.
          description: Run weida status for the nodes that they wait for.
      - alert: WeidaFlushFailed
        expr: increase(weida_flush_errors_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A flush failed on {{ $labels.instance }}.
          description: Read the kernel log and repair the disk. A queue with one replica is read-only until the node restarts.
      - alert: WeidaDiskDamagesData
        expr: increase(weida_damage_found_total[1h]) > 0 or increase(weida_replicas_set_aside_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found damaged data."
          description: The node's log names the files. Replace a disk that shows damage repeatedly.
      - alert: WeidaDamageNotRepaired
        expr: weida_damage_open > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot repair damaged data."
          description: Run weida status, and bring up the other replicas.
      - alert: WeidaDiskFillsUp
        expr: (weida_disk_free_bytes - weida_disk_reserve_bytes) / weida_disk_total_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Less than 15% of the disk of {{ $labels.instance }} is left for messages.
          description: Consume or purge messages, or enlarge the disk.
      - alert: WeidaDiskFull
        expr: weida_disk_state{state=~"full.*"} > 0
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full.
          description: Free some space. Publishes are refused when a majority of a queue's replicas has none.
      - alert: WeidaDiskSlow
        expr: weida_disk_state{state=~".*slow"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Flushes on {{ $labels.instance }} keep taking over a second.
          description: Run weida doctor on the node.
      - alert: WeidaDiskSaturated
        expr: avg_over_time(weida_disk_saturated[10m]) > 0.5
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} is its limit, so publishers wait for it.
          description: Give the volume more requests or bytes a second, or keep fewer queues busy at once.
      - alert: WeidaNodeSlow
        expr: weida_node_slow > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is much slower than its peers. The sign is {{ $labels.sign }}."
          description: Other nodes lead meanwhile. Check its CPU limit, its host's load and its network.
      - alert: WeidaClockDiffers
        expr: abs(weida_node_clock_offset_seconds) > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} differs from those of its peers by {{ $value | humanizeDuration }}.
          description: A second wrong clock could end deadlines early. Run weida doctor on the node.
      - alert: WeidaPublishesIndeterminate
        expr: increase(weida_publishes_indeterminate_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Producers of {{ $labels.instance }} keep getting no outcome for their messages.
          description: Run weida status, and look for leaders that keep changing.
      - alert: WeidaConnectorFailing
        # The average also catches a connector that works for a moment between its errors.
        expr: avg_over_time(weida_connectors_failing[5m]) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A connector on {{ $labels.instance }} keeps failing.
          description: Run weida get connectors for the cause and the remedy.
      - alert: WeidaPacketsDropped
        expr: rate(weida_udp_dropped_total[5m]) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The kernel of {{ $labels.instance }} drops UDP packets.
          description: Raise net.core.rmem_max to 7500000 and restart the node, or give it more processor time.
      - alert: WeidaAtMemoryBudget
        expr: weida_memory_pool_full > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} slows clients down, because its memory for {{ $labels.pool }} messages is used up."
          description: Run weida status. Look for consumers that do not read, publish less at a time, or give the node more memory.
      - alert: WeidaClientNearLimit
        expr: weida_client_use >= 0.8 * weida_client_limit
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Client {{ $labels.client }} uses 80 % or more of its limit {{ $labels.limit }} on {{ $labels.instance }}.
          description: Run weida get limits. Tell the client's team, or raise the limit with weida client limit.
      - alert: WeidaCertificateExpiring
        # The last 30 days, or the last quarter of a shorter lifetime. A node without the https port reports 0.
        expr: >-
          (weida_https_certificate_not_after_timestamp_seconds > 0) - time() < clamp_max(
          (weida_https_certificate_not_after_timestamp_seconds - weida_https_certificate_not_before_timestamp_seconds) / 4,
          30 * 86400)
        labels: {severity: warning}
        annotations:
          summary: A certificate of the https port of {{ $labels.instance }} expires soon, or has expired.
          description: Run weida status for its name. Replace your own chain, or renew an issuer with weida tls issue.
      - alert: WeidaCertificateRefused
        expr: weida_https_certificate_refused > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The certificate files of {{ $labels.instance }} are unusable, so it serves an earlier chain.
          description: Run weida status for the fault. Repair the files before the node restarts.
      - alert: WeidaIssuerKeysFailing
        expr: weida_issuer_keys_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The node {{ $labels.instance }} cannot fetch the keys of the issuer {{ $labels.issuer }}.
          description: Run weida status for the cause. The known keys keep working, but a token with a new key is refused.
