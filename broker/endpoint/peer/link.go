package peer

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"weida/broker/endpoint"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// The two connections of a pair.
const (
	kindRaft = iota
	kindPayload
	kinds
)

var protocols = [kinds]string{kindRaft: endpoint.ALPNRaft, kindPayload: endpoint.ALPNPayload}

func kindOf(c *endpoint.Conn) int {
	if c.Protocol() == endpoint.ALPNPayload {
		return kindPayload
	}
	return kindRaft
}

// link is the state of this node's relation to one peer. It outlives the pairs of connections to that peer.
type link struct {
	links *Links
	id    raftstore.NodeID
	key   endpoint.Fingerprint
	dials bool // this side dials
	count counters

	ctx    context.Context // ends when the peer is removed or the Links close
	cancel context.CancelFunc
	wake   chan struct{} // capacity 1; asks for a new attempt at once
	hellos chan struct{} // semaphore for incoming handshakes

	pair atomic.Pointer[pair] // nil unless both connections are up; written under mu

	answered atomic.Bool // an attempt to greet the peer has ended since this process started

	mu       sync.Mutex
	node     Node                  // guarded by mu
	resolved []netip.AddrPort      // guarded by mu
	seenAt   string                // guarded by mu; the address of the peer's last announcement, until it is dialled
	seen     process               // guarded by mu; the last incarnation that completed a handshake
	attempt  uint64                // guarded by mu; the latest
	half     [kinds]*endpoint.Conn // guarded by mu; the connections of that attempt
	hello    [kinds]hello          // guarded by mu; the peer's hellos on them
	version  uint32                // guarded by mu; supported by the node, as of its last hello
	gone     bool                  // guarded by mu
	pending  []func()              // guarded by mu; pending notifications, in order

	notifying sync.Mutex // held while notifications run; taken before mu
}

func newLink(l *Links, n Node) *link {
	k := &link{
		links: l, id: n.ID, key: n.Fingerprint, dials: dialsFirst(l.o.Fingerprint, n.Fingerprint),
		wake: make(chan struct{}, 1), hellos: make(chan struct{}, hellosMax), node: n,
	}
	k.ctx, k.cancel = context.WithCancel(l.ctx)
	k.resolved = literal(n.Addresses)
	return k
}

// update applies a member's new addresses and identity. The caller calls notify after releasing Links.mu.
func (k *link) update(n Node) {
	k.mu.Lock()
	moved := !slices.Equal(k.node.Addresses, n.Addresses)
	k.node = n
	k.resolved = literal(n.Addresses)
	if n.Disk != [16]byte{} && k.seen.incarnation > 0 && n.Disk != k.seen.disk {
		k.seen = process{} // incarnations are counted per disk
		k.drop(OtherDisk)
	}
	if k.seen.incarnation > 0 {
		switch {
		case k.seen.incarnation < n.Incarnation:
			k.drop(OldIncarnation)
		case k.seen.incarnation == n.Incarnation && n.Nonce != [16]byte{} && k.seen.nonce != n.Nonce:
			k.drop(TwinIncarnation)
			k.seen = process{k.seen.disk, n.Incarnation, n.Nonce} // the linked process was not the registered one
		}
	}
	k.mu.Unlock()
	if moved {
		k.retryNow()
	}
}

// retryNow makes the link dial or announce itself at once.
func (k *link) retryNow() {
	wait.Notify(k.wake)
}

// addresses returns the peer's resolved addresses.
func (k *link) addresses() []netip.AddrPort {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.resolved
}

func (k *link) examine(h *hello) (Why, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return examine(h, &k.links.o, &k.node, k.seen)
}

// announced handles an announcement: it drops the connections of any other incarnation and dials the announced address.
// The incarnation counts as seen only after a full handshake, in which it checks that it is not a copy.
func (k *link) announced(h *hello, from string) {
	k.mu.Lock()
	k.seenAt = from
	if h.process != k.seen {
		k.drop(OldIncarnation)
	}
	k.mu.Unlock()
	k.notify()
	k.retryNow()
}

func (k *link) refusal(c *endpoint.Conn, why Why) error {
	return &RefusedError{Peer: k.key, Node: k.id, Addr: c.RemoteAddr().String(), Why: why}
}

// join adds a connection after its handshake. The second connection of an attempt completes the pair.
func (k *link) join(c *endpoint.Conn, h *hello) error {
	kind := kindOf(c)
	k.mu.Lock()
	why, bad := examine(h, &k.links.o, &k.node, k.seen)
	var outdated error
	if !bad {
		k.version = h.version(k.dials)
		outdated = k.outdatedLocked()
	}
	switch {
	case k.gone:
		why, bad = NotMember, true
		if k.links.ctx.Err() != nil {
			why = Stopping
		}
	case bad:
	case outdated != nil:
		k.mu.Unlock()
		// Malformed is the code that a node of version 1 explains as a difference of versions.
		return &RefusedError{Peer: k.key, Node: k.id, Addr: c.RemoteAddr().String(), Why: Malformed, Err: outdated}
	case h.process != k.seen: // a later incarnation replaces the earlier one
		k.drop(OldIncarnation)
		k.seen, k.attempt = h.process, h.attempt
	case h.attempt < k.attempt, h.attempt == k.attempt && k.half[kind] != nil:
		why, bad = Replaced, true
	case h.attempt > k.attempt:
		k.drop(Replaced)
		k.attempt = h.attempt
	}
	if bad {
		k.mu.Unlock()
		return k.refusal(c, why)
	}
	k.half[kind], k.hello[kind] = c, *h
	k.links.work.Go(func() { k.watch(c) })
	if k.half[kindRaft] != nil && k.half[kindPayload] != nil {
		k.up()
	}
	k.mu.Unlock()
	k.notify()
	return nil
}

// watch drops the pair when one of its connections ends.
func (k *link) watch(c *endpoint.Conn) {
	<-c.Context().Done()
	k.mu.Lock()
	if k.half[kindRaft] == c || k.half[kindPayload] == c {
		k.drop(Stopping)
	}
	k.mu.Unlock()
	k.notify()
}

// up creates the pair. The caller holds mu.
func (k *link) up() {
	p := newPair(k, k.half, k.hello)
	k.pair.Store(p)
	e := Event{Kind: Up, Node: k.id}
	if t := p.tunnel(); t != nil {
		e.Via = raftstore.NodeID(t.Via)
	}
	k.pending = append(k.pending, func() {
		k.links.o.Event(e)
		k.links.receiver.PeerUp(k.id, p.process.incarnation)
		p.start()
	})
}

// drop closes the connections of the last attempt, and their pair if there is one. The caller holds mu, and calls
// notify after releasing it.
func (k *link) drop(why Why) {
	var ended []*endpoint.Conn
	closeAll := func() {
		for _, c := range ended {
			refuse(c, why)
		}
	}
	for kind, c := range k.half {
		if c != nil {
			k.half[kind] = nil
			ended = append(ended, c)
		}
	}
	p := k.pair.Swap(nil)
	if p == nil {
		k.pending = append(k.pending, closeAll)
		return
	}
	k.pending = append(k.pending, func() {
		p.end()
		closeAll()
		k.links.receiver.PeerDown(k.id)
		k.links.o.Event(Event{Kind: Down, Node: k.id, Err: p.ended()})
		close(p.over)
	})
}

// notify runs the pending notifications in order.
func (k *link) notify() {
	k.notifying.Lock()
	defer k.notifying.Unlock()
	for {
		k.mu.Lock()
		if len(k.pending) == 0 {
			k.mu.Unlock()
			return
		}
		next := k.pending[0]
		k.pending[0] = nil
		k.pending = k.pending[1:]
		k.mu.Unlock()
		next()
	}
}

// end closes the link for good.
func (k *link) end(why Why) {
	k.mu.Lock()
	k.gone = true
	k.drop(why)
	k.mu.Unlock()
	k.cancel()
	k.notify()
}

// reject closes a connection whose handshake failed, and returns the reason.
func (k *link) reject(c *endpoint.Conn, err error) *RefusedError {
	var refused *RefusedError
	if !errors.As(err, &refused) {
		refused = &RefusedError{Peer: k.key, Node: k.id, Addr: c.RemoteAddr().String(), Why: Silent, Err: err}
		var format *formatError
		if k.links.isFromFencedDisk(err) {
			refused.Why = Recovered
		} else if why, remote := remoteReason(err); remote {
			refused.Why, refused.Remote = why, true
		} else if (&endpoint.UnreachableError{Err: err}).TurnedAway() { // refused during the TLS handshake
			refused.Why, refused.Remote = NotMember, true
		} else if errors.As(err, &format) {
			refused.Why = Malformed
		}
	}
	c.Refuse(uint64(refused.Why), k.links.refusalText(refused.Why))
	return refused
}

// reportRefused emits the events for a refusal, unless it is a transient one.
func (k *link) reportRefused(e *RefusedError) {
	switch e.Why {
	case DialBack, Replaced, Stopping, Renewed, Busy: // normal while links are set up
	default:
		k.count.refused.Add(1)
		k.links.o.Event(Event{Kind: Refused, Node: k.id, Err: e})
		if e.displaces() {
			k.reportDisplaced(&DisplacedError{
				By: k.id, Incarnation: k.links.o.Incarnation, Twin: e.Why == TwinIncarnation,
				OtherDisk: e.Why == OtherDisk,
			})
		}
	}
}

// refuse closes a connection with the reason as its code.
func refuse(c *endpoint.Conn, why Why) { c.Refuse(uint64(why), "") }
