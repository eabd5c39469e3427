package jetstream

import (
	"fmt"

	js "github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// Bounds returns the guarantee of a stream with five replicas, which is the most that JetStream allows.
func (r *remote) Bounds() driver.Guarantee {
	if r.source {
		return driver.Guarantee{Basis: "Stream sequences identify the messages."}
	}
	return driver.Guarantee{
		Evidence: wire.Replicated(3, wire.Written),
		Basis:    "JetStream does not tell a client whether it flushes, and at most 3 replicas acknowledge.",
	}
}

// sinkGuarantee returns what a publish acknowledgement of the stream certifies. It never includes a flush: only the
// system account can read the servers' sync_interval.
func sinkGuarantee(info *js.StreamInfo) driver.Guarantee {
	config := info.Config
	// While a stream is scaled up, it has fewer replicas than its configuration says.
	replicas := 1
	if info.Cluster != nil {
		replicas = min(config.Replicas, 1+len(info.Cluster.Replicas))
	}
	const noFlush = "; JetStream does not tell a client whether it flushes"
	var g driver.Guarantee
	switch {
	case config.Storage != js.FileStorage:
		g.Evidence, g.Basis = wire.Accepted(), "memory storage"
	case config.PersistMode != js.DefaultPersistMode:
		g.Evidence, g.Basis = wire.Accepted(), "the persist mode async, so it acknowledges before it writes"
	case replicas < 2:
		g.Evidence, g.Basis = wire.Stored(wire.Written), "file storage and one replica"+noFlush
	default:
		majority := replicas/2 + 1
		g.Evidence = wire.Replicated(uint32(majority), wire.Written)
		g.Basis = fmt.Sprintf("file storage and %d replicas, of which %d acknowledge%s", replicas, majority, noFlush)
	}
	g.Basis = "The stream " + config.Name + " has " + g.Basis + "."
	return g
}

func sourceGuarantee(config js.StreamConfig, consumer string, unchecked bool) driver.Guarantee {
	retention := "limits"
	switch config.Retention {
	case js.InterestPolicy:
		retention = "interest"
	case js.WorkQueuePolicy:
		retention = "work-queue"
	case js.LimitsPolicy:
	}
	basis := fmt.Sprintf("The consumer %s reads the stream %s, which has %s retention, and its sequences identify "+
		"the messages", consumer, config.Name, retention)
	switch {
	case unchecked:
		basis += "; the stream has removed messages while the source was away or behind, and JetStream does not show " +
			"whether its filter had selected any"
	case limitsRemove(config):
		basis += "; the stream's limits can remove messages before they are read"
	}
	return driver.Guarantee{Basis: basis + "."}
}
