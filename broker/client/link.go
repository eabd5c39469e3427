package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/transport"
)

// link is one connection to a node.
type link struct {
	conn       transport.Conn
	addr       string
	bodies     bodystream.Set
	slots      *bodySlots           // for the bodies that the client sends
	single     bool                 // its streams ask to be forwarded
	onBehalfOf endpoint.Fingerprint // zero unless its streams act for another key
	idle       *time.Timer          // closes an extra connection; nil for the others
	opened     atomic.Uint64        // counts the streams that the node has opened

	channels      *channel.Mux     // nil if the link opens streams instead of channels
	channelStream transport.Stream // carries them

	listed     context.Context // ends when the node has listed the members, or will not
	markListed context.CancelFunc

	mu      sync.Mutex
	users   int  // guarded by mu; streams that have not ended
	retired bool // guarded by mu; new streams use another link
}

func (l *link) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.users++
}

func (l *link) isRetired() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.retired
}

// finish records the end of a stream. A retired link closes with its last stream, which a stopping broker waits for.
func (l *link) finish() {
	l.mu.Lock()
	l.users--
	over := l.retired && l.users == 0
	if l.users == 0 && l.idle != nil {
		l.idle.Reset(extraIdle)
	}
	l.mu.Unlock()
	if over {
		l.conn.Close()
	}
}

const (
	// dialMax is how long one address may take to answer.
	dialMax = 5 * time.Second
	// dialFirst limits the first attempt on each of several addresses. The limit doubles each round.
	dialFirst = 250 * time.Millisecond
)

// connect returns the home connection, and dials one if it has ended. It tries the addresses in turn, until one answers
// or each has had dialMax.
func (c *Client) connect(ctx context.Context) (l *link, fresh bool, err error) {
	release, err := c.lockDial(ctx, endpoint.Fingerprint{})
	if err != nil {
		return nil, false, err
	}
	defer release()
	if l := c.liveHome(); l != nil {
		return l, false, nil
	}
	addrs, err := c.addresses(ctx)
	if err != nil {
		return nil, false, c.orClosed(err)
	}
	each := dialFirst
	if len(addrs) == 1 {
		each = dialMax // there is no other address to try
	}
	for ; ; each = min(2*each, dialMax) {
		l, err := c.dialAny(ctx, addrs, each)
		if err == nil || each == dialMax || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return l, true, err
		}
	}
}

// dialAny tries each address once, with the time limit each.
func (c *Client) dialAny(ctx context.Context, addrs []string, each time.Duration) (*link, error) {
	var errs []error
	for _, turn := range c.turns(addrs) {
		l, err := c.dialShared(ctx, addrs[turn], c.trust(), each, time.Now())
		if err == nil && c.setHome(l, turn) {
			return l, nil
		}
		if c.ctx.Err() != nil {
			return nil, ErrClosed
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	if len(errs) == 1 {
		return nil, errs[0]
	}
	return nil, errors.Join(errs...)
}

// connectAt returns the home connection if it is not in tried. Otherwise it dials addrs[turn] and makes that the home
// connection. It returns nil, nil if that is the address of the home connection, which was tried.
func (c *Client) connectAt(ctx context.Context, addrs []string, turn int, each time.Duration, tried map[*link]bool) (
	*link, error,
) {
	queued := time.Now()
	release, err := c.lockDial(ctx, endpoint.Fingerprint{})
	if err != nil {
		return nil, err
	}
	defer release()
	if l := c.liveHome(); l != nil && (!tried[l] || l.addr == addrs[turn]) {
		if tried[l] {
			return nil, nil
		}
		return l, nil
	}
	l, err := c.dialShared(ctx, addrs[turn], c.trust(), each, queued)
	if err != nil {
		return nil, c.orClosed(c.otherKey(addrs[turn], err))
	}
	if !c.setHome(l, turn) {
		return nil, ErrClosed
	}
	return l, nil
}

// connectNode returns a connection to one node, which must prove its key.
func (c *Client) connectNode(ctx context.Context, at nodeAt, each time.Duration) (l *link, fresh bool, err error) {
	queued := time.Now()
	release, err := c.lockDial(ctx, at.node)
	if err != nil {
		return nil, false, err
	}
	defer release()
	if l := c.liveLink(at.node); l != nil {
		return l, false, nil
	}
	trust := endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{at.node: endpoint.RoleNode})
	l, err = c.dialShared(ctx, at.addr, trust, each, queued)
	if err != nil {
		return nil, false, c.orClosed(c.otherKey(at.addr, err))
	}
	if !c.addLink(l) {
		return nil, false, ErrClosed
	}
	return l, true, nil
}

// orClosed returns ErrClosed if the client is closed, and otherwise err.
func (c *Client) orClosed(err error) error {
	if c.ctx.Err() != nil {
		return ErrClosed
	}
	return err
}

// lockDial allows one dial per node at a time. The zero fingerprint is the lock for the home connection.
func (c *Client) lockDial(ctx context.Context, node endpoint.Fingerprint) (release func(), err error) {
	c.mu.Lock()
	g := c.dialLocks[node]
	if g == nil {
		g = make(chan struct{}, 1)
		c.dialLocks[node] = g
	}
	c.mu.Unlock()
	select {
	case g <- struct{}{}:
		return func() { <-g }, nil
	case <-c.ctx.Done():
		return nil, ErrClosed
	case <-time.After(defaultTimeout): // each caller ahead may dial in vain for dialMax
		return nil, c.timedOut(defaultTimeout)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// timedOut returns the error for a wait in which no node answered.
func (c *Client) timedOut(waited time.Duration) error {
	return &endpoint.UnreachableError{Addr: strings.Join(c.o.Addrs, ", "), Err: noAnswer(waited)}
}

func noAnswer(waited time.Duration) error { return fmt.Errorf("no answer within %v", waited) }

func (c *Client) dial(ctx context.Context, addr string, trust *endpoint.Trust, each time.Duration) (*link, error) {
	ctx, cancel := context.WithTimeout(ctx, each)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	conn, err := c.dialConn(ctx, addr, trust)
	if err != nil {
		return nil, err
	}
	l := &link{conn: conn, addr: addr, slots: newBodySlots(conn), single: c.o.Single, onBehalfOf: c.o.OnBehalfOf}
	l.listed, l.markListed = context.WithCancel(conn.Context())
	c.startChannels(l)
	return l, nil
}

// dialConn connects over QUIC, unless the client is one of a node's own.
func (c *Client) dialConn(ctx context.Context, addr string, trust *endpoint.Trust) (transport.Conn, error) {
	if own, ok := c.o.Resolver.(transport.Dialer); ok {
		conn, err := own.Dial(ctx)
		if err != nil {
			return nil, &endpoint.UnreachableError{Addr: addr, Err: err}
		}
		return conn, nil
	}
	conn, err := endpoint.Dial(ctx, addr, endpoint.DialOptions{Identity: c.o.Identity, Trust: trust, LargeHeaders: true})
	if err != nil {
		return nil, err
	}
	return transport.QUIC(conn), nil
}

// liveHome returns the home connection, or nil if it has ended.
func (c *Client) liveHome() *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.home != nil && c.home.conn.Context().Err() == nil {
		return c.home
	}
	return nil
}

// liveLink returns the connection to node, or nil if it has ended.
func (c *Client) liveLink(node endpoint.Fingerprint) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.links[node]; l != nil && l.conn.Context().Err() == nil {
		return l
	}
	return nil
}

func (c *Client) lastTurn() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.turn
}

// setHome makes l the home connection. It returns false if the client is closed.
func (c *Client) setHome(l *link, turn int) bool {
	if !c.addLink(l) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.home, c.turn = l, turn
	return true
}

// addLink makes l the connection to its node. It returns false if the client is closed.
func (c *Client) addLink(l *link) bool {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		l.conn.Close()
		return false
	}
	old := c.links[l.conn.Peer()]
	c.links[l.conn.Peer()] = l
	c.serveLocked(l)
	if c.o.Members != nil {
		c.open.Go(func() { c.watchMembers(l) })
	}
	c.mu.Unlock()
	if old != nil {
		c.retire(old)
	}
	return true
}

// serveLocked serves a connection's channels and body streams, and watches its node, until the connection ends.
func (c *Client) serveLocked(l *link) {
	if l.channels != nil {
		c.open.Go(func() { c.serveChannels(l) })
	}
	c.open.Go(func() { c.closeWhenDown(l) })
	c.open.Go(func() {
		l.bodies.Serve(c.ctx, l.conn.AcceptUniStream)
		l.conn.Close()
		c.leave(l)
	})
}

// endedBy reports whether the connection has ended, given the error of one of its streams. A stream fails slightly
// before its connection's context ends, so endedBy waits for the context after a connection-level error.
func (l *link) endedBy(err error) bool {
	var closed *quic.ApplicationError
	var broken *quic.TransportError
	var silent *quic.IdleTimeoutError
	var reset *quic.StatelessResetError
	if errors.As(err, &closed) || errors.As(err, &broken) || errors.As(err, &silent) || errors.As(err, &reset) {
		<-l.conn.Context().Done()
	}
	return l.conn.Context().Err() != nil
}

// retire stops opening streams on l. Its open streams continue.
func (c *Client) retire(l *link) {
	c.mu.Lock()
	if c.home == l {
		c.home = nil
	}
	if c.links[l.conn.Peer()] == l {
		delete(c.links, l.conn.Peer())
	}
	c.mu.Unlock()
	l.mu.Lock()
	l.retired = true
	l.mu.Unlock()
	l.begin()
	l.finish()
}

// A node limits the streams or channels of a connection. When a connection is full, the client opens extra
// connections to the same address. It closes an extra connection that has been unused for a while.
const (
	// spareSlots stay unused, because the node frees a slot a little later than the client does.
	spareSlots = 4
	extraIdle  = 5 * time.Second
)

// reserve counts one more stream on a connection that is open and has a free slot. finish ends the reservation.
func (l *link) reserve(ctx context.Context) bool {
	slots := max(l.capacity(ctx)-spareSlots, 1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retired || l.users >= slots {
		return false
	}
	l.users++
	return true
}

// reserveAt reserves a stream on l, or on an extra connection to l's address if l is full.
func (c *Client) reserveAt(ctx context.Context, l *link) (*link, error) {
	if l.reserve(ctx) {
		return l, nil
	}
	if l.isRetired() {
		if newer := c.liveLink(l.conn.Peer()); newer != nil {
			return c.reserveAt(ctx, newer)
		}
		// The node has stopped since the caller chose l. A stream on l fails at once, while a dial would have to time out.
		l.begin()
		return l, nil
	}
	if extra := c.reserveExtra(ctx, l.addr); extra != nil {
		return extra, nil
	}
	release, err := c.lockDial(ctx, l.conn.Peer())
	if err != nil {
		return nil, err
	}
	defer release()
	if extra := c.reserveExtra(ctx, l.addr); extra != nil { // the previous holder of the dial lock dialed it
		return extra, nil
	}
	extra, err := c.dial(ctx, l.addr, c.trust(), dialMax)
	if err != nil {
		return nil, c.orClosed(c.otherKey(l.addr, err))
	}
	extra.users, extra.idle = 1, time.AfterFunc(extraIdle, extra.closeIfUnused)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		extra.conn.Close()
		return nil, ErrClosed
	}
	c.extras = append(c.extras, extra)
	c.serveLocked(extra)
	return extra, nil
}

func (c *Client) reserveExtra(ctx context.Context, addr string) *link {
	c.mu.Lock()
	c.extras = slices.DeleteFunc(c.extras, func(l *link) bool { return l.conn.Context().Err() != nil })
	extras := slices.Clone(c.extras)
	c.mu.Unlock()
	for _, l := range extras {
		if l.addr == addr && l.reserve(ctx) {
			return l
		}
	}
	return nil
}

func (l *link) closeIfUnused() {
	l.mu.Lock()
	unused := l.users == 0
	l.retired = l.retired || unused
	l.mu.Unlock()
	if unused {
		l.conn.Close()
	}
}
