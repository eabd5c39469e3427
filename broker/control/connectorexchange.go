package control

import (
	"maps"
	"slices"

	"weida/internal/protocol/routing"
	"weida/internal/varint"
)

// A source connector may publish to an exchange instead of a queue. That needs MaintenanceVersion.

// destinationFlaw returns the first invalid one of the fields that say where a connector's messages are in weida.
func (s *ConnectorSpec) destinationFlaw() (field, why string) {
	switch {
	case s.Exchange == "" && s.RoutingKey != "":
		return "spec.routingKey", "needs spec.exchange"
	case s.Exchange == "":
		return "spec.queue", flaw(s.Queue, 1, NameMax)
	case s.Direction != "source":
		return "spec.exchange", "is only for a source: a sink reads the queue in spec.queue"
	case s.Queue != "":
		return "spec.exchange", "and spec.queue are both set: a source publishes to one of them"
	}
	if why := flaw(s.Exchange, 1, NameMax); why != "" {
		return "spec.exchange", why
	}
	return "spec.routingKey", flaw(s.RoutingKey, 0, routing.KeyMax)
}

// namesExchange reports whether a spec, which may be nil, has a field of MaintenanceVersion.
func (s *ConnectorSpec) namesExchange() bool {
	return s != nil && (s.Exchange != "" || s.RoutingKey != "")
}

func appendConnectorExchange(b []byte, s *ConnectorSpec) []byte {
	return appendText(appendText(b, s.Exchange), s.RoutingKey)
}

// connectorExchange completes a spec, which may be nil.
func (d *decoder) connectorExchange(s *ConnectorSpec) {
	if s == nil || s.namesExchange() {
		d.Fail("the connector is unknown or repeated")
		return
	}
	if s.Exchange, s.RoutingKey = d.text(), d.text(); !s.namesExchange() {
		d.Fail("the exchange and the routing key are empty")
	}
}

func writeMutationConnectorExchange(c *Command, add func([]byte)) {
	if c.Mutation != nil && c.Mutation.Connector.namesExchange() {
		add(appendConnectorExchange(nil, c.Mutation.Connector))
	}
}

func readMutationConnectorExchange(c *Command, d *decoder) {
	if c.Mutation == nil {
		d.Fail("the command is no mutation")
		return
	}
	d.connectorExchange(c.Mutation.Connector)
}

// writeConnectorExchanges adds the uid, the exchange and the routing key of each such source, in order of name.
func writeConnectorExchanges(s *State, add func([]byte)) {
	for _, name := range slices.Sorted(maps.Keys(s.connectors)) {
		if c := s.connectors[name]; c.Spec.namesExchange() {
			add(appendConnectorExchange(varint.Append(nil, c.Metadata.UID), &c.Spec))
		}
	}
}

func readConnectorExchange(s *State, d *decoder) {
	var spec *ConnectorSpec
	if c := s.findUID(KindConnector, d.Uint()).connector; c != nil {
		spec = &c.Spec
	}
	d.connectorExchange(spec)
}
