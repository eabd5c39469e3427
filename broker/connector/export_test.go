package connector

import "time"

// SinkLimits returns the limits of a sink to another broker, which may be changed before it runs.
func SinkLimits(c Connector) (bodyMax *int64, confirmTimeout *time.Duration) {
	r := c.(*remote)
	return &r.bodyMax, &r.confirmTimeout
}

// PathOf is where a connector's file lies.
func PathOf(c Connector) (string, error) {
	at, err := c.(*file).place()
	return at.file, err
}

// Word is the one word of a code.
var Word = word

// RoutedProducerID is the id with which a source publishes messages without positions to an exchange.
func RoutedProducerID(c Connector) string {
	r := c.(*remote)
	return r.plan.route.producerID(r.o.UID, r.id())
}
