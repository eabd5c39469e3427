package main

import (
	"strings"
	"testing"
	"time"
)

func TestAMQPLedgerFindsViolations(t *testing.T) {
	const s = time.Second
	during := func(k kind, node int) []*bar {
		return []*bar{{fault: fault{Kind: k, Nodes: []int{node}}, began: 10 * s, ended: 12 * s}}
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
		id := l.add(&amqpRoute{queues: []string{amqpFirst}})
		l.confirm(id)
		l.messages[id].deliveries[amqpFirst] = c.deliveries
		got := l.check(c.faults).violations
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want)) {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
	}
}
