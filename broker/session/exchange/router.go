package exchange

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/broker/wire"
	"weida/broker/wire/copies"
)

// Options connect a Router to its node. All are required.
type Options struct {
	// Read calls its argument with the node's registry, or with a later one that it has borrowed. Its calls
	// exclude each other.
	Read func(func(*control.State))
	// CatchUp waits until that registry has what the control leader has. It gives up after some seconds.
	CatchUp func(context.Context) bool
	// CutOff reports whether bindings may change without this node, while CatchUp fails.
	CutOff func() bool
	// OthersAreMajority reports whether the control group can commit without this node.
	OthersAreMajority func() bool
	// Dir is for OutdatedFile and for the node's log.
	Dir datadir.Dir
	// AwaitQueue waits while only a borrowed registry has the queue with a uid. The node cannot find that queue yet.
	AwaitQueue func(ctx context.Context, uid uint64) error
	// OwnUIDs returns the uid above which AwaitQueue waits, or math.MaxUint64.
	OwnUIDs func() uint64
	// Dial returns a client of this node that may publish to every queue.
	Dial func(context.Context) (*client.Client, error)
	// Down reports whether another node, named by its fingerprint, is unreachable although most nodes are not.
	Down func(fingerprint string) bool
	// ReportMissed tells the node of the exclusive queue with a uid that it has missed a copy. It returns false if it
	// has to be called again.
	ReportMissed func(ctx context.Context, uid uint64) bool
	// Note writes or clears a note in the control log, in the name of this process. It returns false if it has to be
	// called again.
	Note func(context.Context, control.CopyNote) bool
	// OtherKeepers returns the numbers of the other nodes that have a note for the queue with a uid.
	OtherKeepers func(uid uint64) []uint64
	// OldestKept calls Router.OldestKept on the node with a number. The result is by this node's clock. It may be late
	// by the delay of the network, and is early only for a second after a step of
	// that node's clock.
	OldestKept func(ctx context.Context, node, uid uint64) (time.Time, error)
	// KeptMax limits the bytes of the copies that are confirmed while their exclusive queues are absent.
	KeptMax int
	// Node is the node's key. It is part of the producer id of a Sender.
	Node [32]byte
	// Fingerprint is that key as the registry has it.
	Fingerprint string
}

// Router holds what the publishers of a node share. Its methods may be called from any goroutine.
type Router struct {
	o           Options
	ctx         context.Context // ends with Close
	cancel      context.CancelFunc
	spawning    sync.Mutex // orders cancel and running.Go
	running     sync.WaitGroup
	follower    follower
	outdated    outdated
	waker       waker
	slots       chan struct{} // see takeSlot
	finder      finder        // of all senders; used only within o.Read
	stopped     atomic.Uint64 // messages that were refused with ErrStopped
	unconfirmed atomic.Uint64 // messages that were refused because the bindings may be old
	tooLarge    sizeRefusals
	keeper      keeper
	producer    string // see keyOf

	dialing sync.Mutex
	client  *client.Client // guarded by dialing; nil until the first copy

	mu      sync.Mutex
	targets map[targetKey]*target // guarded by mu
}

// NewRouter returns a router. The caller must close it.
func NewRouter(o Options) *Router {
	r := &Router{o: o, targets: make(map[targetKey]*target), slots: make(chan struct{}, slotsMax)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.outdated.router = r
	r.follower = follower{
		ctx: r.ctx, catchUp: o.CatchUp, spawn: r.spawn, failed: r.outdated.saveIfCutOff, reached: r.outdated.report,
	}
	r.producer = copies.ProducerID(0, o.Node, "exclusive")
	r.keeper = keeper{router: r, waiting: make(map[string]map[messageCopy]struct{}), absent: make(map[uint64]*absence)}
	r.keeper.held = make(map[uint64]int)
	r.tooLarge.added = make(chan struct{}, 1)
	r.waker = waker{spawn: r.spawn, yield: runtime.Gosched}
	return r
}

// Close gives the remaining copies their results. Later ones are refused.
func (r *Router) Close() {
	r.spawning.Lock()
	r.cancel()
	r.spawning.Unlock()
	r.running.Wait()
	r.dialing.Lock()
	defer r.dialing.Unlock()
	if r.client != nil {
		r.client.Close()
	}
}

// Stopped returns how many messages were refused with ErrStopped.
func (r *Router) Stopped() uint64 { return r.stopped.Load() }

// Outdated returns how many messages were refused because the bindings may be old.
func (r *Router) Outdated() uint64 { return r.unconfirmed.Load() }

// refuse counts the refusal of a message as a whole, and returns it.
func (r *Router) refuse(why *wire.Error) *wire.Error {
	switch why {
	case ErrStopped:
		r.stopped.Add(1)
	case ErrOutdated, errOutdatedRetry:
		r.unconfirmed.Add(1)
	}
	return why
}

// spawn runs a function that ends with the router. Close waits for it, unless Close came first.
func (r *Router) spawn(f func()) {
	r.spawning.Lock()
	defer r.spawning.Unlock()
	if r.ctx.Err() == nil {
		r.running.Go(f)
	} else {
		go f()
	}
}

func (r *Router) dial(ctx context.Context) (_ *client.Client, err error) {
	r.dialing.Lock()
	defer r.dialing.Unlock()
	if r.client == nil {
		r.client, err = r.o.Dial(ctx)
	}
	return r.client, err
}

// send gives a copy to its target, and reports whether it had to start one.
func (r *Router) send(c messageCopy) (started bool) {
	if c.queue().isExclusive() && !r.keeper.add(c) {
		return false
	}
	for key := r.keyOf(c); ; {
		r.mu.Lock()
		t := r.targets[key]
		if t == nil {
			t, started = newTarget(r, key, c), true
			r.targets[key] = t
			r.spawn(t.run)
		}
		r.mu.Unlock()
		if t.add(c) {
			return started
		}
		r.forget(t)
	}
}

// forget removes a target that has ended.
func (r *Router) forget(t *target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.targets[t.key] == t {
		delete(r.targets, t.key)
	}
}

// restoring reports whether the registry says that a queue takes no copies until a restore has loaded it.
func (r *Router) restoring(uid uint64) (restoring bool) {
	r.o.Read(func(s *control.State) {
		q, ok := s.QueueOf(uid)
		restoring = ok && q.Spec.Restoring && q.Metadata.DeletionTimestamp == 0
	})
	return restoring
}

// deleted reports whether the registry says that a queue is gone or being deleted.
func (r *Router) deleted(uid uint64) (deleted bool) {
	r.o.Read(func(s *control.State) {
		q, ok := s.QueueOf(uid)
		deleted = !ok || q.Metadata.DeletionTimestamp != 0
	})
	return deleted
}
