package exchange

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/nodecall"
)

// Registry is what Peers needs of a node's copy of the registry.
type Registry interface {
	Read(func(*control.State))
	ReadNewest(func(*control.State))
	AwaitIndex(ctx context.Context, index uint64) error
	Borrow(snapshot []byte) error
	Propose(context.Context, control.Command) (control.Result, error)
}

// PeersOptions connect Peers to their node. All are required.
type PeersOptions struct {
	Members     *nodecall.Members
	Registry    Registry
	Incarnation uint64 // of this process
	// CatchUp waits until the node's own registry has what the control leader has. It gives up after some seconds.
	CatchUp func(context.Context) bool
	// ReachesControlLeader reports whether the node is that leader, or has a link to it.
	ReachesControlLeader func() bool
	// Clock returns the node's wall clock, and ReadClock that of another node.
	Clock     func() time.Time
	ReadClock func(ctx context.Context, node uint64) (time.Time, error)
}

// Peers makes and serves the calls between the routers of a cluster.
type Peers struct {
	o          PeersOptions
	router     *Router
	keepers    keepers
	loanEnds   atomic.Pointer[time.Time] // see awaitBorrowers
	loanFailed atomic.Bool               // the last request for a loan got an error
}

var calls nodecall.Table[*Peers]

// NewWithPeers is NewRouter for a node. It sets those of the options that concern other routers.
func NewWithPeers(o Options, peers PeersOptions) (*Router, *Peers) {
	p := &Peers{o: peers}
	o.Read = peers.Registry.ReadNewest
	o.CatchUp = p.catchUpOrBorrow
	o.CutOff = p.mayMissBindings
	o.OthersAreMajority = p.othersAreMajority
	o.Note = p.noteCopies
	o.OtherKeepers = p.otherKeepers
	o.OldestKept = p.oldestKept
	p.router = NewRouter(o)
	calls.Register(peers.Members, p)
	return p.router, p
}

func (p *Peers) othersAreMajority() bool { return len(p.o.Members.All()) > 2 }

// IsCutOff reports whether other nodes may write notes that this one does not get. That takes a majority without it.
func (p *Peers) IsCutOff() bool { return !p.o.ReachesControlLeader() && p.othersAreMajority() }

var proposeCopyNote = nodecall.Declare(&calls, "copyNote",
	func(p *Peers, ctx context.Context, note control.CopyNote) (applied bool, _ error) {
		res, err := p.o.Registry.Propose(ctx, control.Command{CopyNote: &note})
		return res.Err == nil, err
	})

// noteCopies implements Options.Note. The link that has failed may be the one to the control leader. Another
// node then proposes the note.
func (p *Peers) noteCopies(ctx context.Context, note control.CopyNote) bool {
	note.Node = p.o.Members.Number()
	note.Incarnation = p.o.Incarnation
	proposer := p.o.Members.Number()
	if !p.o.ReachesControlLeader() {
		others := slices.DeleteFunc(p.o.Members.All(), func(n control.Node) bool { return !p.o.Members.Reaches(n.Number()) })
		if len(others) > 0 {
			proposer = others[rand.IntN(len(others))].Number()
		}
	}
	applied, err := proposeCopyNote.On(ctx, p.o.Members, proposer, note)
	return applied && err == nil
}
