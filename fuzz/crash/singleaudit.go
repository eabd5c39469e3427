package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/wal"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// audit pauses the workers and records the contents of every queue. The workers stay paused. It returns the number of
// messages in each queue, which is 0 for one that is being deleted.
func (r *single) audit(final bool) (map[checker.Queue]int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), workMax)
	defer cancel()
	if !r.clients.Pause(ctx) {
		return nil, errors.New("STUCK: a worker did not pause although the node is up")
	}
	if err := r.until(ctx, "clients are still connected", func() (bool, error) {
		s, err := r.node.API.Status(ctx)
		return err == nil && s.Counters.Connections == 0, err
	}); err != nil {
		return nil, err
	}
	c, err := r.cluster.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	held := make(map[checker.Queue]int)
	for _, s := range managedQueues {
		now, err := r.stableQueue(ctx, s.name, final)
		if err != nil {
			return nil, err
		}
		if now == nil {
			continue
		}
		p := checker.Queue{Name: s.name, UID: now.UID}
		if held[p] = 0; now.Deleting {
			continue
		}
		if held[p], err = r.auditOne(ctx, c, p, final); err != nil {
			return nil, err
		}
	}
	return held, r.history.Rotate()
}

// until polls a condition. what describes the state in which the condition is still false.
func (r *single) until(ctx context.Context, what string, so func() (bool, error)) error {
	for {
		ok, err := so()
		if err != nil || ok {
			return err
		}
		if !testbed.Sleep(ctx, 2*time.Millisecond) {
			return fmt.Errorf("STUCK: %s after %v", what, workMax)
		}
	}
}

// stableQueue waits until the queue of a name is ready or gone, and returns its resource or nil. Unless final, it also
// returns a queue that is being deleted.
func (r *single) stableQueue(ctx context.Context, name string, final bool) (now *checker.Resource, err error) {
	err = r.until(ctx, "queue "+name+" is neither ready nor gone", func() (_ bool, err error) {
		switch now, err = r.lookup(ctx, name); {
		case err != nil:
			return false, fmt.Errorf("look up queue %s: %w", name, err)
		case now == nil:
			return true, nil
		case now.Deleting:
			return !final, nil
		}
		return now.Observed == now.Generation, nil
	})
	return now, err
}

func (r *single) auditOne(ctx context.Context, c *client.Client, p checker.Queue, final bool) (int, error) {
	// Unsubscribe goes through the queue's log, so it returns after all earlier commands are applied.
	err := r.until(ctx, "queue "+p.Name+" is ready but does not accept clients", func() (bool, error) {
		err := c.Unsubscribe(ctx, p.Name, "nobody")
		if load.CodeOf(err) == wire.NotReady {
			return false, nil
		}
		return true, err
	})
	if err != nil {
		return 0, fmt.Errorf("audit of queue %s: %w", p.Name, err)
	}
	var counters *checker.Counters
	err = r.until(ctx, "queue "+p.Name+" still has consumers or unsettled deliveries", func() (bool, error) {
		q, err := r.node.API.Queue(ctx, p.Name)
		if err != nil {
			return false, err
		}
		if q.Live == nil {
			return false, fmt.Errorf("queue %s is not served", p.Name)
		}
		counters = load.Counters(q.Live)
		return q.Live.Unsettled == 0 && q.Live.Consumers == 0, nil
	})
	if err != nil {
		return 0, err
	}
	e, err := load.Peek(ctx, c, p)
	if err != nil {
		return 0, err
	}
	e.Counters, e.Final = counters, final
	r.history.Note(e)
	return len(e.Messages), nil
}

// last audits the queues and verifies the stopped node's files, both before and after draining the queues.
func (r *single) last() error {
	if err := r.start(false); err != nil {
		return err
	}
	held, err := r.audit(false)
	if err != nil {
		return err
	}
	if err := errors.Join(r.node.Stop(), r.verify(len(held))); err != nil {
		return err
	}
	if err := r.start(false); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), workMax)
	defer cancel()
	for p, n := range held {
		if err := r.drain(ctx, p, n); err != nil {
			return err
		}
	}
	if held, err = r.audit(true); err != nil {
		return err
	}
	return errors.Join(r.node.Stop(), r.verify(len(held)))
}

// verifyFiles runs `weida log verify` on the stopped or killed node, which must find no damage.
func (r *single) verifyFiles() (sum wal.Verified, err error) {
	out, err := exec.Command(r.cluster.Bin, "log", "verify", r.node.Dir, "-o", "json").CombinedOutput()
	if err != nil {
		return sum, fmt.Errorf("log verify: %w\n%s", err, out)
	}
	if err := json.Unmarshal(out, &sum); err != nil {
		return sum, fmt.Errorf("log verify: %w\n%s", err, out)
	}
	if sum.Damaged > 0 {
		return sum, fmt.Errorf("log verify: found damage but exited with status 0\n%s", out)
	}
	r.verified++
	return sum, nil
}

// verify verifies the files and checks that they hold the control group and the given number of queues.
func (r *single) verify(queues int) error {
	sum, err := r.verifyFiles()
	if err == nil && sum.Groups != queues+1 {
		err = fmt.Errorf("log verify: found %d groups, but the registry has %d queues: %+v", sum.Groups, queues, sum)
	}
	return err
}

// drain accepts the given number of messages from a queue that has no other consumer.
func (r *single) drain(ctx context.Context, q checker.Queue, count int) error {
	if count == 0 {
		return nil
	}
	c, err := r.cluster.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	a := &load.Attachment{
		History: r.history, Queue: q, Session: "drain", Exclusive: true,
		Options: client.ConsumerOptions{Subscription: "drain", Limit: uint64(count), Patience: -1},
	}
	return a.AcceptAll(ctx, ctx, c)
}
