package beside

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
)

// fault is a disturbance of the other queue. That queue's traffic is the same in all phases, so that phases differ only
// by the fault.
type fault interface {
	start(ctx context.Context) error           // starts the other queue's traffic, which lasts until ctx ends
	apply(ctx context.Context, pair int) error // applies the fault for one phase
	awaitRecovery(ctx context.Context) error   // waits until the fault's effects have passed
}

func newFault(b *besideRun) fault {
	switch b.o.what {
	case "damaged":
		return &damaged{noFault: noFault{besideRun: b}}
	case "failing":
		return &failing{noFault{besideRun: b}}
	case "stalled":
		return &stalled{noFault{besideRun: b}}
	case "polled":
		return &polled{noFault: noFault{besideRun: b}}
	case "searched":
		return &searched{noFault{besideRun: b}}
	case "large":
		return &large{noFault: noFault{besideRun: b}}
	}
	return &noFault{besideRun: b}
}

// noFault publishes one message per trafficEvery to each of the other queues, and leaves them healthy. The other faults
// embed it.
type noFault struct {
	*besideRun
	confirmed atomic.Int64 // messages of the traffic
}

const trafficEvery = 10 * time.Millisecond

// marker returns bytes that occur in every message of the queue and nowhere else.
func marker(queue string) []byte { return []byte("a message of the faulty queue " + queue) }

func (t *noFault) start(ctx context.Context) error {
	for i := 1; i < t.nodes.Spec.Queues; i++ {
		t.background.Go(func() { t.publish(ctx, cluster.QueueName(i)) })
	}
	return nil
}

func (t *noFault) apply(ctx context.Context, _ int) error { return load.Pause(ctx, t.o.phase) }

func (t *noFault) awaitRecovery(context.Context) error { return nil }

// publish publishes until ctx ends. It ignores failures, and replaces the producer when it fails.
func (t *noFault) publish(ctx context.Context, queue string) {
	body := bytes.Repeat(marker(queue), 8)
	done := func(r client.Result) {
		if r.Outcome == client.OK {
			t.confirmed.Add(1)
		}
	}
	for ctx.Err() == nil {
		p, err := t.other.Producer(ctx, queue, client.ProducerOptions{Want: cluster.WantOf(t.o.replicas), Patience: -1})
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

// leaderDisk returns the disk of the measured queue's leader.
func (b *besideRun) leaderDisk(ctx context.Context) (*powercut.Disk, error) {
	leader, err := b.nodes.Leader(ctx, cluster.QueueName(0))
	return b.disks.List[leader.Node], err
}

// failing makes write-back of a queue's blocks fail. Each phase uses a new queue.
type failing struct{ noFault }

func (t *failing) apply(ctx context.Context, pair int) error {
	disk, err := t.leaderDisk(ctx)
	if err != nil {
		return err
	}
	disk.FailWrites(powercut.Fault{Pattern: marker(cluster.QueueName(pair + 1))})
	defer disk.Heal()
	if err := load.Pause(ctx, t.o.phase); err != nil {
		return err
	}
	if n := disk.Stats().Failed; n <= pair {
		return fmt.Errorf("the fault had no effect: only %d writes failed", n)
	}
	return nil
}

// stalled keeps a queue's blocks from reaching the disk.
type stalled struct{ noFault }

func (t *stalled) apply(ctx context.Context, _ int) error {
	disk, err := t.leaderDisk(ctx)
	if err != nil {
		return err
	}
	disk.HoldWrites(marker(cluster.QueueName(1)))
	defer disk.Heal()
	flushed := min(time.Second, t.o.phase/2) // time for earlier writes to be flushed
	if err := load.Pause(ctx, flushed); err != nil {
		return err
	}
	during, err := load.Count(ctx, t.o.phase-flushed, 0, t.confirmed.Load)
	if during.Messages > 0 && t.o.replicas == 1 {
		return fmt.Errorf("the fault had no effect: %d messages were confirmed during the stall", during.Messages)
	}
	return err
}

// awaitRecovery waits until the queue confirms messages again.
func (t *stalled) awaitRecovery(ctx context.Context) error {
	const timeout = 30 * time.Second
	before := t.confirmed.Load()
	return t.nodes.Await(ctx, timeout, func() error {
		if t.confirmed.Load() == before {
			return fmt.Errorf("the queue confirmed no message within %v after the stall ended", timeout)
		}
		return nil
	})
}

// pollEvery is the interval of a monitoring agent.
const pollEvery = 5 * time.Second

// polled lists all queues through RabbitMQ's management API. Only one of the other queues has traffic.
type polled struct {
	noFault
	body bytes.Buffer // of the latest response
}

func (t *polled) start(ctx context.Context) error {
	t.background.Go(func() { t.publish(ctx, cluster.QueueName(1)) })
	return t.poll(ctx) // the first poll takes two samples, and grows the buffer
}

func (t *polled) apply(ctx context.Context, _ int) error {
	for end := time.Now().Add(t.o.phase); time.Now().Before(end); {
		next := time.Now().Add(pollEvery)
		if err := t.poll(ctx); err != nil {
			return err
		}
		if err := load.Pause(ctx, min(time.Until(next), time.Until(end))); err != nil {
			return err
		}
	}
	return nil
}

// poll fails unless the list has the counts of every queue.
func (t *polled) poll(ctx context.Context) error {
	began := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, t.nodes.Nodes[0].Admin+"/api/queues", nil)
	if err != nil {
		return err
	}
	req.SetBasicAuth("guest", "guest")
	response, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }() // it has been read
	t.body.Reset()
	if _, err := t.body.ReadFrom(response.Body); err != nil {
		return err
	}
	if n := bytes.Count(t.body.Bytes(), []byte(`"messages_ready":`)); n != t.o.queues {
		return fmt.Errorf("the list has the counts of %d of %d queues: %s %.200s", n, t.o.queues, response.Status, &t.body)
	}
	t.run.Announce(fmt.Sprintf("a poll of %s took %.2f s", report.SizeName(int64(t.body.Len())),
		time.Since(began).Seconds()))
	return nil
}

// searched reads every message of the other queue in a search for the last one. The phase lasts as long as that takes.
type searched struct{ noFault }

const searchedBytes = 256

var needle = []byte("order 4711")

func (t *searched) start(ctx context.Context) error {
	fill := func(count int, body []byte) error {
		return testbed.PublishAll(ctx, t.other, cluster.QueueName(1), cluster.WantOf(t.o.replicas),
			testbed.Repeated(count, body))
	}
	if err := fill(t.o.messages-1, bytes.Repeat([]byte("order 12"), searchedBytes/8)); err != nil {
		return err
	}
	if err := fill(1, needle); err != nil {
		return err
	}
	return t.noFault.start(ctx)
}

func (t *searched) apply(ctx context.Context, _ int) error {
	began, query := time.Now(), status.SearchQuery{Contains: needle, End: uint64(t.o.messages)}
	var found []uint64
	for done := false; !done; {
		r, err := t.nodes.Admins[0].Search(ctx, cluster.QueueName(1), query)
		if err != nil {
			return err
		}
		found, done, query.From = append(found, r.Offsets...), r.Done, r.Next
	}
	if len(found) != 1 || found[0] != query.End-1 {
		return fmt.Errorf("the search has found the offsets %v", found)
	}
	t.run.Announce(fmt.Sprintf("a search through %d messages took %.1f s", t.o.messages, time.Since(began).Seconds()))
	return nil
}
