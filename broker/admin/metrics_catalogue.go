package admin

import "github.com/prometheus/client_golang/prometheus"

// metric describes one metric family. A test checks that docs/reference/metrics.md lists them all.
type metric struct {
	name   string
	kind   prometheus.ValueType // UntypedValue means a histogram
	labels []string
	help   string
}

func counter(name, help string, labels ...string) metric {
	return metric{name, prometheus.CounterValue, labels, help}
}

func gauge(name, help string, labels ...string) metric {
	return metric{name, prometheus.GaugeValue, labels, help}
}

func histogram(name, help string, labels ...string) metric {
	return metric{name, prometheus.UntypedValue, labels, help}
}

// sumFamilies are scraped by default. Their number of series does not depend on the number of queues.
var sumFamilies = []metric{
	gauge("weida_build_info", "Always 1; the labels give the node's name and build.", "node", "version", "commit"),
	gauge("weida_health_problems",
		"Problems on this node: alive needs a restart, ready fails /readyz, and queue is a queue that takes no messages.",
		"check"),
	gauge("weida_connections_open", "Open messaging connections."),
	counter("weida_connections_total", "Messaging connections accepted since the node started."),
	counter("weida_publishes_total", "Messages acknowledged since the node started, by evidence.", "evidence"),
	histogram("weida_publish_duration_seconds",
		"Time from a message's proposal on the queue's leader to its evidence of storage, by evidence.", "evidence"),
	counter("weida_refusals_total", "Requests refused since the node started, by error code name.", "code"),
	counter("weida_publishes_indeterminate_total",
		"Messages whose outcome was reported as indeterminate since the node started."),
	counter("weida_routed_total",
		"Messages that the node has routed through exchanges since it started, by outcome. Their copies count as publishes.",
		"outcome"),
	counter("weida_routed_stopped_total",
		"Messages that reached no queue since the node started, because all bindings that match them are stopped."),
	gauge("weida_bindings_stopped",
		"Bindings that route nothing, because their creators lack the permissions. Only such exchanges appear.", "exchange"),
	counter("weida_deliveries_total", "Deliveries sent since the node started, including redeliveries."),
	counter("weida_settles_total", "Settles answered since the node started."),
	gauge("weida_bodies_in_flight_bytes", "Announced bytes of the bodies above 64 KiB that are being received."),
	counter("weida_log_dropped_total",
		"Log lines dropped since the node started, because the log's reader was stalled or gone."),
	counter("weida_udp_dropped_total",
		"Times that the kernel dropped packets for the node's UDP port, mostly because the receive buffer was full."),

	counter("weida_flush_rounds_total", "Flush rounds since the node started."),
	counter("weida_direct_writes_total", "Small appends that bypassed the page cache since the node started."),
	counter("weida_flush_files_total", "Files made durable in flush rounds since the node started."),
	counter("weida_flush_errors_total",
		"Failed flushes since the node started. Each makes a log read-only until the node restarts (one replica) or the "+
			"replica is replaced (several)."),
	histogram("weida_flush_duration_seconds", "Duration of flush rounds."),

	gauge("weida_disk_free_bytes", "Free space on the data directory's file system, as last measured."),
	gauge("weida_disk_total_bytes", "Size of the data directory's file system."),
	gauge("weida_disk_reserve_bytes", "Free space that messages cannot use, reserved for settles and other commands."),
	gauge("weida_disk_state", "Always 1; the label gives the disk's state: ok, slow, full, or full and slow.", "state"),
	gauge("weida_node_slow", "1 while the node is much slower than its peers, by sign: pauses or packet_loss.", "sign"),
	gauge("weida_node_clock_offset_seconds", "How far the node's clock is ahead of its peers'; negative if behind."),
	counter("weida_scrub_bytes_total", "Bytes that the scrubber has checked for damage since the node started."),
	gauge("weida_consensus_election_seconds",
		"Election timeout. A follower waits between one and two times this long for its leader."),
	gauge("weida_consensus_heartbeat_seconds", "Configured interval between a leader's heartbeats."),
	gauge("weida_consensus_streams_max", "Limit of exchanges in flight to one peer."),
	counter("weida_scrub_passes_total", "Complete scrub passes since the node started."),
	gauge("weida_scrub_pass_age_seconds", "Time since the last complete scrub pass; -1 if there was none."),
	counter("weida_damage_found_total", "Damaged bodies, entries and files found since the node started."),
	counter("weida_damage_mended_total", "Damaged items that were repaired or are no longer needed."),
	gauge("weida_damage_open", "Damaged items that are not repaired yet. They are never served."),

	counter("weida_replicas_damaged_total",
		"Replicas whose files were found damaged, gone or unreadable on this node since it started, by reason.", "reason"),
	counter("weida_replicas_set_aside_total",
		"Replicas that were given up and whose files were set aside on this node since it started."),
	gauge("weida_replicas_lying_aside", "Directories of given-up replicas that are kept on this node."),
	gauge("weida_replicas_lost", "Replicas of all queues that were given up and not replaced yet."),
	gauge("weida_replicas_recovering", "Replicas on this node that are recovering after a power cut."),
	gauge("weida_data_loss_last_timestamp_seconds",
		"Unix time of the latest unacknowledged data-loss event that this node has seen since it started, or 0."),

	gauge("weida_peer_up", "1 if the link to the peer with this node number is up, otherwise 0.", "peer"),
	gauge("weida_peer_round_trip_seconds", "Round-trip time to the peer.", "peer"),
	counter("weida_peer_bytes_total",
		"Bytes sent to and received from the peer, on the raft and payload connections.", "peer", "connection"),
	counter("weida_peer_exchanges_total",
		"Exchanges with the peer. An exchange carries the Raft messages of one round.", "peer", "direction"),
	gauge("weida_peer_exchanges_under_way", "Exchanges that the peer has not answered yet.", "peer"),
	counter("weida_peer_saturated_total",
		"Sends that hit the limit of exchanges in flight and were merged into a later exchange.", "peer"),
	counter("weida_peer_gaps_total",
		"Frames counted as lost, because they were still missing one heartbeat after a later frame of their group.", "peer"),
	counter("weida_peer_dropped_total",
		"Frames to or from the peer that were dropped, by reason. Raft resends them.", "peer", "reason"),
	counter("weida_peer_dials_total", "Attempts to connect to the peer.", "peer"),

	gauge("weida_registry_version", "Last applied index of the control log."),
	gauge("weida_queues", "Queues in the registry, by phase.", "phase"),
	gauge("weida_connectors", "Connectors in the registry, by phase.", "phase"),
	gauge("weida_connectors_failing", "Connectors on this node that an error has stopped."),
	gauge("weida_connector_up",
		"1 if the connector runs on this node, and 0 while it starts or an error has stopped it.", "connector"),
	counter("weida_connector_messages_total",
		"Messages that the connector moved since it started on this node.", "connector"),
	counter("weida_connector_bytes_total",
		"Bytes of the message bodies that the connector moved to or from another broker.", "connector"),
	counter("weida_connector_rejected_total",
		"Messages that the connector rejected because the receiving side can never take them.", "connector"),
	counter("weida_connector_duplicates_total",
		"Messages that the other broker delivered again and that the queue already had.", "connector"),
	counter("weida_connector_attempts_total", "The connector's first attempt and its retries.", "connector"),
	gauge("weida_queues_served", "Queues that this node serves."),
	gauge("weida_queues_troubled", "Queues that this node serves and that take no messages."),
	gauge("weida_queues_messages",
		"Messages in the queues that this node serves: ready, unsettled, delayed or dead.", "state"),
	gauge("weida_queues_oldest_message_age_seconds", "Age of the oldest message in the queues that this node serves."),
	gauge("weida_queues_dead_letter_troubled", "Queues that this node serves and that cannot move their dead messages."),
	gauge("weida_dead_letters_waiting",
		"Dead messages of a queue that cannot move them. Only such queues appear, and at most 20 on a node.", "queue"),
	gauge("weida_queues_body_bytes", "Size of the message bodies in the queues that this node serves."),
	gauge("weida_queues_disk_bytes", "Size of the directories of the queues that this node serves."),
	gauge("weida_queues_subscriptions", "Subscriptions of the queues that this node serves."),
	gauge("weida_queues_consumers", "Consumers attached to the queues that this node serves."),
	gauge("weida_queues_producers", "Producers of the queues that this node serves."),
	counter("weida_queues_messages_in_total",
		"Messages that entered the queues of this node, counted from its first scrape."),
	counter("weida_queues_messages_out_total",
		"Messages that left the queues of this node, by reason, counted from its first scrape.", "reason"),
	counter("weida_queues_messages_released_total",
		"Settles by release in the queues of this node, counted from its first scrape."),
	counter("weida_queues_ack_timeouts_total",
		"Deliveries that reached their ack timeout in the queues of this node, counted from its first scrape."),
	counter("weida_queues_repeats_total",
		"Publishes whose idempotency key was stored before, in the queues of this node, counted from its first scrape."),

	counter("weida_admin_mutations_total",
		"Resource changes requested from this node since it started, by outcome.", "outcome"),
	gauge("weida_admin_mutations_under_way", "Resource changes in progress."),
	counter("weida_admin_turned_away_total",
		"Admin requests refused for their key, permissions or headers since the node started."),

	gauge("weida_https_certificate_not_after_timestamp_seconds",
		"Unix time at which the first certificate in the files of the https port expires, or 0 without that port."),
	gauge("weida_https_certificate_not_before_timestamp_seconds", "Unix time from which that certificate is valid, or 0."),
	gauge("weida_https_certificate_refused",
		"1 if the files of the https port are unusable, so that an earlier chain is served, otherwise 0."),

	gauge("weida_memory_budget_bytes", "Memory budget of the node."),
	gauge("weida_memory_pool_limit_bytes", "Part of the budget for incoming or for outgoing messages of clients.", "pool"),
	gauge("weida_memory_pool_used_bytes", "Bytes of such messages that the node holds.", "pool"),
	gauge("weida_memory_pool_full", "1 if the pool has slowed a client down within the last 5 s, otherwise 0.", "pool"),
	gauge("weida_memory_pool_waiting", "Connections, consumers, streams and requests that wait for memory.", "pool"),
	counter("weida_memory_pool_waits_total", "Such waits since the node started.", "pool"),

	gauge("weida_amqp_connections_open", "Open connections to the AMQP listener."),
	gauge("weida_amqp_channels_open", "Channels of those connections."),
	gauge("weida_amqp_consumers", "Consumers on those channels."),
	gauge("weida_amqp_deliveries_unacked", "Deliveries that those consumers have not acknowledged."),
	counter("weida_amqp_connections_total",
		"Connections to the AMQP listener since the node started: opened, or refused before that.", "outcome"),
	counter("weida_amqp_errors_total",
		"Errors with which the node closed an open AMQP connection or a channel, since it started.", "closed"),
	counter("weida_amqp_unconfirmed_refused_total",
		"AMQP publishes without confirms that failed since the node started. Their publishers got no nack."),
	counter("weida_amqp_unroutable_dropped_total",
		"AMQP publishes since the node started that reached no queue and were dropped, because they were not mandatory."),
	counter("weida_amqp_exclusive_discarded_total",
		"Messages in exclusive queues that the other nodes deleted while this node was cut off, since it started."),

	gauge("weida_kafka_connections_open", "Open connections to the Kafka listener."),
	counter("weida_kafka_connections_total", "Connections that the Kafka listener accepted since the node started."),
	counter("weida_kafka_requests_total",
		"Requests to the Kafka listener since the node started: answered, or refused by ending the connection.", "outcome"),
}

// queueFamilies are scraped on request: one set of series for each queue.
var queueFamilies = []metric{
	gauge("weida_queue_phase", "Always 1; the label gives the queue's phase.", "queue", "phase"),
	gauge("weida_queue_troubled", "1 if the queue takes no messages, 0 if it does.", "queue"),
	gauge("weida_queue_messages", "Messages: ready, unsettled, delayed or dead.", "queue", "state"),
	gauge("weida_queue_oldest_message_age_seconds", "Age of the queue's oldest message; 0 if it is empty.", "queue"),
	counter("weida_queue_data_loss_events_total",
		"Power cuts and quorum recoveries after which confirmed messages may be gone, since the queue was created.", "queue"),
	gauge("weida_queue_data_loss_from_offset",
		"The first offset that may be gone after the latest data-loss event.", "queue"),
	gauge("weida_queue_dead_letter_troubled", "1 if the queue cannot move its dead messages, 0 if it can.", "queue"),
	gauge("weida_queue_body_bytes", "Size of the message bodies in the queue.", "queue"),
	gauge("weida_queue_disk_bytes", "Size of the queue's directory.", "queue"),
	gauge("weida_queue_subscriptions", "Subscriptions of the queue.", "queue"),
	gauge("weida_queue_consumers", "Consumers attached to the queue, and HTTP receives that wait or hold messages.",
		"queue"),
	gauge("weida_queue_producers", "Producers of the queue.", "queue"),
	counter("weida_queue_messages_in_total", "Messages that entered the queue since it was created.", "queue"),
	counter("weida_queue_messages_out_total",
		"Messages that left the queue since it was created, by reason.", "queue", "reason"),
	counter("weida_queue_messages_released_total", "Settles by release in the queue since it was created.", "queue"),
	counter("weida_queue_ack_timeouts_total",
		"Deliveries that reached their ack timeout since the queue was created.", "queue"),
	gauge("weida_queue_idempotency_keys", "Idempotency keys that the queue remembers.", "queue"),
	counter("weida_queue_repeats_total",
		"Publishes whose idempotency key was stored before, since the queue was created.", "queue"),
	gauge("weida_queue_shortened_key_window_seconds",
		"Age of the oldest idempotency key, while the queue remembers as many as it may.", "queue"),
}
