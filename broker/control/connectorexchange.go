package control

import "weida/broker/wire/routing"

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
