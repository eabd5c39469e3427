package verify

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/internal/lists"
	"weida/workload/checker/load"
)

const (
	pollEvery = time.Second
	// pollTimeout exceeds the time that a node waits for the others.
	pollTimeout = 3500 * time.Millisecond
	// lossPolls is the number of polls after which the data-loss events are read again. A queue shows only its last ones.
	lossPolls = 5
)

// poll is what the nodes have said about their replicas at one time. It is empty if no node has answered.
type poll struct {
	Queues [][]status.NodeReplica `json:"queues"` // in the order of the plan; empty for a queue that is gone
}

// replicas returns the replicas of all queues. p may be nil.
func (p *poll) replicas() []status.NodeReplica {
	if p == nil {
		return nil
	}
	return slices.Concat(p.Queues...)
}

// ask makes a poll through one node.
func (p *plan) ask(ctx context.Context, a *adminclient.Client) (*poll, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	result, failures := &poll{Queues: make([][]status.NodeReplica, len(p.Queues))}, make([]error, len(p.Queues))
	var asking sync.WaitGroup
	for i, q := range p.Queues {
		asking.Go(func() {
			list, err := a.Replicas(ctx, q.Name)
			if err == nil && q.is(list.Metadata) {
				result.Queues[i] = lists.Map(list.Items, p.named)
			} else if !isGone(err) {
				failures[i] = err
			}
		})
	}
	asking.Wait()
	if err := cmp.Or(failures...); err != nil {
		return nil, err
	}
	return result, nil
}

// named gives a node the name that it had at the start of the run. A later node may have the same name.
func (p *plan) named(x status.NodeReplica) status.NodeReplica {
	x.Node = cmp.Or(p.Nodes[x.Key], "new "+x.Node)
	x.Key = ""
	return x
}

// hasLeft reports whether a replica's node will never answer again.
func hasLeft(x status.NodeReplica) bool {
	return x.Trouble == status.ReasonPutBack || x.Trouble == status.ReasonRemoved
}

func isGone(err error) bool {
	refusal, ok := errors.AsType[*adminclient.Error](err)
	return ok && refusal.Code == wire.NoSuchResource && refusal.Cause != status.CauseUnknownPath
}

func refusesKey(err error) bool {
	unreachable, ok := errors.AsType[*endpoint.UnreachableError](err)
	return (ok && unreachable.TurnedAway()) || adminclient.HasCode(err, wire.NotAllowed)
}

// watcher records polls, and says which faults they show.
type watcher struct {
	*run
	nodes  []*adminclient.Client // one for each address; the first has answered last
	faults faultFinder
	stop   func()

	refused context.Context // ends when every node has refused the key
	giveUp  context.CancelCauseFunc

	begun  atomic.Int64 // polls
	mu     sync.Mutex
	latest *poll               // guarded by mu
	number int64               // guarded by mu; of latest, from 1
	via    *adminclient.Client // guarded by mu; the node that has answered latest
}

func (r *run) startWatcher() *watcher {
	w := &watcher{run: r, faults: faultFinder{plan: r.plan}}
	for _, address := range r.Admin.Addresses() {
		w.nodes = append(w.nodes, r.Admin.At(address))
	}
	w.refused, w.giveUp = context.WithCancelCause(context.Background())
	w.faults.report = func(f Fault) { r.Progress.Say("seen: %v", f) }
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for w.poll(ctx); wait.Sleep(ctx, pollEvery); {
			w.poll(ctx)
		}
	})
	w.stop = func() {
		cancel()
		running.Wait()
	}
	return w
}

// poll asks one node after the other, until one answers.
func (w *watcher) poll(ctx context.Context) {
	number, result := w.begun.Add(1), new(poll)
	var refusals []error
	for range w.nodes {
		answer, err := w.plan.ask(ctx, w.nodes[0])
		if ctx.Err() != nil {
			return
		}
		if refusesKey(err) {
			refusals = append(refusals, err)
		}
		if err == nil && (len(answer.replicas()) > 0 || result.Queues == nil) {
			result = answer
		}
		if len(result.replicas()) > 0 {
			break
		}
		w.nodes = append(w.nodes[1:], w.nodes[0])
	}
	if len(refusals) == len(w.nodes) {
		w.giveUp(refusals[0])
		return
	}
	w.record.add(note{Poll: result})
	w.faults.add(result)
	w.mu.Lock()
	w.latest = result
	w.number = number
	w.via = w.nodes[0]
	w.mu.Unlock()
	if number%lossPolls == 0 && result.Queues != nil {
		w.noteLosses(ctx)
	}
}

func (w *watcher) noteLosses(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, pollEvery)
	defer cancel()
	for _, q := range w.plan.Queues {
		if q.Durability != control.Written {
			continue
		}
		if shown, err := w.nodes[0].Queue(ctx, q.Name); err == nil && shown.Live != nil {
			load.NoteLosses(w.history, q.Queue, shown.Live)
		}
	}
}

// next waits for a poll that begins after the call, and returns it with the node that has answered. It returns nil if
// ctx ends first, or if the key is refused.
func (w *watcher) next(ctx context.Context) (*poll, *adminclient.Client) {
	for before := w.begun.Load(); wait.Sleep(ctx, 20*time.Millisecond) && w.refused.Err() == nil; {
		w.mu.Lock()
		latest, number, via := w.latest, w.number, w.via
		w.mu.Unlock()
		if number > before {
			return latest, via
		}
	}
	return nil, nil
}
