//go:build full

package compat

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

// load publishes and consumes in the background while the nodes change.
type load struct {
	c       *cluster
	conn    *client.Client
	pause   time.Duration // between two messages of one publisher
	step    uint64        // how many messages each worker must handle for progress
	ledgers []*ledger
	workers []*worker
	amqp    *amqpLedger // nil without addAMQP
	grouped *ledger     // nil without addGroups

	ctx                   context.Context // ends with the test
	stopping              atomic.Bool     // publishers end once their present message is confirmed
	publishers, consumers sync.WaitGroup
}

// worker is the progress of one publisher or consumer.
type worker struct {
	name    string
	done    atomic.Uint64
	lastErr atomic.Pointer[error]
}

func newLoad(c *cluster) *load {
	ctx, cancel := context.WithCancel(c.t.Context())
	l := &load{c: c, conn: c.dial(), ctx: ctx, pause: 100 * time.Millisecond, step: 3}
	if tier.IsLong() {
		l.pause, l.step = time.Millisecond, 300
	}
	c.t.Cleanup(func() {
		cancel()
		l.publishers.Wait()
		l.consumers.Wait()
	})
	return l
}

func (l *load) newLedger(queue string) *ledger {
	q := newLedger(l.c.t, queue)
	l.ledgers = append(l.ledgers, q)
	return q
}

func (l *load) newWorker(queue, name string) *worker {
	w := &worker{name: queue + "/" + name}
	l.workers = append(l.workers, w)
	return w
}

// repeat calls attempt until it succeeds or the test ends.
func (l *load) repeat(w *worker, attempt func() error) {
	for l.ctx.Err() == nil {
		err := attempt()
		if err == nil {
			return
		}
		w.lastErr.Store(&err)
		time.Sleep(50 * time.Millisecond)
	}
}

// publish starts a publisher with today's client. It sends a message again, under its sequence, until it is ok.
func (l *load) publish(q *ledger, producer string, want wire.Want) {
	w := l.newWorker(q.queue, producer)
	attempt := func() (err error) {
		p, err := l.conn.Producer(l.ctx, q.queue, client.ProducerOptions{ID: producer, Want: want})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, p.Close(l.ctx)) }()
		for {
			if err := publishOne(l.ctx, p, q, messageID{producer, w.done.Load() + 1}); err != nil {
				return err
			}
			if w.done.Add(1); l.stopping.Load() {
				return nil
			}
			time.Sleep(l.pause)
		}
	}
	l.publishers.Go(func() { l.repeat(w, attempt) })
}

func publishOne(ctx context.Context, p *client.Producer, q *ledger, id messageID) error {
	m := messageOf(id.body())
	m.Seq = id.seq
	if id.producer == tracedProducer {
		m.Headers, m.Delay, m.TTL = traceHeader, time.Millisecond, time.Hour
	}
	if id.producer == groupedProducer {
		m.Group = fmt.Sprint(id.seq % loadGroups)
	}
	r, err := p.Publish(ctx, m)
	switch {
	case err != nil:
		return err
	case r.Outcome != client.OK:
		return fmt.Errorf("%v is %s: %w", id, r.Outcome, r.Err)
	case r.Committed:
		q.confirm(id, &r.Offset)
	default:
		q.confirm(id, nil)
	}
	return nil
}

// publishLines starts one `weida pub` that runs until the load ends. Every answer must be ok: the command sends again
// by itself what a stopped node left unanswered.
func (l *load) publishLines(q *ledger, bin string) {
	t, w := l.c.t, l.newWorker(q.queue, cliProducer)
	cmd := exec.CommandContext(l.ctx, bin, "pub", q.queue, "--context", "context.yaml", "--lines", "-",
		"--producer", cliProducer, "--want", "replicated:2:flushed", "-o", "json")
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = l.c.dir, &stderr
	lines, err := cmd.StdinPipe()
	must(t, err)
	answers, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	l.publishers.Go(func() {
		for seq := uint64(1); !l.stopping.Load(); seq++ {
			if _, err := fmt.Fprintf(lines, "%s\n", messageID{cliProducer, seq}.body()); err != nil {
				break // the command has ended, which the reader reports
			}
			time.Sleep(l.pause)
		}
		lines.Close()
	})
	l.publishers.Go(func() {
		for decoder := json.NewDecoder(answers); ; w.done.Add(1) {
			var a struct {
				Seq             uint64
				Offset          *uint64
				Outcome, Detail string
			}
			if decoder.Decode(&a) != nil {
				break
			}
			if a.Outcome == "ok" {
				q.confirm(messageID{cliProducer, a.Seq}, a.Offset)
			} else {
				t.Errorf("%s: sequence %d is %s: %s", w.name, a.Seq, a.Outcome, a.Detail)
			}
		}
		if err := cmd.Wait(); err != nil && l.ctx.Err() == nil {
			t.Errorf("%s: %v\n%s", w.name, err, &stderr)
		}
	})
}

// consume starts a consumer that accepts every message and waits for the answer.
func (l *load) consume(q *ledger) {
	w := l.newWorker(q.queue, "consumer")
	attempt := func() error {
		k, err := l.conn.Consumer(l.ctx, q.queue, client.ConsumerOptions{Subscription: "billing", Credit: 32})
		if err != nil {
			return err
		}
		defer k.Close()
		var accepted []uint64
		for d, err := range k.Deliveries(l.ctx) {
			if err == nil {
				err = q.deliver(d)
			}
			if err == nil {
				err = d.Accept(l.ctx)
			}
			if err != nil {
				return err
			}
			w.done.Add(1)
			if accepted = append(accepted, d.Offset); len(accepted) < 8 {
				continue
			}
			stale, err := k.Flush(l.ctx)
			if err != nil {
				return err
			}
			for _, offset := range accepted {
				if !slices.ContainsFunc(stale, func(s client.Stale) bool { return s.Offset == offset }) {
					q.settle(offset)
				}
			}
			accepted = nil
		}
		return errors.New("the deliveries ended")
	}
	l.consumers.Go(func() { l.repeat(w, attempt) })
}

// consumeLines runs `weida sub` until the test ends. It starts the command again when that gives up, as a supervisor
// would.
func (l *load) consumeLines(q *ledger, bin string) {
	w := l.newWorker(q.queue, "sub")
	attempt := func() error {
		cmd := exec.CommandContext(l.ctx, bin, "sub", q.queue, "--context", "context.yaml", "--subscription", "billing",
			"-o", "json")
		var stderr strings.Builder
		cmd.Dir, cmd.Stderr = l.c.dir, &stderr
		lines, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			return err
		}
		for reader := bufio.NewReader(lines); ; {
			line, err := reader.ReadBytes('\n')
			if err != nil {
				return fmt.Errorf("sub ended: %w: %s", cmp.Or(cmd.Wait(), err), &stderr)
			}
			var m struct {
				Producer    string
				Seq, Offset uint64
				Body        []byte
			}
			if json.Unmarshal(line, &m) == nil { // else a change of leader has cut the body off
				q.receive(messageID{m.Producer, m.Seq}, m.Offset, m.Body)
				w.done.Add(1)
			}
		}
	}
	l.consumers.Go(func() { l.repeat(w, attempt) })
}

// awaitProgress waits until every publisher and consumer has handled more messages.
func (l *load) awaitProgress(when string) {
	l.c.t.Helper()
	l.c.t.Log(time.Now().Format(time.TimeOnly), when)
	goals := make([]uint64, len(l.workers))
	for i, w := range l.workers {
		goals[i] = w.done.Load() + l.step
	}
	for i, w := range l.workers {
		eventually(l.c.t, w.name+" makes progress "+when, func() error {
			if w.done.Load() >= goals[i] {
				return nil
			}
			if err := w.lastErr.Load(); err != nil {
				return *err
			}
			return errors.New("it has seen no error")
		})
	}
}

// finish stops the publishers, waits until the queues are empty, and checks that nothing was lost or stored twice.
func (l *load) finish() {
	t := l.c.t
	t.Helper()
	l.stopping.Store(true)
	stopped := make(chan struct{})
	go func() {
		l.publishers.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-time.After(waitMax):
		t.Fatal("the publishers' last messages were not confirmed")
	}
	for _, q := range l.ledgers {
		var live counts
		eventually(t, q.queue+" is empty", func() error {
			got, err := getJSON[struct{ Live counts }](l.c.nodes[0], "/v1/queues/"+q.queue)
			live = got.Live
			_, delivered := q.totals() // the output of sub may be read after its accept
			if err == nil && (live.In == 0 || live.Accepted != live.In || uint64(delivered) < live.In) {
				err = fmt.Errorf("counters: %+v; %d were delivered", live, delivered)
			}
			return err
		})
		confirmed, delivered := q.totals()
		t.Logf("%s: %d confirmed, %d stored, %d delivered", q.queue, confirmed, live.In, delivered)
		if live.In != uint64(confirmed) {
			t.Errorf("%s stored %d messages and confirmed %d", q.queue, live.In, confirmed)
		}
		q.checkComplete()
	}
	if l.grouped != nil {
		l.checkDeadLetters()
	}
	if l.amqp != nil {
		l.amqp.awaitComplete()
	}
}
