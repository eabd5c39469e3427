package beside

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/fuzz/testbed"
)

// damaged flips bits in a queue's files while the queue is scrubbed and read.
type damaged struct {
	noFault
	rng     *rand.Rand
	flipped int
}

const (
	damagedMessages = 8 << 10
	damagedBytes    = 4 << 10
	flipEvery       = 500 * time.Millisecond
)

// start fills the queue and starts reading it repeatedly.
func (t *damaged) start(ctx context.Context) error {
	queue := cluster.QueueName(1)
	body := bytes.Repeat(marker(queue), damagedBytes/len(marker(queue)))
	messages := testbed.Repeated(damagedMessages, body)
	if err := testbed.PublishAll(ctx, t.other, queue, cluster.WantOf(t.o.replicas), messages); err != nil {
		return err
	}
	seed := rand.Uint64()
	t.run.Announce(fmt.Sprint("flipping bits with seed ", seed))
	t.rng = rand.New(rand.NewPCG(seed, 0))
	t.background.Go(func() { t.read(ctx, queue) })
	return t.noFault.start(ctx)
}

// read peeks at all messages in a loop. A damaged message ends a peek, and the next peek starts after it.
func (t *damaged) read(ctx context.Context, queue string) {
	const page, every = 256, 50 * time.Millisecond
	for from := uint64(0); ctx.Err() == nil; {
		n := 0
		for d, err := range t.other.Peek(ctx, queue, client.PeekOptions{From: from, Count: page}) {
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

func (t *damaged) apply(ctx context.Context, _ int) error {
	measured, err := t.nodes.Leader(ctx, cluster.QueueName(0))
	if err != nil {
		return err
	}
	other, err := t.nodes.Leader(ctx, cluster.QueueName(1))
	if err != nil {
		return err
	}
	pattern := filepath.Join("groups", fmt.Sprint(other.ID), "*.seg")
	for until := time.Now().Add(t.o.phase); time.Now().Before(until); {
		if err := t.flip(pattern, t.nodes.Nodes[measured.Node].Dir); err != nil {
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
	_, err = testbed.FlipBit(list[t.rng.IntN(len(list))], t.rng)
	t.flipped++
	return err
}

// awaitRecovery waits until the nodes stop finding and repairing damage.
func (t *damaged) awaitRecovery(ctx context.Context) error {
	const quiet, timeout = 2 * time.Second, 30 * time.Second
	var last cluster.Counters
	for began, since := time.Now(), time.Now(); time.Since(since) < quiet && time.Since(began) < timeout; {
		now, err := t.nodes.Counters(ctx)
		if err != nil {
			return err
		}
		if now.DamageFound != last.DamageFound || now.DamageRepaired != last.DamageRepaired {
			last, since = now, time.Now()
		}
		if err := load.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	if last.DamageFound == 0 {
		return fmt.Errorf("no damage was found after %d tries to flip a bit", t.flipped)
	}
	return nil
}
