//go:build system

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

const (
	poisonBody     = "poison"
	poisonAttempts = 5
)

var poisonHeader = wire.Header{Key: "trace-id", Value: "4bf92f35"}

// One poison message blocks none of the good ones, although the consumer has a credit of 1.
func TestPoisonMessage(t *testing.T) {
	tier.System(t)
	t.Parallel()
	three := control.QueueSpec{Replicas: 3}
	p := newPoisonRun(newRig(t, 3), "orders", count(1000, 10_000), three, three)
	p.process(10, nil)
	p.check()
}

// The leader of the queue, or that of its dead-letter queue, is killed while the poison message is being moved: once
// before the dead-letter queue has stored it, and once after.
func TestLeaderIsKilledDuringMove(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, victim := range map[string]string{"source": sourceLeader, "target": targetLeader} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, 5)
			r.voters(5)
			killBeforeStore(placedRun(r, "before"), r.named(victim))
			for try := 1; !killAfterStore(placedRun(r, fmt.Sprint("after", try)), r.named(victim)); try++ {
				if try == 20 {
					t.Fatal("the mover never sent the message before the source's followers were killed")
				}
			}
		})
	}
}

// The leaders of a placedRun. The source's followers are n4 and n5, and the dead-letter queue does not need them.
const sourceLeader, targetLeader = "n3", "n2"

// placedRun starts the nodes that are down, and returns a run whose queues have known leaders.
func placedRun(r *rig, name string) *poisonRun {
	r.t.Helper()
	r.must(r.Start(r.Others(r.Running()...)...))
	source, dead := pinned(sourceLeader, "n4", "n5"), pinned("n1", targetLeader, sourceLeader)
	source.Placement.PreferredLeader, dead.Placement.PreferredLeader = sourceLeader, targetLeader
	p := newPoisonRun(r, name, count(20, 10_000), source, dead)
	p.awaitLeaders(sourceLeader, targetLeader)
	return p
}

// killBeforeStore kills a node when the move has begun, and waits for the full dead-letter queue.
func killBeforeStore(p *poisonRun, victim *node) {
	p.t.Helper()
	p.publish(p.dead, client.Message{Bytes: []byte("filler")})
	p.leaseFiller()
	p.process(p.good/2, nil)
	p.awaitRefusal()
	p.kill(victim)
	p.takeFiller()
	p.check()
}

// killAfterStore kills a node when the dead-letter queue has stored the message and the source still has it.
//
// The target's leader is paused while the move begins and the message is sent. It goes on once the source's followers
// are dead, so the source cannot end the move. An expired message has made the mover open its producer before. The
// result is false if the machine was too slow for that, and the kill came before the store.
func killAfterStore(p *poisonRun, victim *node) (stored bool) {
	p.t.Helper()
	target, followers := p.named(targetLeader), p.nodes[3:]
	p.process(p.good, func() {
		p.publish(p.source, client.Message{Bytes: []byte("filler"), TTL: time.Millisecond})
		p.expired++
		p.leaseFiller()
		p.takeFiller()
		p.must(target.Freeze())
	})
	time.Sleep(300 * time.Millisecond) // for two commits of the source; well below an election timeout
	p.kill(followers...)
	p.must(target.Thaw())
	stored = p.storedSoon()
	p.kill(victim)
	p.start(followers...)
	p.check()
	return stored
}

// poisonRun is a queue with one message that its consumer always releases, among many that it accepts.
type poisonRun struct {
	*rig
	conn         *client.Client
	source, dead string // the queue and its dead-letter queue
	good         int
	poisonOffset uint64
	expired      uint64              // fillers that came through the source
	fillers      []client.Settlement // that free the dead-letter queue
}

// newPoisonRun creates both queues. The dead-letter queue takes one message at a time.
func newPoisonRun(r *rig, name string, good int, source, dead control.QueueSpec) *poisonRun {
	r.t.Helper()
	p := &poisonRun{rig: r, source: name, dead: name + "-dead", good: good}
	dead.Limits.Messages = 1
	source.Delivery = control.DeliveryPolicy{MaxAttempts: poisonAttempts, DeadLetterQueue: p.dead}
	r.apply(p.dead, dead)
	r.apply(p.source, source)
	p.conn = r.client()
	return p
}

// publish stores messages on two replicas, and returns their offsets.
func (p *poisonRun) publish(queue string, messages ...client.Message) []uint64 {
	p.t.Helper()
	offsets, err := p.publishAll(p.conn, queue, wire.Replicated(2, wire.Flushed), messages)
	p.must(err)
	return offsets
}

// process publishes the messages and consumes with a credit of 1, until every good one is accepted and the poison one
// has failed for the last time. before is the number of good messages in front of it.
//
// Unless atLast is nil, it is called while the consumer holds the last delivery of the poison message, which must be
// the last message. That attempt then fails because the consumer leaves.
func (p *poisonRun) process(before int, atLast func()) {
	p.t.Helper()
	var messages []client.Message
	for i := range p.good {
		messages = append(messages, client.Message{Bytes: []byte(strconv.Itoa(i))})
	}
	poison := client.Message{Bytes: []byte(poisonBody), Headers: wire.Headers{poisonHeader}}
	p.poisonOffset = p.publish(p.source, slices.Insert(messages, before, poison)...)[before]

	began, w := time.Now(), &poisonWorker{processed: make([]atomic.Bool, p.good), keepsLast: atLast != nil}
	stop := p.background(func(ctx context.Context) {
		if err := w.consume(ctx, p); ctx.Err() == nil {
			p.t.Errorf("the consumer ended: %v", err)
		}
	})
	defer stop()
	p.within(2*hang, "the messages are delivered", func() error { // without a load on the admin port
		if (!w.processed[p.good-1].Load() || w.keepsLast && !w.hasLast.Load()) && !p.t.Failed() {
			return errors.New("the last one is missing")
		}
		return nil
	})
	p.awaitLive(p.source, "has only the poison message left", func(l status.Live) bool {
		return p.t.Failed() || l.Accepted == uint64(p.good) && (w.keepsLast || l.Dead+l.DeadLettered == 1)
	})
	for i := range w.processed {
		if !w.processed[i].Load() {
			p.t.Fatalf("good message %d was never delivered", i)
		}
	}
	p.t.Logf("%s: %d good messages took %v", p.source, p.good, time.Since(began).Round(time.Millisecond))
	if atLast != nil {
		atLast()
	}
}

// poisonWorker accepts the good messages and releases the poison one.
type poisonWorker struct {
	processed []atomic.Bool
	keepsLast bool // it does not settle the last attempt
	hasLast   atomic.Bool
}

func (w *poisonWorker) consume(ctx context.Context, p *poisonRun) error {
	k, err := p.conn.Consumer(ctx, p.source, client.ConsumerOptions{Subscription: "worker", Credit: 1, Patience: hang})
	if err != nil {
		return err
	}
	defer k.Close()
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		body, err := io.ReadAll(d.Body())
		if err != nil {
			return err
		}
		switch i, notGood := strconv.Atoi(string(body)); {
		case notGood == nil:
			w.processed[i].Store(true)
			err = d.Accept(ctx)
		case d.Attempt > poisonAttempts || d.Headers.Get(poisonHeader.Key) != poisonHeader.Value:
			err = fmt.Errorf("%q is delivered in attempt %d with the headers %q", body, d.Attempt, d.Headers)
		case d.Attempt == poisonAttempts && w.keepsLast:
			w.hasLast.Store(true)
			<-ctx.Done()
			return nil
		default:
			err = d.Release(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// leaseFiller waits for the message that fills the dead-letter queue, and leases it. One settle then frees its place.
func (p *poisonRun) leaseFiller() {
	p.t.Helper()
	for d, err := range p.conn.Receive(p.ctx, p.dead, client.ReceiveOptions{Max: 1, Wait: hang, AckTimeout: testTimeout}) {
		p.must(err)
		p.fillers = append(p.fillers, client.Settlement{Receipt: d.Receipt(), Verb: wire.Accept})
	}
}

// takeFiller accepts the filler. A repeat after a lost answer is stale.
func (p *poisonRun) takeFiller() {
	p.t.Helper()
	p.within(hang, "the filler of "+p.dead+" is accepted", func() error {
		_, err := p.conn.Settle(p.ctx, p.dead, p.fillers)
		return err
	})
}

// awaitLeaders waits until the named nodes lead the source and the dead-letter queue.
func (p *poisonRun) awaitLeaders(source, dead string) {
	p.t.Helper()
	p.awaitLive(p.source, "is led by "+source, func(l status.Live) bool { return l.Leader == source })
	p.awaitLive(p.dead, "is led by "+dead, func(l status.Live) bool { return l.Leader == dead })
}

// storedSoon reports whether the dead-letter queue stores the poison message within a few seconds.
func (p *poisonRun) storedSoon() bool {
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if q, err := p.queue(p.dead); err == nil && q.Live != nil && q.Live.In > uint64(len(p.fillers)) {
			return true
		}
	}
	return false
}

// awaitRefusal waits until the move has begun and the full dead-letter queue has refused it.
func (p *poisonRun) awaitRefusal() {
	p.t.Helper()
	p.awaitLive(p.source, "reports that its dead letter waits", func(l status.Live) bool {
		return l.Dead == 1 && l.DeadLettered == 0 && l.DeadLetterTrouble != ""
	})
}

// check waits for the end of the move. The dead-letter queue must then have stored the poison message once.
func (p *poisonRun) check() {
	p.t.Helper()
	p.awaitLive(p.source, "is empty", func(l status.Live) bool {
		return l.Present() == 0 && l.DeadLettered == 1+p.expired && l.Accepted == uint64(p.good)
	})
	p.awaitLive(p.dead, "has stored one dead letter", func(l status.Live) bool {
		letters := int(l.In) - len(p.fillers)
		if letters > 1 {
			p.t.Fatalf("%s has stored %d dead letters", p.dead, letters)
		}
		return letters == 1 && l.Present() == 1
	})
	type letter struct {
		Body    string
		Headers map[string]string
	}
	var got []letter
	p.within(hang, p.dead+" can be read", func() error {
		got = nil
		for d, err := range p.conn.Peek(p.ctx, p.dead, client.PeekOptions{}) {
			if err != nil {
				return err
			}
			body, err := io.ReadAll(d.Body())
			if err != nil {
				return err
			}
			headers := map[string]string{}
			for _, h := range d.Headers {
				headers[h.Key] = h.Value
			}
			got = append(got, letter{string(body), headers})
		}
		return nil
	})
	want := []letter{{poisonBody, map[string]string{
		poisonHeader.Key: poisonHeader.Value, wire.HeaderOriginQueue: p.source,
		wire.HeaderOriginOffset: fmt.Sprint(p.poisonOffset), wire.HeaderReason: wire.ReasonMaxAttempts,
		wire.HeaderAttempts: strconv.Itoa(poisonAttempts),
	}}}
	if diff := cmp.Diff(want, got); diff != "" {
		p.t.Errorf("%s (-want +got):\n%s", p.dead, diff)
	}
}
