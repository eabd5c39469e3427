package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/lists"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// silenceMax is how long an audit waits for a queue's next message.
const silenceMax = 10 * time.Second

// audit is step 2. It returns why queues could not be listed this time.
//
// It ends with a poll, so that the record also shows the faults during the audit.
func (r *run) audit(ctx context.Context, w *watcher) (obstacles []string) {
	deadline := time.Now().Add(r.options.Timeout)
	failures := slices.Repeat([]error{errors.New("the check was interrupted")}, len(r.plan.Queues))
	for {
		state, via := w.next(ctx)
		if state == nil {
			break
		}
		absent, last := state.absent(), time.Now().After(deadline)
		if absent == "" && !slices.ContainsFunc(failures, isOpen) {
			break
		}
		if absent != "" && !last {
			r.Progress.Show("waiting for %v more: %s", time.Until(deadline).Round(time.Second), absent)
			continue
		}
		r.Progress.Show("reading the queues")
		var listing sync.WaitGroup
		for i, q := range r.plan.Queues {
			if isOpen(failures[i]) {
				listing.Go(func() { failures[i] = r.auditQueue(ctx, via, q, state, i) })
			}
		}
		listing.Wait()
		if last {
			w.next(ctx)
			break
		}
	}
	for i, err := range failures {
		if isOpen(err) {
			obstacles = append(obstacles, fmt.Sprintf("queue %s: %s", r.plan.Queues[i].Name, wording.Error(err)))
		} else if err != nil {
			r.record.add(note{Unreadable: &remark{Queue: r.plan.Queues[i].Name, Text: err.Error()}})
		}
	}
	return obstacles
}

var (
	errDeleted = errors.New("it has been deleted, or restored from a backup")
	errLeft    = errors.New("its node has left the cluster, or has been replaced")
)

// isOpen reports whether a queue's audit is worth another attempt.
func isOpen(err error) bool {
	return err != nil && !errors.Is(err, errDeleted) && !errors.Is(err, errLeft)
}

// absent says what keeps the cluster from being audited, or returns "".
func (p *poll) absent() string {
	if p.Queues == nil {
		return "no node answers"
	}
	for _, x := range p.replicas() {
		if hasLeft(x) {
			continue
		}
		if !x.Answers {
			return fmt.Sprintf("node %s does not answer", x.Node)
		}
		if !x.Serves && !lacksFlushed(x) && x.Trouble != status.ReasonDiverged {
			return fmt.Sprintf("a replica on %s does not serve; `%s status` says why", x.Node, wording.Self())
		}
	}
	return ""
}

// auditQueue records the messages of the queue number i. A queue that has lost its only replica has none.
func (r *run) auditQueue(ctx context.Context, via *adminclient.Client, q queue, state *poll, i int) error {
	if state.Queues == nil {
		return errors.New(state.absent())
	}
	replicas := state.Queues[i]
	switch answering := lists.Count(replicas, func(x status.NodeReplica) bool { return x.Answers }); {
	case len(replicas) == 0:
		return r.auditGone(ctx, via, q)
	case q.Replicas == 1 && hasLeft(replicas[0]):
		return errLeft
	case answering <= len(replicas)/2:
		return errors.New("too few of its nodes answer")
	case q.Replicas == 1 && lacksFlushed(replicas[0]):
		r.history.Note(&checker.Audit{Queue: q.Queue})
		return nil
	}
	messages, unread, err := r.list(ctx, q)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	if unread > 0 && !hasFoundDamage(ctx, via, q) {
		return fmt.Errorf("its leader cannot read %s from its disk; that node's log has the error",
			wording.Amount(unread, "message"))
	}
	shown, err := via.Queue(ctx, q.Name)
	if err != nil {
		return err
	}
	if shown.Live == nil || shown.Live.Present() != uint64(len(messages)) {
		return errors.New("it has changed while it was read")
	}
	if taken := shown.Live.Removed(); taken > 0 {
		r.record.add(note{Taken: &remark{Queue: q.Name, Count: taken}})
	}
	load.NoteLosses(r.history, q.Queue, shown.Live)
	r.history.Note(&checker.Audit{Queue: q.Queue, Messages: messages})
	return nil
}

// hasFoundDamage tells wrong data from a disk that fails to read.
func hasFoundDamage(ctx context.Context, via *adminclient.Client, q queue) bool {
	list, err := via.Replicas(ctx, q.Name)
	return err == nil && slices.ContainsFunc(list.Items, func(x status.NodeReplica) bool { return x.Damaged > 0 })
}

// auditGone tells a deletion from a loss. Only a registry that has lost entries has a lower version than before.
func (r *run) auditGone(ctx context.Context, via *adminclient.Client, q queue) error {
	list, version, err := via.QueuesWithPrefix(ctx, r.Prefix)
	switch {
	case err != nil:
		return err
	case slices.ContainsFunc(list, func(x status.Queue) bool { return q.is(x.Metadata) }):
		return errors.New("a node does not know it")
	case version > r.plan.Version,
		slices.ContainsFunc(list, func(x status.Queue) bool { return x.Metadata.Name == q.Name }):
		return errDeleted
	}
	r.record.add(note{Gone: q.Name})
	r.history.Note(&checker.Audit{Queue: q.Queue})
	return nil
}

// list reads all messages of a queue, and leaves them there. unread counts those whose bodies the leader could not
// read.
func (r *run) list(ctx context.Context, q queue) (messages []checker.Stored, unread uint64, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(silenceMax, func() { cancel(fmt.Errorf("it has sent nothing for %v", silenceMax)) })
	defer silent.Stop()
	for d, err := range r.Client.Peek(ctx, q.Name, client.PeekOptions{}) {
		var stored checker.Stored
		if err == nil {
			stored, err = read(d)
		}
		if d != nil && load.CodeOf(err) == wire.BodyDamaged {
			unread++
		} else if err != nil {
			return nil, 0, cmp.Or(context.Cause(ctx), err)
		}
		messages = append(messages, stored)
		silent.Reset(silenceMax)
	}
	return messages, unread, nil
}
