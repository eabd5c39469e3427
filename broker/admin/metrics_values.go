package admin

import (
	"strconv"

	"weida/broker/api/status"
	"weida/broker/cluster/slownode"
	"weida/broker/control"
)

// sumsOf emits the default metrics.
func sumsOf(o *observer, changes *changeLimits, turnedAway func() uint64, options Options) func(emit) {
	return func(e emit) {
		reg, health := o.node.Registry(), o.health()
		v := options.Version
		e.put("weida_build_info", 1, options.Node, v.Version, v.Commit)
		e.count("weida_health_problems", uint64(len(health.Alive)), "alive")
		e.count("weida_health_problems", uint64(len(health.Ready)), "ready")
		e.count("weida_health_problems", uint64(len(health.Queues)), "queue")
		emitCounters(e, o.node.Counters())
		emitClientUses(e, o.ops.c.Limits.Uses())

		e.count("weida_registry_version", reg.Version)
		e.put("weida_replicas_lost", float64(status.LostReplicas(&reg)))
		for _, stopped := range reg.Stopped {
			e.put("weida_bindings_stopped", float64(stopped.Count), stopped.Exchange)
		}
		emitQuotas(e, reg.Quotas)
		noticed, waiting := make(map[string]int), make(map[uint64]uint64)
		sums := status.SumQueues(reg.Queues, func(yield func(uint64, status.Live) bool) {
			o.node.Served()(func(uid uint64, l status.Live) bool {
				emitFirstNotices(e, noticed, &l)
				if l.DeadLetterTrouble != "" {
					waiting[uid] = l.Dead
				}
				return yield(uid, l)
			})
		})
		emitSums(e, sums, o.node.Flows())
		emitPools(e, o.node, reg.Pools)
		emitWaitingDeadLetters(e, reg.Queues, waiting)
		emitPhases(e, "weida_connectors", status.SumConnectors(reg.Connectors))
		emitConnectors(e, o.node.Connectors())

		for i := range changes.outcomes {
			e.count("weida_admin_mutations_total", changes.outcomes[i].Load(), outcomeNames[i])
		}
		e.put("weida_admin_mutations_under_way", float64(len(changes.slots)))
		e.count("weida_admin_turned_away_total", turnedAway())
	}
}

func emitCounters(e emit, c status.Counters) {
	e.put("weida_connections_open", float64(c.Connections))
	e.count("weida_connections_total", c.ConnectionsTotal)
	e.put("weida_https_certificate_not_after_timestamp_seconds", float64(c.Certificate.NotAfter))
	e.put("weida_https_certificate_not_before_timestamp_seconds", float64(c.Certificate.NotBefore))
	e.flag("weida_https_certificate_refused", c.Certificate.Refused)
	emitIssuers(e, c.Issuers)
	emitMemory(e, c.Memory)
	emitAMQP(e, c.AMQP)
	e.each("weida_quota_refusals_total", c.QuotaRefusals)
	e.put("weida_quota_held_connections", float64(c.QuotaHeld))
	e.put("weida_kafka_connections_open", float64(c.Kafka.Connections))
	e.count("weida_kafka_connections_total", c.Kafka.ConnectionsTotal)
	e.count("weida_kafka_requests_total", c.Kafka.Answered, "answered")
	e.count("weida_kafka_requests_total", c.Kafka.Refused, "refused")
	e.each("weida_publishes_total", c.Published)
	emitLatency(e, c.Latency)
	e.each("weida_refusals_total", c.Refusals)
	e.count("weida_publishes_indeterminate_total", c.Indeterminate)
	e.each("weida_routed_total", c.Routed)
	e.count("weida_routed_stopped_total", c.RoutedStopped)
	e.count("weida_routed_outdated_total", c.RoutedOutdated)
	e.count("weida_deliveries_total", c.Delivered)
	e.count("weida_settles_total", c.Settled)
	e.count("weida_bodies_in_flight_bytes", c.BodyBytes)
	e.count("weida_log_dropped_total", c.LogDropped)
	e.count("weida_udp_dropped_total", c.UDPDropped)
	e.count("weida_flush_rounds_total", c.FlushRounds)
	e.count("weida_direct_writes_total", c.DirectWrites)
	e.count("weida_flush_files_total", c.FlushFiles)
	e.count("weida_flush_errors_total", c.FlushErrors)
	e.histogram("weida_flush_duration_seconds", c.FlushSeconds)
	e.count("weida_redo_rounds_total", c.Redo.Rounds)
	e.put("weida_redo_size_bytes", float64(c.Redo.Bytes))
	e.put("weida_redo_used_bytes", float64(c.Redo.UsedBytes))
	e.put("weida_redo_oldest_age_seconds", c.Redo.Age)
	e.flag("weida_redo_unavailable", c.Disk.Redo == status.RedoUnavailable)
	e.put("weida_disk_free_bytes", float64(c.Disk.FreeBytes))
	e.put("weida_disk_total_bytes", float64(c.Disk.TotalBytes))
	e.put("weida_disk_reserve_bytes", float64(c.Disk.ReserveBytes))
	e.put("weida_disk_saturated", float64(min(c.Disk.SaturatedFlushMS, 1)))
	e.put("weida_disk_state", 1, c.Disk.State)
	for _, sign := range []slownode.Sign{slownode.Pauses, slownode.PacketLoss} {
		e.flag("weida_node_slow", c.Slow == string(sign), string(sign))
	}
	e.put("weida_node_clock_offset_seconds", float64(c.ClockOffsetMS)/1000)
	e.count("weida_scrub_bytes_total", c.Scrub.Bytes)
	e.put("weida_consensus_election_seconds", c.Consensus.Election)
	e.put("weida_consensus_heartbeat_seconds", c.Consensus.Heartbeat)
	e.put("weida_consensus_streams_max", float64(c.Consensus.Streams))
	e.count("weida_scrub_passes_total", c.Scrub.Passes)
	e.put("weida_scrub_pass_age_seconds", c.Scrub.PassAge)
	e.count("weida_damage_found_total", c.Scrub.Found)
	e.count("weida_damage_mended_total", c.Scrub.Mended)
	e.put("weida_damage_open", float64(c.Scrub.Open))
	e.each("weida_replicas_damaged_total", c.Damaged)
	e.count("weida_replicas_set_aside_total", c.SetAside)
	e.put("weida_replicas_lying_aside", float64(c.LyingAside))
	e.put("weida_replicas_recovering", float64(c.Recovering))
	e.put("weida_data_loss_last_timestamp_seconds", float64(c.LastDataLoss))
	for i := range c.Links {
		emitLink(e, &c.Links[i])
	}
}

func emitIssuers(e emit, issuers []status.IssuerCounters) {
	for _, i := range issuers {
		for result, n := range i.Tokens {
			e.count("weida_issuer_logins_total", n, i.Issuer, result)
		}
		if i.Issuer != "" {
			e.put("weida_issuer_keys", float64(i.Keys), i.Issuer)
			e.flag("weida_issuer_keys_failing", i.Failing, i.Issuer)
			e.put("weida_issuer_keys_fetched_timestamp_seconds", float64(i.FetchedAt), i.Issuer)
		}
	}
}

// emitLatency sends every second bound of each level, which halves the number of series.
func emitLatency(e emit, levels map[string]status.Histogram) {
	for level, h := range levels {
		coarse := status.Histogram{Count: h.Count, Sum: h.Sum}
		for i := 0; i < min(len(h.Bounds), len(h.Counts)); i += 2 {
			coarse.Bounds, coarse.Counts = append(coarse.Bounds, h.Bounds[i]), append(coarse.Counts, h.Counts[i])
		}
		e.histogram("weida_publish_duration_seconds", coarse, level)
	}
}

func emitLink(e emit, l *status.LinkCounters) {
	peer := strconv.FormatUint(l.Peer, 10)
	e.flag("weida_peer_up", l.Up, peer)
	e.put("weida_peer_round_trip_seconds", l.RoundTrip, peer)
	e.count("weida_peer_bytes_total", l.RaftBytes, peer, "raft")
	e.count("weida_peer_bytes_total", l.PayloadBytes, peer, "payload")
	e.count("weida_peer_exchanges_total", l.Sent, peer, "sent")
	e.count("weida_peer_exchanges_total", l.Received, peer, "received")
	e.put("weida_peer_exchanges_under_way", float64(l.UnderWay), peer)
	e.count("weida_peer_saturated_total", l.Saturated, peer)
	e.count("weida_peer_gaps_total", l.Gaps, peer)
	for reason, n := range l.Dropped {
		e.count("weida_peer_dropped_total", n, peer, reason)
	}
	e.count("weida_peer_dials_total", l.Dials, peer)
}

// waitingQueuesMax bounds the series of weida_dead_letters_waiting, so that they do not grow with the queues.
const waitingQueuesMax = 20

// emitWaitingDeadLetters names the first queues that cannot move their dead messages. waiting counts those by uid.
func emitWaitingDeadLetters(e emit, queues []control.Queue, waiting map[uint64]uint64) {
	left := min(len(waiting), waitingQueuesMax)
	for i := 0; i < len(queues) && left > 0; i++ {
		if dead, ok := waiting[queues[i].Metadata.UID]; ok {
			e.count("weida_dead_letters_waiting", dead, queues[i].Metadata.Name)
			left--
		}
	}
}

func emitPools(e emit, n Node, pools []control.Pool) {
	for i := range pools {
		p := &pools[i]
		if l, leads := n.Live(p.Metadata.UID); leads {
			e.put("weida_pool_queues", float64(p.Status.Queues), p.Metadata.Name)
			e.count("weida_pool_messages", l.Present(), p.Metadata.Name)
			e.count("weida_pool_disk_bytes", l.DiskBytes, p.Metadata.Name)
		}
	}
}

func emitPhases(e emit, name string, s status.Sums) {
	for phase, n := range s.Phases {
		e.put(name, float64(n), string(phase))
	}
}

func emitSums(e emit, s status.Sums, f status.Flows) {
	emitPhases(e, "weida_queues", s)
	e.put("weida_queues_served", float64(s.Served))
	e.put("weida_queues_troubled", float64(s.Troubled))
	e.count("weida_queues_messages", s.Ready, "ready")
	e.count("weida_queues_messages", s.Unsettled, "unsettled")
	e.count("weida_queues_messages", s.Delayed, "delayed")
	e.count("weida_queues_messages", s.Dead, "dead")
	e.put("weida_queues_oldest_message_age_seconds", s.OldestAgeSeconds)
	e.put("weida_queues_paused", float64(s.Paused))
	e.put("weida_queues_dead_letter_troubled", float64(s.DeadLetterTroubled))
	e.count("weida_queues_body_bytes", s.Bytes)
	e.count("weida_queues_disk_bytes", s.DiskBytes)
	e.put("weida_queues_subscriptions", float64(s.Subscriptions))
	e.put("weida_queues_consumers", float64(s.Consumers))
	e.put("weida_queues_producers", float64(s.Producers))
	e.count("weida_queues_messages_in_total", f.In)
	e.count("weida_queues_messages_out_total", f.Accepted, "accepted")
	e.count("weida_queues_messages_out_total", f.Rejected, "rejected")
	e.count("weida_queues_messages_out_total", f.Purged, "purged")
	e.count("weida_queues_messages_out_total", f.DeadLettered, "dead_lettered")
	e.count("weida_queues_messages_out_total", f.Redriven, "redriven")
	e.count("weida_queues_messages_out_total", f.Expired, "expired")
	e.count("weida_queues_messages_out_total", f.Exhausted, "exhausted")
	e.count("weida_queues_messages_out_total", f.Dropped, "dropped")
	e.count("weida_queues_messages_out_total", f.Streamed, "streamed")
	e.count("weida_queues_messages_released_total", f.Released)
	e.count("weida_queues_ack_timeouts_total", f.TimedOut)
	e.count("weida_queues_repeats_total", f.Repeats)
	e.count("weida_queues_history_missed_total", f.Missed)
}

// emitConnectors emits the metrics of the connectors that a node runs.
func emitConnectors(e emit, list []status.ConnectorActivity) {
	var failing uint64
	for i := range list {
		a := &list[i]
		if a.Reason != "" {
			failing++
		}
		e.flag("weida_connector_up", a.Phase == control.Ready, a.Name)
		e.count("weida_connector_messages_total", a.Messages, a.Name)
		e.count("weida_connector_bytes_total", a.Bytes, a.Name)
		e.count("weida_connector_rejected_total", a.Rejected, a.Name)
		e.count("weida_connector_duplicates_total", a.Duplicates, a.Name)
		e.count("weida_connector_attempts_total", a.Attempts, a.Name)
	}
	e.count("weida_connectors_failing", failing)
}

// eachOf emits the metrics of each queue.
func eachOf(n Node, ops *Operations) func(emit) {
	return func(e emit) {
		reg := n.Registry()
		for i := range reg.Queues {
			q := &reg.Queues[i]
			if q.Spec.Delays {
				emitDelays(e, n, q)
				continue
			}
			if q.Spec.IsPool {
				continue
			}
			e.put("weida_queue_phase", 1, q.Metadata.Name, string(q.Status.Phase))
			if l, ok := n.Live(q.Metadata.UID); ok {
				emitQueue(e, q, l)
				if l.History != nil {
					emitHistory(e, q, l.History, ops.localReaders(q.Metadata.UID))
				}
			}
		}
	}
}

// emitDelays emits the metrics of the queue of a delayed exchange.
func emitDelays(e emit, n Node, q *control.Queue) {
	if l, ok := n.Live(q.Metadata.UID); ok {
		name := q.Spec.Delivery.DeadLetterExchange
		e.count("weida_exchange_messages", l.Delayed, name, "delayed")
		e.count("weida_exchange_messages", l.Dead, name, "due")
		e.count("weida_exchange_unroutable_total", l.Dropped, name)
	}
}

func emitQueue(e emit, q *control.Queue, l status.Live) {
	name := q.Metadata.Name
	e.flag("weida_queue_troubled", status.TakesNoMessages(&l), name)
	e.count("weida_queue_messages", l.Ready, name, "ready")
	e.count("weida_queue_messages", l.Unsettled, name, "unsettled")
	e.count("weida_queue_body_bytes", l.Bytes, name)
	e.count("weida_queue_disk_bytes", l.DiskBytes, name)
	e.put("weida_queue_subscriptions", float64(l.Subscriptions), name)
	e.put("weida_queue_consumers", float64(l.Consumers), name)
	e.put("weida_queue_producers", float64(l.Producers), name)
	e.count("weida_queue_messages_in_total", l.In, name)
	e.count("weida_queue_messages_out_total", l.Accepted, name, "accepted")
	e.count("weida_queue_messages_out_total", l.Rejected, name, "rejected")
	e.count("weida_queue_messages_out_total", l.Purged, name, "purged")
	e.count("weida_queue_messages_released_total", l.Released, name)
	e.put("weida_queue_oldest_message_age_seconds", l.OldestAgeSeconds, name)
	e.put("weida_queue_oldest_ready_message_age_seconds", l.OldestReadyAgeSeconds, name)
	if l.DataLoss != nil {
		e.count("weida_queue_data_loss_events_total", l.DataLoss.Count, name)
	} else if q.Spec.Durability == control.Written {
		e.count("weida_queue_data_loss_events_total", 0, name)
	}
	if d := l.DataLoss; d != nil && len(d.Events) > 0 {
		e.count("weida_queue_data_loss_from_offset", d.Events[len(d.Events)-1].FromOffset, name)
	}
	// Queues that use none of the following leave it out, so that a scrape of many queues stays small.
	used := l.Delayed|l.Dead|l.DeadLettered|l.Redriven|l.Expired|l.Exhausted|l.TimedOut|l.Dropped != 0
	if used || q.Spec.Delivery != (control.DeliveryPolicy{}) {
		emitDelivery(e, name, l)
	}
	if l.Streamed != 0 || q.Spec.Stream {
		e.count("weida_queue_messages_out_total", l.Streamed, name, "streamed")
	}
	if l.Keys|l.Repeats != 0 {
		e.count("weida_queue_idempotency_keys", l.Keys, name)
		e.count("weida_queue_repeats_total", l.Repeats, name)
	}
	if l.Refused != 0 || q.Spec.Limits != (control.QueueLimits{}) || q.Spec.Delivery.HasMaxLength() {
		e.count("weida_queue_refused_total", l.Refused, name)
	}
	for _, reason := range noticeReasons(&l) {
		e.put("weida_queue_notice", 1, name, reason)
	}
	if l.Pause != nil {
		e.put("weida_queue_paused_seconds", l.Pause.Seconds, name)
	}
	if l.KeyWindowSeconds != 0 {
		e.put("weida_queue_shortened_key_window_seconds", l.KeyWindowSeconds, name)
	}
}

func emitHistory(e emit, q *control.Queue, h *status.History, readers []status.Reader) {
	name := q.Metadata.Name
	e.count("weida_queue_history_first_offset", h.First, name)
	e.count("weida_queue_history_end_offset", h.End, name)
	e.count("weida_queue_history_bytes", h.Bytes, name)
	e.count("weida_queue_history_limit_bytes", q.Spec.History.Bytes, name)
	e.put("weida_queue_history_age_seconds", h.OldestAgeSeconds, name)
	e.count("weida_queue_history_missed_total", h.Missed, name)
	e.count("weida_queue_readers", h.Connected, name)
	e.count("weida_queue_slowest_reader_lag_messages", h.SlowestLag, name)
	e.put("weida_queue_slowest_reader_lag_seconds", h.SlowestLagSeconds, name)
	for _, r := range readers {
		e.put("weida_queue_reader_lag_seconds", *r.LagSeconds, name, r.Name)
		e.count("weida_queue_reader_lag_messages", r.Lag, name, r.Name)
	}
}

func emitDelivery(e emit, name string, l status.Live) {
	e.flag("weida_queue_dead_letter_troubled", l.DeadLetterTrouble != "", name)
	e.count("weida_queue_messages", l.Delayed, name, "delayed")
	e.count("weida_queue_messages", l.Dead, name, "dead")
	e.count("weida_queue_messages_out_total", l.DeadLettered, name, "dead_lettered")
	e.count("weida_queue_messages_out_total", l.Redriven, name, "redriven")
	e.count("weida_queue_messages_out_total", l.Expired, name, "expired")
	e.count("weida_queue_messages_out_total", l.Exhausted, name, "exhausted")
	e.count("weida_queue_messages_out_total", l.Dropped, name, "dropped")
	e.count("weida_queue_ack_timeouts_total", l.TimedOut, name)
}

func emitMemory(e emit, m status.Memory) {
	e.put("weida_memory_budget_bytes", float64(m.Budget))
	for name, p := range map[string]status.MemoryPool{"incoming": m.Incoming, "outgoing": m.Outgoing} {
		e.put("weida_memory_pool_limit_bytes", float64(p.Limit), name)
		e.put("weida_memory_pool_used_bytes", float64(p.Used), name)
		e.flag("weida_memory_pool_full", p.Full, name)
		e.put("weida_memory_pool_waiting", float64(p.Waiting), name)
		e.count("weida_memory_pool_waits_total", p.Waits, name)
	}
}

func emitAMQP(e emit, c status.AMQPCounters) {
	e.put("weida_amqp_connections_open", float64(c.Connections))
	e.put("weida_amqp_channels_open", float64(c.Channels))
	e.put("weida_amqp_consumers", float64(c.Consumers))
	e.put("weida_amqp_deliveries_unacked", float64(c.Unacked))
	e.count("weida_amqp_connections_total", c.Opened, "opened")
	e.count("weida_amqp_connections_total", c.Refused, "refused")
	e.count("weida_amqp_errors_total", c.Failed, "connection")
	e.count("weida_amqp_errors_total", c.ChannelErrors, "channel")
	e.count("weida_amqp_unconfirmed_refused_total", c.UnconfirmedRefused)
	e.count("weida_amqp_unroutable_dropped_total", c.UnroutableDropped)
	e.count("weida_amqp_exclusive_discarded_total", c.ExclusiveDiscarded)
}
