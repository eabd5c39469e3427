//go:build full

package compat

import (
	"errors"
	"slices"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
)

const (
	// groupedProducer is the producer id of the messages that go to loadGroups message groups in turn.
	groupedProducer = "grouped"
	loadGroups      = 3
)

// deadLetterTargets each get every message that is rejected in the queue of addGroups.
var deadLetterTargets = []string{"grouped-dead", "grouped-audit"}

// addGroups adds a queue with message groups, whose consumer rejects each message. It returns the names of the queues.
func (l *load) addGroups(cli string) []string {
	const queue, exchange = "grouped", "grouped-dlx"
	l.c.run(cli, "create", "exchange", exchange, "--type=fanout", "--wait")
	for _, target := range deadLetterTargets {
		l.c.run(cli, "create", "queue", target, "--replicas=3", "--wait")
		l.c.run(cli, "bind", exchange, target)
	}
	l.c.run(cli, "create", "queue", queue, "--replicas=3", "--group-concurrency=1", "--dead-letter-exchange", exchange,
		"--wait")
	l.grouped = newLedger(l.c.t, queue)
	l.publish(l.grouped, groupedProducer, wire.Stored(wire.Flushed))
	l.rejectInOrder(l.grouped)
	return []string{queue, deadLetterTargets[0]} // the other target has any leader
}

// rejectInOrder starts a consumer that rejects every message. Within a group, it expects the next message or the last
// one again.
func (l *load) rejectInOrder(q *ledger) {
	w := l.newWorker(q.queue, "rejecter")
	last := make(map[string]uint64) // the sequence, by group
	attempt := func() error {
		k, err := l.conn.Consumer(l.ctx, q.queue, client.ConsumerOptions{Credit: 32})
		if err != nil {
			return err
		}
		defer k.Close()
		for d, err := range k.Deliveries(l.ctx) {
			if err != nil {
				return err
			}
			if before := last[d.Group()]; d.Seq < before || d.Seq > before+loadGroups {
				l.c.t.Errorf("%s: group %q delivers message %d after %d", q.queue, d.Group(), d.Seq, before)
			}
			last[d.Group()] = d.Seq
			if err := errors.Join(q.deliver(d), d.Reject(l.ctx)); err != nil {
				return err
			}
			w.done.Add(1)
		}
		return errors.New("the deliveries ended")
	}
	l.consumers.Go(func() { l.repeat(w, attempt) })
}

// checkDeadLetters waits until the queue of addGroups is empty. Each target must then have each message once.
func (l *load) checkDeadLetters() {
	confirmed, _ := l.grouped.totals()
	l.c.awaitLive(l.grouped.queue, "has moved its dead letters", func(live status.Live) bool {
		return live.DeadLettered == uint64(confirmed)
	})
	l.grouped.checkComplete()
	var want []string
	for seq := range uint64(confirmed) {
		want = append(want, string(messageID{groupedProducer, seq + 1}.body()))
	}
	slices.Sort(want)
	for _, target := range deadLetterTargets {
		if got := slices.Sorted(slices.Values(l.c.bodies(target))); !slices.Equal(got, want) {
			l.c.t.Errorf("%s has %d dead letters, which are not the %d messages", target, len(got), len(want))
		}
	}
}
