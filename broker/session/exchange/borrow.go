package exchange

import (
	"context"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/internal/host/wait"
)

// A node that cannot reach the control leader borrows the registry of a node that can, and routes by that.

// borrowAfter is how long a node waits for a control leader whose link seems to be up.
const borrowAfter = RoutesAge / 2

// loan is the answer to a node that has a version of the registry.
type loan struct {
	Current  bool   `json:"current"`            // the lender has caught up with the control leader
	Snapshot []byte `json:"snapshot,omitempty"` // only if the lender has a later version
}

var lendRegistry = nodecall.Declare(&calls, "lendRegistry",
	func(p *Peers, ctx context.Context, version uint64) (l loan, _ error) {
		if l.Current = p.o.CatchUp(ctx); !l.Current {
			return l, nil
		}
		var encode func() []byte
		p.o.Registry.Read(func(s *control.State) {
			p.loanEnds.Store(new(time.Now().Add(RoutesAge)))
			if s.Version() > version {
				encode = s.Snapshotter()
			}
		})
		if encode != nil {
			l.Snapshot = encode()
		}
		return l, nil
	})

// awaitBorrowers waits until no node routes by what this one has lent so far. The node that has changed a binding may
// have no link to them.
func (p *Peers) awaitBorrowers(ctx context.Context) {
	if end := p.loanEnds.Load(); end != nil {
		wait.Sleep(ctx, time.Until(*end))
	}
}

// catchUpOrBorrow implements Options.CatchUp.
func (p *Peers) catchUpOrBorrow(ctx context.Context) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	delay := borrowAfter
	if !p.o.ReachesControlLeader() {
		delay = 0
	}
	var borrowed atomic.Bool
	timer := time.AfterFunc(delay, func() {
		nodecall.AskAll(p.o.Members.Others(), func(lender *control.Node) nodecall.None {
			if p.borrowFrom(ctx, lender.Number()) {
				borrowed.Store(true)
				cancel()
			}
			return nodecall.None{}
		})
	})
	defer timer.Stop()
	return p.o.CatchUp(ctx) || borrowed.Load()
}

// borrowFrom reports whether this node now has all that the control leader had at the time of the call.
func (p *Peers) borrowFrom(ctx context.Context, lender uint64) bool {
	var version uint64
	p.o.Registry.ReadNewest(func(s *control.State) { version = s.Version() })
	l, err := lendRegistry.On(ctx, p.o.Members, lender, version)
	if ctx.Err() == nil && p.o.Members.Reaches(lender) {
		p.loanFailed.Store(err != nil) // as for a snapshot that exceeds the size of a reply
	}
	return err == nil && l.Current && (l.Snapshot == nil || p.o.Registry.Borrow(l.Snapshot) == nil)
}

// mayMissBindings implements Options.CutOff. With links to a majority, the node reaches a lender if the
// control group has a leader.
func (p *Peers) mayMissBindings() bool {
	if !p.IsCutOff() {
		return false
	}
	others := p.o.Members.Others()
	lost := 0
	for i := range others {
		if !p.o.Members.Reaches(others[i].Number()) {
			lost++
		}
	}
	return 2*lost > len(others) || p.loanFailed.Load()
}

// AwaitOthers waits until the registry of every other node that answers has a version, or until ctx ends. A publish
// that follows a change of an exchange is then routed by that change, whichever node receives it.
func (p *Peers) AwaitOthers(ctx context.Context, version uint64) {
	nodecall.AskAll(p.o.Members.Others(), func(node *control.Node) nodecall.None {
		if !p.o.Members.Reaches(node.Number()) {
			return nodecall.None{}
		}
		if _, err := awaitApplied.On(ctx, p.o.Members, node.Number(), version); err != nil {
			p.router.o.Dir.Log.Debug("a node has not confirmed a change of an exchange", "node", node.Metadata.Name, "err", err)
		}
		return nodecall.None{}
	})
}

// appliedWait is how long a node waits for its registry to have a change.
const appliedWait = 2 * time.Second

var awaitApplied = nodecall.Declare(&calls, "applied",
	func(p *Peers, ctx context.Context, index uint64) (nodecall.None, error) {
		ctx, cancel := context.WithTimeout(ctx, appliedWait)
		defer cancel()
		err := p.o.Registry.AwaitIndex(ctx, index)
		p.awaitBorrowers(ctx)
		return nodecall.None{}, err
	})
