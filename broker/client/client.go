package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/wire"
)

// Options configure a Client. Addrs, Identity and Trust are required.
type Options struct {
	// Addrs are tried in order. Each is NAME:PORT or NAME. A NAME alone uses its _weida._udp SRV record, or else port
	// 7443. At most 8 resolved addresses are used.
	Addrs    []string
	Identity *endpoint.Identity // required
	Trust    *endpoint.Trust    // the trusted nodes; without Members, the client follows no redirect to another node
	// Members, if not nil, makes the client learn the cluster's members from the nodes that it trusts. It then trusts
	// their keys too and, unless Single is set, tries their addresses after Addrs. Connect sets it.
	Members *Members
	// Single makes the client use one node, which forwards streams to their queue's leader instead of redirecting.
	Single bool
	// OnBehalfOf, if not zero, makes the client act with the identity and the permissions of that key. A node honours it
	// only from a node's key, and refuses any other with wire.NotAllowed.
	OnBehalfOf endpoint.Fingerprint
	// Resolver looks up names. If nil, the system's resolver is used.
	Resolver Resolver
	// Jitter returns numbers in [0, 1) that scale the pauses between reconnects. If nil, they are random.
	Jitter func() float64
	// Lost, if not nil, is called when a producer or consumer has lost its stream and will try to reopen it for timeout.
	// It may be called concurrently, and must not block.
	Lost func(cause error, timeout time.Duration)
}

// Client has a connection to one node, and one to each other node that leads a queue it uses. It opens further
// connections to a node when it has more producers and consumers than one connection carries. A connection that has
// ended is replaced when it is next needed. The producers and consumers of a connection share one stream if the node
// allows that.
type Client struct {
	o       Options
	srv     srvOrder
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	open    sync.WaitGroup  // connections that have not ended
	windows *channel.Budget // of all channels
	shared  sharedProducers // of Publish

	absent  absences
	leaders leaderHints

	mu        sync.Mutex
	home      *link                                  // guarded by mu; used for queues with no known leader; may be nil
	links     map[endpoint.Fingerprint]*link         // guarded by mu; by node, including home
	dialLocks map[endpoint.Fingerprint]chan struct{} // guarded by mu; see lockDial
	extras    []*link                                // guarded by mu; opened because a link was full
	turn      int                                    // guarded by mu; index of the address that answered last
	closed    bool                                   // guarded by mu
}

// LostError reports a connection that ended while it was in use.
type LostError struct {
	Addr string
	Err  error
}

func (e *LostError) Error() string {
	return fmt.Sprintf("the connection to %s ended: %v; unanswered requests may or may not have been done; "+
		"connect again", e.Addr, e.Err)
}

// Unwrap returns the network's error.
func (e *LostError) Unwrap() error { return e.Err }

// ProtocolError reports that the broker violated the protocol. The stream has ended.
type ProtocolError struct{ Cause string }

func (e *ProtocolError) Error() string {
	return "client: protocol violation by the broker: " + e.Cause +
		"; unanswered requests may or may not have been done; use a client of the broker's version"
}

func protocolError(format string, args ...any) error {
	return &ProtocolError{fmt.Sprintf(format, args...)}
}

// frameError returns the error for a frame other than the expected ones: the broker's error or redirect, or else a
// *ProtocolError that says where the frame arrived.
func frameError(f wire.Frame, where string) error {
	switch f := f.(type) {
	case *wire.ErrorFrame:
		return &wire.Error{Code: f.Code, Detail: f.Detail}
	case *wire.Redirect:
		return f.AsError()
	}
	return protocolError("unexpected %v frame %s", f.Type(), where)
}

// hasCode reports whether err is a *wire.Error with one of the codes.
func hasCode(err error, codes ...wire.Code) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && slices.Contains(codes, e.Code)
}

// ErrClosed is returned by a closed Client, Producer or Consumer. The call had no effect.
var ErrClosed = errors.New("client: the client, producer or consumer is closed")

// Dial connects to the first address that answers. With several addresses, each gets 250 ms in the first round. The
// error is an *endpoint.UnreachableError or *endpoint.UntrustedError, or one for each address, joined.
func Dial(ctx context.Context, o Options) (*Client, error) {
	if len(o.Addrs) == 0 {
		return nil, &endpoint.UnreachableError{Addr: "(none)", Err: errors.New("no address was given")}
	}
	if o.Jitter == nil {
		o.Jitter = rand.Float64
	}
	if o.Resolver == nil {
		o.Resolver = net.DefaultResolver
	}
	lifetime, end := context.WithCancel(context.Background())
	c := &Client{
		o: o, ctx: lifetime, cancel: end, links: make(map[endpoint.Fingerprint]*link),
		leaders:   leaderHints{byQueue: make(map[string]leaderHint), steppedDown: make(map[string]stepDown)},
		dialLocks: make(map[endpoint.Fingerprint]chan struct{}), windows: channel.NewBudget(windowBudget),
	}
	l, _, err := c.connect(ctx)
	if err != nil {
		end()
		return nil, err
	}
	if o.Members != nil {
		c.startLearning(ctx, l)
	}
	return c, nil
}

// Close closes all connections, which ends the producers and consumers. Unanswered messages become indeterminate.
func (c *Client) Close() {
	c.cancel()
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.open.Wait()
}

// checkNames rejects a queue name or id that is too long for a frame.
func checkNames(queue, id string) error {
	if len(queue) > wire.QueueMax {
		return &wire.Error{Code: wire.UnknownQueue, Detail: fmt.Sprintf("The name exceeds %d bytes", wire.QueueMax)}
	}
	if len(id) > wire.IDMax {
		return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
			"The producer or subscription id has %d bytes; the limit is %d", len(id), wire.IDMax)}
	}
	return nil
}

// waitFor waits on cond, whose lock is held, until ready returns true, *failed is set or ctx ends.
func waitFor(ctx context.Context, cond *sync.Cond, failed *error, ready func() bool) error {
	if ready() {
		return nil
	}
	defer context.AfterFunc(ctx, func() {
		cond.L.Lock()
		defer cond.L.Unlock()
		cond.Broadcast()
	})()
	for !ready() {
		if err := cmp.Or(*failed, ctx.Err()); err != nil {
			return err
		}
		cond.Wait()
	}
	return nil
}
