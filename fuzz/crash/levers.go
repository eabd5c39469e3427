package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
)

const (
	leverQueue, parkedQueue = "levers", "levers-parked"
	leverPace               = 100 * time.Millisecond // of each publisher
	// lateResume is how long a resume without an answer may still take effect.
	lateResume = time.Minute
)

// leverLoad is an AMQP application with poison messages and workers that hang, and the operator who deals with them.
// Each node has a publisher with two message groups, and a worker.
//
// The operator keeps pausing the queue, closing its holders, and removing or moving what a search finds. No message may
// be sent and delivered within one pause. At the end, each confirmed message must be acknowledged, counted as removed,
// or in the target of the moves, once and in the order of its group.
type leverLoad struct {
	*application
	ledger leverLedger

	unsureUntil                    time.Time // used only by the operator; until then a pause may end by itself
	pauses, closes, removed, moved atomic.Uint64
}

func (g *operator) createLevers(ctx context.Context) (*leverLoad, error) {
	spec := control.QueueSpec{Replicas: min(3, g.r.o.nodes), Delivery: control.DeliveryPolicy{GroupConcurrency: 1}}
	err := errors.Join(g.makeAMQPQueue(ctx, leverQueue, spec), g.makeAMQPQueue(ctx, parkedQueue, spec))
	return &leverLoad{application: g.r.newApplication(g.r.amqp.amqpDialer)}, err
}

// start starts the publishers and the operator, which end with ctx, and the workers, which go on until stop.
func (l *leverLoad) start(ctx context.Context) {
	for _, s := range l.r.nodes {
		rng := l.r.newOperator(9001 + uint64(s.index)).rng
		l.addPublisher(ctx, s, func(ch *amqp.Channel) { l.produce(ctx, ch, s.Name, rng) })
		l.addWorker(s, l.work)
	}
	l.publishers.Go(func() {
		for g := l.r.newOperator(9000); testbed.Sleep(ctx, 300*time.Millisecond); {
			if l.intervene(ctx, g); g.rng.IntN(3) == 0 {
				g.transfer(ctx, &slot{name: []string{leverQueue, parkedQueue}[g.rng.IntN(2)]})
			}
		}
	})
}

// produce sends each message after the answer to the one before, so the confirmed ones are stored in their order.
func (l *leverLoad) produce(ctx context.Context, ch *amqp.Channel, node string, rng *rand.Rand) {
	for err := ch.Confirm(false); err == nil && testbed.Sleep(ctx, leverPace); {
		group, fate := node, []string{fateAck, fateAck, fateRemove, fateMove, fateMove}[rng.IntN(5)]
		if rng.IntN(50) == 0 {
			fate = fateHang
		} else if rng.IntN(4) == 0 { // no message blocks this group, so only a pause keeps it from the workers
			group, fate = node+"-good", fateAck
		}
		var confirmed bool
		number := l.ledger.Add(leverState{group: group, fate: fate})
		confirmed, err = publishNumber(ctx, ch, leverQueue, number, amqp.Table{"x-weida-group": group, "fate": fate})
		if confirmed {
			l.ledger.Confirm(number)
		}
	}
}

// work returns when the operator closes its consumer or its connection.
func (l *leverLoad) work(ch *amqp.Channel) {
	for d := range deliveries(ch, leverQueue, 0) {
		fate, err := l.ledger.see(string(d.Body))
		if err != nil {
			l.r.wrong("levers: %v", err)
		}
		switch fate {
		case fateAck:
			_ = d.Ack(false) // otherwise it is delivered again
		case fateRemove, fateMove:
			time.AfterFunc(leverPace, func() { _ = d.Nack(false, true) })
		}
	}
}

// intervene pauses the queue, closes its holders, removes and moves the poison messages, and resumes. Any step may
// fail, and the next intervention makes up for it.
func (l *leverLoad) intervene(ctx context.Context, g *operator) {
	if g.ask(ctx, func(ctx context.Context, api *adminclient.Client) error {
		_, err := api.Pause(ctx, leverQueue, 0)
		return err
	}) == nil {
		l.pauses.Add(1)
		l.ledger.setPaused(time.Now().After(l.unsureUntil))
	}
	testbed.Sleep(ctx, 2*leverPace) // the workers return what they do not hang in
	_ = g.ask(ctx, func(ctx context.Context, api *adminclient.Client) error { return l.closeHolders(ctx, api, g.rng) })
	_ = g.ask(ctx, func(ctx context.Context, api *adminclient.Client) error {
		return errors.Join(take(ctx, api, fateRemove, "", &l.removed), take(ctx, api, fateMove, parkedQueue, &l.moved))
	})
	testbed.Sleep(ctx, 2*leverPace) // no message blocks its group now, so only the pause keeps new ones from the workers
	l.ledger.setPaused(false)
	if g.ask(ctx, func(ctx context.Context, api *adminclient.Client) error {
		_, err := api.Resume(ctx, leverQueue)
		return err
	}) != nil {
		l.unsureUntil = time.Now().Add(lateResume)
	}
}

func (l *leverLoad) closeHolders(ctx context.Context, api *adminclient.Client, rng *rand.Rand) error {
	b, err := api.Backlog(ctx, leverQueue)
	if err != nil {
		return err
	}
	for _, h := range b.Holders {
		if h.From != "" && rng.IntN(2) == 0 {
			_, err = api.CloseConnection(adminclient.WithConsent(ctx),
				status.CloseConnectionRequest{Name: h.From}, false)
		} else {
			_, err = api.CloseConsumer(adminclient.WithConsent(ctx),
				leverQueue, status.CloseConsumerRequest{Holder: h.Subscription}, false)
		}
		if err == nil {
			l.closes.Add(1)
		}
	}
	return err
}

// take moves the first messages with a fate to the queue to, or removes them. It skips no message that is held or
// unreadable, so that those of a group keep their order.
func take(ctx context.Context, api *adminclient.Client, fate, to string, count *atomic.Uint64) error {
	query := status.SearchQuery{Headers: [][]byte{[]byte("fate=" + fate)}, Count: status.SelectionMax}
	found, err := api.Search(ctx, leverQueue, query)
	if err != nil || len(found.Offsets) == 0 || found.Unreadable > 0 {
		return err
	}
	x := status.Selection{Offsets: found.Offsets, UID: found.UID, Term: found.Term, SkipGone: true}
	done, err := api.TakeSelection(adminclient.WithConsent(ctx), leverQueue, to, x, false)
	if done != nil {
		count.Add(done.Count)
	}
	return err
}

// drain intervenes until the queue is empty, and then accounts for every message.
func (l *leverLoad) drain(ctx context.Context) error {
	l.publishers.Wait()
	g := l.r.newOperator(9000)
	var purged uint64
	var parked []string
	err := wait.Poll(ctx, 200*time.Millisecond, func() error {
		l.intervene(ctx, g)
		live, err := g.live(ctx, leverQueue)
		if err != nil {
			return err
		} else if live.Present() > 0 {
			return fmt.Errorf("%d messages are present, and %d of them unsettled", live.Present(), live.Unsettled)
		}
		purged = live.Purged
		parked = nil
		return g.peek(ctx, parkedQueue, func(_ wire.Headers, body []byte) error {
			parked = append(parked, string(body))
			return nil
		})
	})
	if err != nil {
		return err
	}
	if err := l.ledger.check(parked, purged); err != nil {
		l.r.wrong("levers: %v", err)
	}
	return nil
}

func (l *leverLoad) summary() string {
	return fmt.Sprintf("%d, %d; %d, %d", l.pauses.Load(), l.closes.Load(), l.removed.Load(), l.moved.Load())
}
