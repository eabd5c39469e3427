//go:build system

package cluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/workload/checker/load"
)

// job is the body of a message whose handler takes a known time.
type job struct {
	Producer string
	Seq      uint64
	Takes    time.Duration
	Filler   int `json:",omitzero"` // bytes of compressible text after the line of JSON
}

func (j job) body() []byte {
	b, _ := json.Marshal(j) // it has only strings and numbers
	if j.Filler == 0 {
		return b
	}
	filler := make([]byte, j.Filler)
	_, _ = rand.NewChaCha8(sha256.Sum256(b)).Read(filler) // it cannot fail
	load.MakeCompressible(filler)
	return slices.Concat(b, []byte("\n"), filler)
}

func (j job) message() client.Message {
	b := j.body()
	if len(b) > wire.InlineMax {
		return client.Message{Body: bytes.NewReader(b), Length: int64(len(b))}
	}
	return client.Message{Bytes: b}
}

// parseJob returns the job of a body, after it has checked every byte.
func parseJob(body []byte) (j job, err error) {
	line, _, _ := bytes.Cut(body, []byte("\n"))
	if err = json.Unmarshal(line, &j); err == nil && !bytes.Equal(body, j.body()) {
		err = errors.New("it is not what was published")
	}
	return j, err
}

// jobQueue is a queue that allows one attempt, so a job that loses an attempt goes to the dead-letter queue. It records
// what its producers were told and what its handlers ran.
type jobQueue struct {
	t    *testing.T
	name string
	spec control.QueueSpec

	mu       sync.Mutex
	outcomes map[job]client.Outcome // guarded by mu
	runs     map[job]int            // guarded by mu
	problems int                    // guarded by mu
}

// deadJobs is the dead-letter queue of every jobQueue.
const deadJobs = "dead"

func (r *rig) newJobQueue(name string, ackTimeout time.Duration) *jobQueue {
	r.t.Helper()
	q := &jobQueue{t: r.t, name: name, outcomes: make(map[job]client.Outcome), runs: make(map[job]int)}
	q.spec = control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{
		MaxAttempts: 1, DeadLetterQueue: deadJobs, AckTimeout: control.Duration(ackTimeout),
	}}
	r.apply(deadJobs, control.QueueSpec{Replicas: 3})
	r.apply(name, q.spec)
	return q
}

// fail reports the first few problems of a queue.
func (q *jobQueue) fail(format string, args ...any) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.failLocked(format, args...)
}

func (q *jobQueue) failLocked(format string, args ...any) {
	if q.problems++; q.problems <= 5 {
		q.t.Errorf("%s %s: %s", clock(time.Now()), q.name, fmt.Sprintf(format, args...))
	}
}

// clock formats a time like the nodes' logs.
func clock(t time.Time) string { return t.Format("15:04:05.000") }

func (q *jobQueue) published(j job, o client.Outcome) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.outcomes[j] = o
}

// run is the handler of every worker.
func (q *jobQueue) run(ctx context.Context, body []byte, attempt uint64) error {
	j, err := parseJob(body)
	if err != nil {
		q.fail("the body %.200q: %v", body, err)
		return err
	}
	q.mu.Lock()
	q.runs[j]++
	if q.runs[j] > 1 || attempt != 1 {
		q.failLocked("%+v begins run %d, as attempt %d", j, q.runs[j], attempt)
	}
	q.mu.Unlock()
	if !testbed.Sleep(ctx, j.Takes) {
		q.fail("the handler of %+v was cancelled: %v", j, context.Cause(ctx))
	}
	return ctx.Err()
}

// startJob publishes a job, and waits until its handler has begun.
func (r *rig) startJob(c *client.Client, q *jobQueue, j job) {
	r.t.Helper()
	_, err := c.Publish(r.ctx, q.name, j.body())
	r.must(err)
	q.published(j, client.OK)
	r.within(hang, fmt.Sprintf("%+v begins", j), func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.runs[j] == 0 {
			return errors.New("it has not")
		}
		return nil
	})
}

// checkJobs waits until the queue is empty. Each stored job must have run once, and have been accepted. It returns how
// many ran, and how many publishes were indeterminate.
func (r *rig) checkJobs(q *jobQueue) (ran, indeterminate int) {
	r.t.Helper()
	var live status.Live
	r.awaitLive(q.name, "is empty", func(l status.Live) bool {
		live = l
		return l.Present() == 0 || r.t.Failed() && l.Consumers == 0
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	for j, outcome := range q.outcomes {
		if outcome == client.Indeterminate {
			indeterminate++
		} else if stored := outcome != client.Refused; stored != (q.runs[j] > 0) {
			q.failLocked("%+v ended as %s, and ran %d times", j, outcome, q.runs[j])
		}
	}
	if n := uint64(len(q.runs)); live.In != n || live.Accepted != n || live.Removed() != n {
		q.t.Errorf("%s: %d jobs ran, and the queue counts %+v", q.name, n, live)
	}
	return len(q.runs), indeterminate
}

// A worker handles a queue's jobs until ctx ends, and then stops in order. It returns an error if it ends for any other
// reason.
type worker func(ctx context.Context, c *client.Client, q *jobQueue) error

func (q *jobQueue) handle(ctx context.Context, j client.Job) error {
	return q.run(ctx, j.Body, j.Attempt)
}

func byWork(ctx context.Context, c *client.Client, q *jobQueue) error {
	return unlessCanceled(c.Work(ctx, q.name, q.handle))
}

func byWorkWith(ctx context.Context, c *client.Client, q *jobQueue) error {
	return unlessCanceled(c.WorkWith(ctx, q.name, client.WorkOptions{Concurrency: 4}, q.handle))
}

func unlessCanceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// byConsumer fetches many jobs ahead, and runs one at a time.
func byConsumer(ctx context.Context, c *client.Client, q *jobQueue) error {
	finishing := context.WithoutCancel(ctx)
	k, err := c.Consumer(finishing, q.name, client.ConsumerOptions{Credit: 1000})
	if err != nil {
		return err
	}
	defer k.Close()
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		body, err := io.ReadAll(d.Body())
		if err := errors.Join(err, q.run(finishing, body, d.Attempt), d.Accept(finishing)); err != nil {
			return err
		}
	}
	stale, err := k.Flush(finishing)
	if len(stale) > 0 {
		return fmt.Errorf("%d accepts had no effect: %w", len(stale), stale[0].Err)
	}
	return err
}

// A publisher sends each job of a channel, and reports its result. It returns an error if it cannot go on.
type publisher func(ctx context.Context, c *client.Client, q *jobQueue, jobs <-chan job, done reporter) error

type reporter func(job, client.Result)

// byProducer does not wait for a result before it sends the next job.
func byProducer(id string) publisher {
	return func(ctx context.Context, c *client.Client, q *jobQueue, jobs <-chan job, done reporter) error {
		p, err := c.Producer(ctx, q.name, client.ProducerOptions{ID: id, Want: wire.Stored(wire.Flushed)})
		if err != nil {
			return err
		}
		for j := range jobs {
			if err := p.Send(ctx, j.message(), func(r client.Result) { done(j, r) }); err != nil {
				return err
			}
		}
		return p.Close(ctx)
	}
}

func byPublish(ctx context.Context, c *client.Client, q *jobQueue, jobs <-chan job, done reporter) error {
	for j := range jobs {
		began := time.Now()
		r, _ := c.Publish(ctx, q.name, j.body()) // the result has the error
		r.Latency = time.Since(began)
		done(j, r)
	}
	return nil
}
