package registry

import (
	"context"
	"errors"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
)

const (
	// LeaderTimeout is how long a request waits for the control group to have a leader.
	LeaderTimeout = 5 * time.Second
	// RetryInterval is the wait before a request to the leader is repeated, unless the leader changes sooner.
	RetryInterval = 250 * time.Millisecond
	// CommitTimeout is how long a change may take to commit. After that its outcome is indeterminate.
	CommitTimeout = 10 * time.Second
	// attemptsTimeout is the time after which a change is not sent to yet another leader.
	attemptsTimeout = 2 * CommitTimeout
)

// ErrNotLeader means that a command is in no log, and may be sent to another node.
var ErrNotLeader = errors.New("this node does not lead the control group; nothing was changed")

// NotCommitted returns the error of a change that certainly had no effect.
func NotCommitted(detail string) error { return &wire.Error{Code: wire.NotCommitted, Detail: detail} }

// Indeterminate returns the error of a change that may still take effect.
func Indeterminate(detail string) error {
	return &wire.Error{Code: wire.MutationIndeterminate, Detail: detail}
}

// Forwarder sends an encoded command to another node. It returns ErrNotLeader if that node does not lead either.
type Forwarder func(ctx context.Context, leader raftstore.NodeID, command []byte) (control.Result, error)

// AwaitAllowed waits for AllowChanges, for at most LeaderTimeout. Its error says why the node does not serve yet.
func (r *Registry) AwaitAllowed(ctx context.Context) *wire.Error {
	if wait.Closed(r.allowed) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, LeaderTimeout)
	defer cancel()
	if wait.For(ctx, r.allowed) {
		return nil
	}
	return &wire.Error{Code: wire.NotReady, Detail: "This node is new or has the data of an earlier release, and has " +
		"not reached a majority of its cluster yet. Start the other nodes with this build"}
}

// Propose puts a command into the control log, through whichever node leads, and waits until it is applied and
// durable. If the state refuses the command, the result says so. An error is NotCommitted or Indeterminate.
func (r *Registry) Propose(ctx context.Context, c control.Command) (control.Result, error) {
	if err := r.AwaitAllowed(ctx); err != nil {
		return control.Result{}, NotCommitted(err.Detail)
	}
	command := c.Append(nil)
	// Neither an attempt nor a pause of this process counts towards LeaderTimeout. One pause cannot use up
	// attemptsTimeout either.
	var waited, spent time.Duration
	for waited < LeaderTimeout {
		if spent >= attemptsTimeout {
			return control.Result{}, NotCommitted("No leader of the control group has lasted long enough to take the " +
				"change. Queues keep serving; check the nodes and their network, and try again")
		}
		attempted := time.Now()
		l, turnover := r.Leadership()
		result, err := control.Result{}, ErrNotLeader
		switch {
		case l.Leads || r.forward == nil:
			result, err = r.ProposeLocal(ctx, command)
		case l.Leader != 0:
			result, err = r.forward(ctx, l.Leader, command)
		}
		if !errors.Is(err, ErrNotLeader) {
			return result, err
		}
		began := time.Now()
		select {
		case <-turnover:
		case <-time.After(RetryInterval):
		case <-ctx.Done():
			return control.Result{}, NotCommitted(ctx.Err().Error())
		}
		waited += min(time.Since(began), RetryInterval)
		spent += min(time.Since(attempted), CommitTimeout)
	}
	return control.Result{}, NotCommitted("The control group has no leader that this node can reach: a majority " +
		"of its members is unavailable. Queues keep serving; try again when more nodes are up")
}

// ProposeLocal is Propose for an encoded command, without forwarding. It may also return ErrNotLeader.
func (r *Registry) ProposeLocal(ctx context.Context, command []byte) (control.Result, error) {
	c := &change{command: command, answer: make(chan error, 1)}
	r.mu.Lock()
	r.enqueue(c)
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, CommitTimeout)
	defer cancel()
	select {
	case err := <-c.answer:
		return c.result, err
	case <-ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changes.withdraw(c) {
		return control.Result{}, NotCommitted(WhyNoCommit(ctx.Err()))
	}
	return control.Result{}, Indeterminate(WhyNoCommit(ctx.Err()))
}

// WhyNoCommit returns the detail for the error that has ended the wait for a commit.
func WhyNoCommit(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "The control group did not commit in time, probably because a majority of its members is unavailable"
	}
	return "The wait for the commit ended: " + err.Error()
}

// ProposeLocked proposes a command of the reconciler without waiting. If it returns nil, the reconciler is later told
// that the command was applied or dropped. spawn starts the goroutine that forwards the command to another leader.
func (r *Registry) ProposeLocked(cmd control.Command, spawn func(func(context.Context))) error {
	switch {
	case r.leadership.Leads || r.forward == nil:
		r.enqueue(&change{command: cmd.Append(nil), own: &cmd})
	case r.leadership.Leader == 0:
		return ErrNotLeader
	default:
		spawn(func(ctx context.Context) {
			// The leader answers a Register that changes nothing without an entry, so none will be applied. That happens
			// when this node's copy of the registry is behind.
			if res, err := r.Propose(ctx, cmd); err != nil || cmd.Register != nil && !res.Changed {
				r.notify(func(rec *control.Reconciler) { rec.Dropped(cmd) })
			}
		})
	}
	return nil
}

// Appended implements raftstore.Machine.
func (r *Registry) Appended(tag uint64, t raftstore.Term, i raftstore.Index) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changes.appended(tag, t, i)
}

// Dropped implements raftstore.Machine.
func (r *Registry) Dropped(tag uint64, o raftstore.Outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.changes.dropped(tag); o.Kind == raftstore.Refused {
		r.finish(refusal(o.Err), c)
	} else {
		r.finish(Indeterminate(o.Err.Error()), c)
	}
	r.proposeWaiting()
}

// refusal translates the error of a proposal that the group did not take.
func refusal(err error) error {
	if _, ok := errors.AsType[*raftstore.NotLeaderError](err); ok {
		return ErrNotLeader
	}
	return NotCommitted(err.Error())
}

// enqueue adds a change after those that wait. The caller holds mu.
func (r *Registry) enqueue(c *change) {
	r.changes.push(c)
	r.proposeWaiting()
}

// proposeWaiting proposes as many waiting changes as may be in flight. The caller holds mu.
func (r *Registry) proposeWaiting() {
	for c := r.changes.next(r.leadership.Term); c != nil; c = r.changes.next(r.leadership.Term) {
		r.place(c)
		err := r.group.Propose(&raftstore.Batch{Tag: c.tag, Items: []raftstore.Item{{Command: c.command}}, Alone: true})
		if err != nil {
			r.finish(refusal(err), r.changes.dropped(c.tag))
		}
	}
}

// place adds to a command what only the leader knows: the placement of the queue that it creates. Queues whose
// creation is in flight count as existing. The caller holds mu.
func (r *Registry) place(c *change) {
	cmd, err := control.Decode(c.command)
	if err != nil || cmd.Mutation == nil || r.reconciler == nil {
		return // genesis is not a command, and does not decode
	}
	r.reconciler.Prepare(cmd.Mutation, r.state, r.changes.placements())
	c.want, c.command = cmd.Mutation.Want, cmd.Append(nil)
}

// finish tells the proposers of changes how they ended; nil means applied and durable. The caller holds mu.
func (r *Registry) finish(err error, changes ...*change) {
	for _, c := range changes {
		if err != nil && c.own != nil && r.reconciler != nil {
			r.reconciler.Dropped(*c.own)
			r.signal()
		}
		if c.answer != nil {
			c.answer <- err
		}
	}
}
