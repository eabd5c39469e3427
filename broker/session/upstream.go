package session

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/endpoint"
	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
	"weida/internal/host/slowlock"
	"weida/internal/host/wait"
)

// upstreams are the connections to other nodes for one client connection. Its streams share them, so a client has the
// same stream limits at the leader as here.
type upstreams struct {
	identity *endpoint.Identity
	router   Router
	links    Links // may be nil

	mu     sync.Mutex
	nodes  map[endpoint.Fingerprint]*upstream // guarded by mu
	closed bool                               // guarded by mu
	work   sync.WaitGroup
}

// upstream is a connection to one node.
type upstream struct {
	mu     slowlock.Mutex // held while dialing
	conn   transport.Conn
	bodies *bodystream.Set

	failure atomic.Pointer[error] // of the last dial that ran to its end and failed
}

func newUpstreams(o *Options) *upstreams {
	return &upstreams{
		identity: o.Identity, router: o.Router, links: o.Links, nodes: make(map[endpoint.Fingerprint]*upstream),
	}
}

func (o *upstreams) get(node endpoint.Fingerprint) *upstream {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := o.nodes[node]
	if r == nil {
		r = new(upstream)
		o.nodes[node] = r
	}
	return r
}

// to returns the connection to a node of the cluster, and dials it if necessary. Streams that wait for a dial share
// its failure; otherwise each would wait for the timeouts of all before it.
func (o *upstreams) to(ctx context.Context, at *wire.Redirect, client endpoint.Fingerprint) (
	transport.Conn, *bodystream.Set, error,
) {
	key := endpoint.Fingerprint(at.Node)
	if !o.router.Member(key) {
		return nil, nil, &endpoint.UntrustedError{Peer: key, Wanted: "node"}
	}
	r := o.get(key)
	earlier := r.failure.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn != nil && r.conn.Context().Err() == nil {
		return r.conn, r.bodies, nil
	}
	if failure := r.failure.Load(); failure != earlier {
		return nil, nil, *failure
	}
	dialed, err := o.dial(ctx, at)
	if err != nil {
		if ctx.Err() == nil {
			r.failure.Store(&err)
		}
		return nil, nil, err
	}
	conn := transport.QUIC(dialed)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		conn.Close()
		return nil, nil, context.Canceled
	}
	bodies := new(bodystream.Set)
	o.work.Go(func() {
		bodies.Serve(conn.Context(), conn.AcceptUniStream)
		conn.Close()
	})
	if o.links != nil {
		o.work.Go(func() { watchUpstream(dialed, o.links, client) })
	}
	r.conn, r.bodies = conn, bodies
	return conn, bodies, nil
}

// nameDelay is how long the dial to a node's name waits for the dial to the address of its link.
const nameDelay = 100 * time.Millisecond

// dial connects to a node. If the node has a name, dial first tries the address of its link, because DNS may be away or
// out of date. It also tries the name, because a NAT may let only the link use that address.
func (o *upstreams) dial(ctx context.Context, at *wire.Redirect) (*endpoint.Conn, error) {
	options := endpoint.DialOptions{
		Identity: o.identity,
		Trust:    endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{at.Node: endpoint.RoleNode}),
	}
	if o.links != nil {
		if tunnel := o.links.Tunnel(at.Node); tunnel != nil {
			return tunnel.DialForwarding(ctx, options)
		}
	}
	var linked string
	if _, err := netip.ParseAddr(at.Host); err != nil && o.links != nil {
		linked = o.links.Address(at.Node)
	}
	if linked == "" {
		return endpoint.DialForwarding(ctx, at.Addr(), options)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	byLink := make(chan *endpoint.Conn, 1)
	go func() {
		conn, err := endpoint.DialForwarding(ctx, linked, options)
		if err == nil {
			cancel()
		}
		byLink <- conn
	}()
	wait.Sleep(ctx, nameDelay)
	byName, err := endpoint.DialForwarding(ctx, at.Addr(), options) // it fails at once if ctx has ended
	if err == nil {
		cancel()
	}
	conn := <-byLink
	if conn == nil {
		return byName, err
	}
	if byName != nil {
		byName.Close()
	}
	return conn, nil
}

// close closes the connections. All streams of the client must have ended. If the client is expected to resume
// elsewhere, the close says so too, because it may overtake the resets of the streams.
func (o *upstreams) close(resumes bool) {
	o.mu.Lock()
	o.closed = true
	for _, r := range o.nodes {
		if r.conn == nil { // no dial sets it once closed is set
			continue
		}
		if resumes {
			r.conn.Refuse(uint64(wire.ConnectionLost), "the client has left the node that forwards")
		}
		r.conn.Close()
	}
	o.mu.Unlock()
	o.work.Wait()
}
