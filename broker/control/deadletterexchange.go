package control

import (
	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// A queue may name an exchange instead of a dead-letter queue. That needs MaintenanceVersion. Below
// feature.RoutedDeadLetters, each dead letter goes to the one queue that its routing key reaches, and waits while it
// reaches none or several. deadletterroute.go has the rules from that version on.

const fieldDeadLetterExchange = "spec.delivery.deadLetterExchange"

// KeepsDeadLetters reports whether dead messages go to another queue. Otherwise they are removed.
func (p DeliveryPolicy) KeepsDeadLetters() bool {
	return p.DeadLetterQueue != "" || p.DeadLetterExchange != ""
}

// DeadLetterKey returns the routing key of all dead letters. If fixed is false, each keeps its own.
func (p DeliveryPolicy) DeadLetterKey() (key string, fixed bool) {
	return p.DeadLetterRoutingKey, p.DeadLetterRoutingKey != "" || p.DeadLetterEmptyKey
}

func (p DeliveryPolicy) withoutExchange() DeliveryPolicy {
	p.DeadLetterExchange, p.DeadLetterRoutingKey, p.DeadLetterEmptyKey = "", "", false
	return p
}

// exchangeFlaw returns the first invalid one of the fields of this file.
func (p *DeliveryPolicy) exchangeFlaw() (field, why string) {
	const keyField, emptyField = "spec.delivery.deadLetterRoutingKey", "spec.delivery.deadLetterEmptyKey"
	switch {
	case p.DeadLetterExchange == "" && p.DeadLetterRoutingKey != "":
		return keyField, "needs " + fieldDeadLetterExchange
	case p.DeadLetterExchange == "" && p.DeadLetterEmptyKey:
		return emptyField, "needs " + fieldDeadLetterExchange
	case p.DeadLetterExchange != "" && p.DeadLetterQueue != "":
		return fieldDeadLetterExchange, "and " + fieldDeadLetterQueue + " are both set: dead letters go to one of them"
	case p.DeadLetterEmptyKey && p.DeadLetterRoutingKey != "":
		return emptyField, "and " + keyField + " are both set: use one of them"
	}
	if why := flaw(p.DeadLetterExchange, 0, NameMax); why != "" {
		return fieldDeadLetterExchange, why
	}
	return keyField, flaw(p.DeadLetterRoutingKey, 0, routing.KeyMax)
}

func (p *DeliveryPolicy) appendExchange(b []byte) []byte {
	return varint.AppendBool(appendText(appendText(b, p.DeadLetterExchange), p.DeadLetterRoutingKey), p.DeadLetterEmptyKey)
}

func (d *decoder) deadLetterExchange(p *DeliveryPolicy) {
	p.DeadLetterExchange, p.DeadLetterRoutingKey, p.DeadLetterEmptyKey = d.text(), d.text(), d.Bool()
}
