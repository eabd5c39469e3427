package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/fuzz/powercut"
)

// fault is a disturbance of the other queue. That queue's traffic is the same in all phases, so that phases differ only
// by the fault.
type fault interface {
	run(ctx context.Context, pair int, d time.Duration) error // applies the fault for one phase
	awaitRecovery(ctx context.Context) error                  // waits until the fault's effects have passed
	end() error
}

func (b *besideRun) newFault(ctx context.Context) (fault, error) {
	switch b.o.what {
	case "damaged":
		return newDamaged(ctx, b)
	case "failing":
		return &failing{b: b, traffic: b.startTraffic(ctx, b.o.pairs)}, nil
	case "stalled":
		return &stalled{b: b, traffic: b.startTraffic(ctx, 1)}, nil
	case "large":
		return newLarge(ctx, b)
	}
	return &noFault{traffic: b.startTraffic(ctx, 1)}, nil
}

// traffic publishes one message per trafficEvery to each of the other queues, and ignores failures.
type traffic struct {
	cancel    context.CancelFunc
	running   sync.WaitGroup
	confirmed []atomic.Int64 // by queue
}

const trafficEvery = 10 * time.Millisecond

// marker returns bytes that occur in every message of the queue and nowhere else.
func marker(queue string) []byte { return []byte("a message of the faulty queue " + queue) }

// startTraffic starts publishing to the n queues after the measured one.
func (b *besideRun) startTraffic(ctx context.Context, n int) *traffic {
	ctx, cancel := context.WithCancel(ctx)
	t := &traffic{cancel: cancel, confirmed: make([]atomic.Int64, n)}
	for i := range n {
		t.running.Go(func() { b.publish(ctx, queueName(i+1), &t.confirmed[i]) })
	}
	return t
}

func (t *traffic) stop() {
	t.cancel()
	t.running.Wait()
}

// publish publishes until ctx ends. It replaces the producer when it fails.
func (b *besideRun) publish(ctx context.Context, queue string, confirmed *atomic.Int64) {
	body := bytes.Repeat(marker(queue), 8)
	done := func(r client.Result) {
		if r.Outcome == client.OK {
			confirmed.Add(1)
		}
	}
	for ctx.Err() == nil {
		p, err := b.other.Producer(ctx, queue, client.ProducerOptions{Want: wantOf(b.o.replicas), Patience: -1})
		for err == nil {
			if err = load.Pause(ctx, trafficEvery); err == nil {
				err = p.Send(ctx, client.Message{Bytes: body}, done)
			}
		}
		if p != nil {
			closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 100*time.Millisecond)
			_ = p.Close(closing) // errors are expected during a fault
			cancel()
		}
		_ = load.Pause(ctx, trafficEvery) // ends with ctx, as the loop does
	}
}

// noFault leaves the other queue healthy.
type noFault struct{ traffic *traffic }

func (t *noFault) run(ctx context.Context, _ int, d time.Duration) error { return load.Pause(ctx, d) }
func (t *noFault) awaitRecovery(context.Context) error                   { return nil }
func (t *noFault) end() error                                            { t.traffic.stop(); return nil }

// failing makes write-back of a queue's blocks fail. Each phase uses a new queue.
type failing struct {
	b       *besideRun
	traffic *traffic
}

func (t *failing) run(ctx context.Context, pair int, d time.Duration) error {
	node, _, err := t.b.leaderOf(queueName(0))
	if err != nil {
		return err
	}
	t.b.disks.list[node].FailWrites(powercut.Fault{Pattern: marker(queueName(pair + 1))})
	if err := load.Pause(ctx, d); err != nil {
		return err
	}
	if n := t.b.disks.list[node].Stats().Failed; n <= pair {
		return fmt.Errorf("the fault had no effect: only %d writes failed", n)
	}
	return nil
}

func (t *failing) awaitRecovery(context.Context) error { t.b.disks.heal(); return nil }

func (t *failing) end() error { t.traffic.stop(); return nil }

// stalled keeps a queue's blocks from reaching the disk.
type stalled struct {
	b       *besideRun
	traffic *traffic
}

func (t *stalled) run(ctx context.Context, _ int, d time.Duration) error {
	node, _, err := t.b.leaderOf(queueName(0))
	if err != nil {
		return err
	}
	t.b.disks.list[node].HoldWrites(marker(queueName(1)))
	defer t.b.disks.heal()
	const flushed = time.Second // time for earlier writes to be flushed
	if err := load.Pause(ctx, min(flushed, d/2)); err != nil {
		return err
	}
	before := t.traffic.confirmed[0].Load()
	if err := load.Pause(ctx, d-min(flushed, d/2)); err != nil {
		return err
	}
	if n := t.traffic.confirmed[0].Load() - before; n > 0 && t.b.o.replicas == 1 {
		return fmt.Errorf("the fault had no effect: %d messages were confirmed during the stall", n)
	}
	return nil
}

// awaitRecovery waits until the queue confirms messages again.
func (t *stalled) awaitRecovery(ctx context.Context) error {
	const most = 30 * time.Second
	before, began := t.traffic.confirmed[0].Load(), time.Now()
	for t.traffic.confirmed[0].Load() == before {
		if time.Since(began) > most {
			return fmt.Errorf("the queue confirmed no message within %v after the stall ended", most)
		}
		if err := load.Pause(ctx, trafficEvery); err != nil {
			return err
		}
	}
	return nil
}

func (t *stalled) end() error {
	t.b.disks.heal()
	t.traffic.stop()
	return nil
}

// damaged flips bits in a queue's files while the queue is scrubbed and read.
type damaged struct {
	b       *besideRun
	traffic *traffic
	cancel  context.CancelFunc
	reader  sync.WaitGroup
	rng     *rand.Rand
	flipped int
}

const (
	damagedMessages = 8 << 10
	damagedBytes    = 4 << 10
	flipEvery       = 500 * time.Millisecond
)

// newDamaged fills the queue and starts reading it repeatedly.
func newDamaged(ctx context.Context, b *besideRun) (*damaged, error) {
	queue := queueName(1)
	p, err := b.other.Producer(ctx, queue, client.ProducerOptions{Want: wantOf(b.o.replicas)})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	body := bytes.Repeat(marker(queue), damagedBytes/len(marker(queue)))
	for range damagedMessages {
		err = p.Send(ctx, client.Message{Bytes: body}, func(r client.Result) {
			if r.Outcome != client.OK {
				cancel(fmt.Errorf("fill %s: %s: %w", queue, r.Outcome, r.Err))
			}
		})
		if err != nil {
			break
		}
	}
	if err := errors.Join(err, p.Close(ctx), context.Cause(ctx)); err != nil {
		cancel(nil)
		return nil, err
	}
	seed := rand.Uint64()
	fmt.Fprintf(b.live, "bench: flipping bits with seed %d\n", seed)
	t := &damaged{
		b: b, traffic: b.startTraffic(ctx, 1), cancel: func() { cancel(nil) }, rng: rand.New(rand.NewPCG(seed, 0)),
	}
	t.reader.Go(func() { t.read(ctx, queue) })
	return t, nil
}

// read peeks at all messages in a loop. A damaged message ends a peek, and the next peek starts after it.
func (t *damaged) read(ctx context.Context, queue string) {
	const page, every = 256, 50 * time.Millisecond
	for from := uint64(0); ctx.Err() == nil; {
		n := 0
		for d, err := range t.b.other.Peek(ctx, queue, client.PeekOptions{From: from, Count: page}) {
			if err != nil {
				from++
				break
			}
			from = d.Offset + 1
			n++
		}
		if n == 0 && from > damagedMessages {
			from = 0
		}
		_ = load.Pause(ctx, every) // ends with ctx, as the loop does
	}
}

func (t *damaged) run(ctx context.Context, _ int, d time.Duration) error {
	node, _, err := t.b.leaderOf(queueName(0))
	if err != nil {
		return err
	}
	_, group, err := t.b.leaderOf(queueName(1))
	if err != nil {
		return err
	}
	pattern := filepath.Join("groups", fmt.Sprint(group), "*.seg")
	for until := time.Now().Add(d); time.Now().Before(until); {
		if err := t.flip(pattern, t.b.nodes.data[node]); err != nil {
			return err
		}
		if err := load.Pause(ctx, min(flipEvery, time.Until(until))); err != nil {
			return err
		}
	}
	return nil
}

// flip flips a random bit in one of the matching files while the node has it open.
func (t *damaged) flip(pattern, data string) (err error) {
	list, err := filepath.Glob(filepath.Join(data, pattern))
	if err != nil || len(list) == 0 {
		return errors.Join(fmt.Errorf("no files %s below %s", pattern, data), err)
	}
	path := list[t.rng.IntN(len(list))]
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the node has replaced the file
	}
	if b = bytes.TrimRight(b, "\x00"); err != nil || len(b) == 0 {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	at := t.rng.IntN(len(b))
	_, err = f.WriteAt([]byte{b[at] ^ 1<<t.rng.IntN(8)}, int64(at))
	t.flipped++
	return errors.Join(err, f.Close())
}

// awaitRecovery waits until the node stops finding and repairing damage.
func (t *damaged) awaitRecovery(ctx context.Context) error {
	const still, most = 2 * time.Second, 30 * time.Second
	var last [2]float64
	for began, since := time.Now(), time.Now(); time.Since(since) < still && time.Since(began) < most; {
		var now [2]float64
		for i, name := range []string{"weida_damage_found_total", "weida_damage_mended_total"} {
			v, err := t.b.nodes.metricSum(name)
			if err != nil {
				return err
			}
			now[i] = v
		}
		if now != last {
			last, since = now, time.Now()
		}
		if err := load.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	if last[0] == 0 {
		return fmt.Errorf("%d bits flipped and no damage was found", t.flipped)
	}
	return nil
}

func (t *damaged) end() error {
	t.cancel()
	t.traffic.stop()
	t.reader.Wait()
	return nil
}
