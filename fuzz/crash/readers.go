package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/cluster/feature"
	"weida/internal/testbed"
)

const (
	historyBytes = 1 << 20
	historyBurst = 20 // messages
	historyPause = 500 * time.Millisecond
)

// readerLoad publishes to queues with history. Each has a named reader that keeps up, and one that cuts overtake.
type readerLoad struct {
	r       *run
	client  *client.Client
	ledgers []*readLedger
}

// createReaders returns nil if the nodes are too old for history.
func (g *operator) createReaders(ctx context.Context) (l *readerLoad, err error) {
	var version uint32
	err = g.askWithRetry(ctx, func(ctx context.Context, api *adminclient.Client) error {
		s, err := api.Cluster(ctx)
		if err == nil {
			version = s.ClusterVersion.Target
		}
		return err
	})
	if err != nil || version < feature.History {
		return nil, err
	}
	specs := []control.QueueSpec{{Stream: true}, {Delivery: control.DeliveryPolicy{MaxLength: 5}}}
	if g.r.o.withWritten() {
		specs = append(specs, control.QueueSpec{Stream: true, Durability: control.Written})
	}
	l = &readerLoad{r: g.r}
	for i, spec := range specs {
		spec.Replicas, spec.History.Bytes = min(3, g.r.o.nodes), historyBytes
		l.ledgers = append(l.ledgers, newReadLedger(fmt.Sprint("history-", i), spec.Durability == control.Written))
		if err := g.makeAMQPQueue(ctx, l.ledgers[i].queue, spec); err != nil {
			return nil, err
		}
	}
	if l.client, err = client.Dial(ctx, g.r.client); err != nil {
		return nil, err
	}
	return l, nil
}

// start starts the clients and the transfers of leadership, which end with ctx.
func (l *readerLoad) start(ctx context.Context, work *sync.WaitGroup) {
	stream := uint64(9000)
	repeat := func(pause time.Duration, step func(*operator)) {
		stream++
		g := l.r.newOperator(stream)
		work.Go(func() {
			for testbed.Sleep(ctx, pause) {
				step(g)
			}
		})
	}
	for _, ledger := range l.ledgers {
		named, slow := &readPosition{name: "audit"}, new(readPosition)
		repeat(historyPause, func(g *operator) { l.produce(ctx, ledger, g.rng) })
		repeat(historyPause, func(g *operator) { _ = l.read(ctx, ledger, named, 1+g.rng.IntN(200)) })
		repeat(2*time.Second, func(*operator) { _ = l.read(ctx, ledger, slow, 10) })
		repeat(7*time.Second, func(g *operator) { g.transfer(ctx, &slot{name: ledger.queue}) })
	}
}

func (l *readerLoad) report(ledger *readLedger, broken error) {
	if broken != nil {
		l.r.wrong("history: queue %s: %v", ledger.queue, broken)
	}
}

// produce publishes until its producer fails.
func (l *readerLoad) produce(ctx context.Context, ledger *readLedger, rng *rand.Rand) {
	p, err := l.client.Producer(ctx, ledger.queue, client.ProducerOptions{ID: "p"})
	if err != nil {
		return
	}
	defer func() { _ = p.Close(ctx) }() // a message without an answer may or may not be read
	want := wire.Stored(p.Offer().Persistence)
	for n := 1; err == nil && (n%historyBurst != 0 || testbed.Sleep(ctx, historyPause)); n++ {
		size := 16 + rng.IntN(400)
		if rng.IntN(100) == 0 {
			size = 150_000
		}
		body := bytes.Repeat(fmt.Appendf(nil, "%016x", rng.Uint64()), size/16)
		m := client.Message{Body: bytes.NewReader(body), Length: int64(len(body)), Want: want}
		err = p.Send(ctx, m, func(r client.Result) {
			if r.Outcome == client.OK {
				l.report(ledger, ledger.see(r.Offset, r.Term, body))
			}
		})
	}
}

// read lets a reader take n messages, or with 0 all that the history has. It reports violations, and returns any other
// failure.
func (l *readerLoad) read(ctx context.Context, ledger *readLedger, at *readPosition, n int) error {
	r, err := l.client.Read(ctx, ledger.queue, client.ReadOptions{
		From: wire.Start{Kind: wire.StartCursor, Cursor: at.cursor}, Follow: n > 0, Name: at.name, Window: 32 << 10,
	})
	if err != nil {
		return err
	}
	defer r.Close()
	if r.Start().Waits { // its last stream has not ended on the leader
		return nil
	}
	l.report(ledger, ledger.begin(at, r.Cursor()))
	for i := 0; (i < n || n == 0) && err == nil; i++ {
		err = l.next(ctx, ledger, at, r)
	}
	if errors.As(err, new(*client.ProtocolError)) {
		l.report(ledger, err)
	}
	if err == nil && at.name != "" {
		at.offered = max(at.offered, at.cursor.Offset)
		if err = r.Store(ctx, at.cursor); err == nil {
			at.stored = at.cursor.Offset
		}
	}
	return err
}

func (l *readerLoad) next(ctx context.Context, ledger *readLedger, at *readPosition, r *client.Reader) error {
	m, err := r.Next(ctx)
	if gap, ok := errors.AsType[*wire.Gap](err); ok {
		l.report(ledger, ledger.gap(at, gap))
		h, err := l.client.History(ctx, ledger.queue, "")
		if err == nil && h.First > 0 && h.Bytes < historyBytes {
			l.report(ledger, fmt.Errorf("a cut has left only %d bytes", h.Bytes))
		}
		return err
	}
	if err != nil {
		return err
	}
	body, err := m.Bytes()
	if err == nil {
		l.report(ledger, ledger.read(at, m.Cursor, body))
	}
	return err
}

// drain reads each history from its start, and checks its end.
func (l *readerLoad) drain(ctx context.Context) error {
	for _, ledger := range l.ledgers {
		at := new(readPosition)
		err := testbed.Poll(ctx, historyPause, func() error {
			if err := l.read(ctx, ledger, at, 0); !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("queue %s: %w", ledger.queue, err)
		}
		l.report(ledger, ledger.checkEnd(at.cursor.Offset))
	}
	return nil
}

// counts returns how many messages and gaps the readers have got.
func (l *readerLoad) counts() (messages, gaps int64) {
	for _, ledger := range l.ledgers {
		messages += ledger.messages.Load()
		gaps += ledger.gaps.Load()
	}
	return messages, gaps
}
