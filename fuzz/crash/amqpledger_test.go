//go:build full

package main

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/internal/ledger"
)

func TestAMQPLedgerFindsViolations(t *testing.T) {
	const s = time.Second
	during := func(k kind, node int) []*bar {
		return []*bar{{fault: fault{Kind: k, Nodes: []int{node}}, began: 10 * s, ended: 12 * s}}
	}
	type amqpDelivery struct {
		node        int
		at          time.Duration
		redelivered bool
	}
	once, twice := []amqpDelivery{{0, 9 * s, false}}, []amqpDelivery{{0, 9 * s, false}, {2, 11 * s, true}}
	for name, c := range map[string]struct {
		deliveries []amqpDelivery
		ends       []amqpEnd
		faults     []*bar
		want       string // a part of the only violation; empty for none
	}{
		"delivered once":        {deliveries: once},
		"missing":               {faults: during(kill, 0), want: "is missing from queue amqp-1"},
		"its node was killed":   {deliveries: twice, ends: []amqpEnd{{at: 10 * s}}, faults: during(kill, 0)},
		"a partition":           {deliveries: twice, faults: during(partition, 1)},
		"the leader was killed": {deliveries: twice, faults: during(kill, 1), want: "again on n3"},
		"long after a pause": {
			deliveries: []amqpDelivery{{0, 20 * s, false}, {0, 21 * s, true}}, faults: during(pause, 0), want: "again on n1",
		},
		"stored twice": {
			deliveries: []amqpDelivery{{0, 9 * s, false}, {2, 11 * s, false}}, faults: during(kill, 0), want: "not marked",
		},
		"its consumer ended": {
			deliveries: once, ends: []amqpEnd{{at: 11 * s}}, faults: during(restart, 1), want: "on n1 ended at 11.0s",
		},
	} {
		l := amqpLedger{drained: true, ends: c.ends}
		l.Marks = ledger.AllButOne
		id := l.Add(&amqpRoute{queues: []string{amqpFirst}})
		l.Confirm(id, amqpFirst)
		var got []error
		for _, d := range c.deliveries {
			m := amqpMessageOf(id)
			err := l.deliver(amqpFirst, &amqp.Delivery{MessageId: m.MessageId, Body: m.Body, Redelivered: d.redelivered},
				d.node, d.at)
			if err != nil {
				got = append(got, err)
			}
		}
		got = append(got, l.check(c.faults).violations...)
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0].Error(), c.want)) {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
	}
}

func TestAMQPLedgerRefusesAnotherBodyOrRoute(t *testing.T) {
	var l amqpLedger
	m := amqpMessageOf(l.Add(&amqpRoute{queues: []string{amqpFirst}}))
	for queue, deliveries := range map[string][]amqp.Delivery{
		amqpFirst:  {{Body: m.Body[1:]}, {Body: m.Body, Exchange: "other"}, {Body: m.Body, RoutingKey: "other"}},
		amqpSecond: {{Body: m.Body}},
	} {
		for i, d := range deliveries {
			d.MessageId = m.MessageId
			if l.deliver(queue, &d, 0, 0) == nil {
				t.Errorf("delivery %d from queue %s was accepted", i, queue)
			}
		}
	}
}
