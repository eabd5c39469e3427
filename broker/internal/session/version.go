package session

import (
	"context"
	"io"
	"math"

	"weida/broker/endpoint"
	"weida/broker/internal/amqp/properties"
	"weida/broker/wire"
	"weida/internal/cluster/feature"
)

// upgraded reports whether the cluster version allows headers, delays and leases.
func (s *session) upgraded() bool { return s.server.o.ClusterVersion() >= wire.DeliveryVersion }

// awaitVersion waits briefly if the cluster is about to reach a version, as it is just after its start.
func (s *session) awaitVersion(ctx context.Context, version uint32) {
	if o := &s.server.o; o.AwaitVersion != nil && o.ClusterVersion() < version {
		o.AwaitVersion(ctx, version)
	}
}

// version answers ASK_VERSION.
func (s *session) version(w io.Writer, f wire.AskVersion) {
	s.awaitVersion(s.work(), uint32(min(f.Wanted, math.MaxUint32)))
	s.reply(w, &wire.Version{Cluster: uint64(s.server.o.ClusterVersion())}, nil)
}

// needsUpgrade reports whether a message uses a feature that the cluster version does not allow yet.
func (s *session) needsUpgrade(m *wire.Publish) bool {
	needed := versionFor(m)
	return needed > 0 && s.server.o.ClusterVersion() < needed
}

// ignoresPriority reports whether a message has a priority that the cluster version does not allow yet. Such a message
// is not refused: its header is an ordinary one.
func (s *session) ignoresPriority(m *wire.Publish) bool {
	priority, _ := wire.PriorityOf(m.Headers)
	return priority > 0 && s.server.o.ClusterVersion() < priorityVersion(m)
}

// priorityVersion returns the cluster version from which a message's priority counts in full.
func priorityVersion(m *wire.Publish) uint32 {
	if priority, _ := wire.PriorityOf(m.Headers); priority > wire.PriorityMax {
		return feature.RaisedLimits
	}
	return wire.MaintenanceVersion
}

// readable returns a message's encoded headers as the client can read them. A released client would end its stream at
// large ones, so it gets them shortened. A node that forwards shortens them for its own client.
func (s *session) readable(headers []byte) []byte {
	if !wire.HeadersAreLarge(headers) || s.conn.Protocol() == endpoint.ALPNLargeHeaders || delegates(s.conn) {
		return headers
	}
	return properties.ShortenHeaders(headers)
}

// versionFor returns the cluster version that a message needs, or 0 if any will do.
func versionFor(m *wire.Publish) uint32 {
	switch {
	case m.InOrder:
		return feature.PublishInOrder
	case wire.HeadersAreLarge(m.Headers):
		return feature.LargeHeaders
	case max(m.Delay, m.TTL) > wire.DurationMax:
		return feature.LongTimes
	case m.Restored != nil || m.Codec != wire.NoCodec || m.Key != "":
		return wire.MaintenanceVersion
	case len(m.Headers) > 0 || m.Delay|m.TTL != 0:
		return wire.DeliveryVersion
	}
	return 0
}
