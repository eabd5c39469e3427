package backup

import (
	"encoding/json"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
)

// This file holds what backup and restore do about headers, delays and dead letters.

// policyOf returns the delivery policy in a queue's spec. It is empty if this build cannot decode the spec.
func policyOf(spec json.RawMessage) control.DeliveryPolicy {
	return specOf[control.QueueSpec](spec).Delivery
}

func propertiesOf(m *client.Exported) archive.Properties {
	p := archive.Properties{Headers: m.Headers, Delay: m.Delay, TTL: m.TTL}
	if b := m.Backup; b != nil {
		p.TTL, p.Age = time.Duration(b.OwnTTL)*time.Millisecond, time.Duration(b.Age)*time.Millisecond
		switch {
		case m.Headers.Get(wire.HeaderOriginQueue) == "":
		case b.UntrustedOrigin:
			p.Origin = archive.OriginUntrusted
		default:
			p.Origin = archive.OriginTrusted
		}
	}
	if m.Dead != "" {
		p.Delay, p.TTL, p.Dead, p.Attempts = 0, 0, m.Dead, m.Attempts
	}
	return p
}
