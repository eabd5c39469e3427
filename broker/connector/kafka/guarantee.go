package kafka

import (
	"fmt"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// sinkGuarantee returns what a produce response certifies. Kafka never flushes before it answers.
func (r *remote) sinkGuarantee(l layout, c configs) driver.Guarantee {
	g := driver.Guarantee{Evidence: wire.Stored(wire.Written)}
	minInSync, unclean := c.number(configMinInSync), c[configUnclean]
	if n := min(minInSync, l.minReplicas, wire.ReplicasMax); n > 1 && !r.leaderAck {
		g.Evidence = wire.Replicated(uint32(n), wire.Written)
	}
	// With acks=1, a replica counts as in sync although it lacks confirmed records, so any election can lose them.
	behind := r.leaderAck && l.maxReplicas > 1
	// The controller elects the leaders. No broker reports the controller's default, which only the topic overrides.
	unproven := unclean.value == "false" && unclean.inherited && l.maxReplicas > 1
	if behind || unproven || unclean.value != "false" && l.maxReplicas > 1 {
		g.Losses = []string{driver.LossUncleanElection}
	}

	acks := "all"
	if r.leaderAck {
		acks = "1"
	}
	g.Basis = fmt.Sprintf("acks=%s, replication factor %d, ", acks, l.minReplicas)
	if minInSync > 0 {
		g.Basis += fmt.Sprintf("%s=%d, ", configMinInSync, minInSync)
	} else {
		g.Basis += configMinInSync + " unknown and assumed 1, "
	}
	if unclean.value == "true" || unclean.value == "false" {
		g.Basis += configUnclean + "=" + unclean.value
	} else {
		g.Basis += configUnclean + " unknown and assumed true"
	}
	g.Basis += ", no flush"
	if behind {
		g.Basis += "; with acks=1, any new leader may lack confirmed records"
	}
	if unproven {
		g.Basis += "; that false is one broker's default, and the controller's may differ; set " + configUnclean +
			"=false on the topic to rule unclean elections out"
	}
	if c.compacted() {
		g.Basis += "; the topic is compacted, so a later record with the same key removes a confirmed one"
	}
	if c == nil {
		g.Basis += "; allow the user DescribeConfigs on the topic to let the connector find out"
	}
	if partition, offset, ok := r.confirmed.loss(l.id); ok {
		g.Basis += fmt.Sprintf("; Kafka has lost confirmed records of partition %d, and gave their offset %d to a later "+
			"record", partition, offset)
	}
	return g
}

func (s *source) Guarantee() driver.Guarantee {
	g := driver.Guarantee{
		Basis: "the topic id, leader epoch and offset identify each record; the consumer group is " + s.group,
	}
	if s.id == (topicID{}) {
		g.Losses = []string{driver.LossDuplicates}
		g.Basis = "the brokers report no topic id, so an offset does not identify a record; that needs Kafka 2.8"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	cleanup, known := s.configs[configCleanup]
	if s.configs.compacted() || !known && s.allowsGaps {
		g.Losses = append(g.Losses, driver.LossCompaction)
	}
	switch {
	case s.configs.compacted():
		g.Basis += "; " + configCleanup + "=" + cleanup.value + " can remove records before they are read"
	case known:
		g.Basis += "; " + configCleanup + "=" + cleanup.value
	case s.allowsGaps:
		g.Basis += "; " + configCleanup + " is unknown"
	default:
		g.Basis += "; " + configCleanup + " is unknown, and the source stops where compaction has removed a record"
	}
	if n := len(s.leaderless); n > 0 {
		g.Basis += fmt.Sprintf("; partition %d has no leader, and the source waits for %d of %d partitions",
			s.leaderless[0], n, len(s.partitions))
	}
	return g
}
