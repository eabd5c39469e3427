package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/retry"
)

const (
	// HopsMax is how many redirects one operation follows.
	HopsMax = 2
	// leaderTry is how long a presumed leader may take to answer before other nodes are tried.
	leaderTry = 2 * time.Second
)

// nodeAt is a node's address and the key that it must prove.
type nodeAt struct {
	addr string
	node endpoint.Fingerprint
}

// do runs f on a connection to the queue's leader, following redirects. It retries once in two cases: the connection
// was already dead and f is idempotent or sent nothing; or the leader changed and f is idempotent.
func (c *Client) do(ctx context.Context, queue string, idempotent bool, f func(*link) error) error {
	return c.doWithin(ctx, queue, idempotent, leaderTry, f)
}

// doWithin is do with a time limit for each dial of a presumed leader.
func (c *Client) doWithin(
	ctx context.Context, queue string, idempotent bool, each time.Duration, f func(*link) error,
) error {
	l, fresh, err := c.start(ctx, queue, each)
	if err != nil {
		return err
	}
	l, fresh, err = c.follow(ctx, queue, l, fresh, each, f)
	if err == nil || l == nil || ctx.Err() != nil ||
		!(idempotent && c.leaderChanged(err)) && !l.wasDead(err, fresh, idempotent) {
		return err
	}
	c.leaders.forget(queue, l.conn.Peer())
	if l, fresh, err = c.start(ctx, queue, each); err != nil {
		return err
	}
	_, _, err = c.follow(ctx, queue, l, fresh, each, f)
	return err
}

// leaderChanged reports whether a request failed on a leader change, with no redirect to follow.
func (c *Client) leaderChanged(err error) bool {
	return retry.Is(err, retry.Deposed|retry.ForwardBroken) || c.o.Single && retry.Is(err, retry.Redirected)
}

// wasDead reports whether an existing connection had ended unnoticed, and the request may be repeated on another.
func (l *link) wasDead(err error, fresh, idempotent bool) bool {
	var unsent *endpoint.UnreachableError
	return !fresh && (idempotent || errors.As(err, &unsent)) && l.endedBy(err)
}

// start returns the connection to try first: to the known leader if it answers, otherwise the home connection.
func (c *Client) start(ctx context.Context, queue string, each time.Duration) (l *link, fresh bool, err error) {
	if at, ok := c.leaders.get(queue); ok {
		if l, fresh, err = c.connectNode(ctx, at, each); err == nil {
			return l, fresh, nil
		}
		c.leaders.forget(queue, at.node)
	}
	return c.connect(ctx)
}

// follow runs f on l, and again on each node that a redirect names. Each dial has the time limit each. One stream is
// reserved while f runs. follow returns the connection of the last attempt, or nil if connecting failed.
func (c *Client) follow(
	ctx context.Context, queue string, l *link, fresh bool, each time.Duration, f func(*link) error,
) (*link, bool, error) {
	for hops := 0; ; hops++ {
		used, err := c.reserveAt(ctx, l)
		if err != nil {
			return nil, false, err
		}
		l, fresh = used, fresh && used == l
		err = f(l)
		l.finish()
		var refused *wire.Error
		if err == nil || !errors.As(err, &refused) || refused.To == nil || c.o.Single || hops == HopsMax {
			return l, fresh, err
		}
		at, err := c.acceptRedirect(queue, refused.To)
		if err != nil {
			return nil, false, err
		}
		if l, fresh, err = c.connectNode(ctx, at, each); err != nil {
			c.leaders.forget(queue, at.node)
			return nil, false, err
		}
	}
}

// acceptRedirect validates a redirect and records the leader. It rejects a stale term, and an untrusted node
// unless the client learns members.
func (c *Client) acceptRedirect(queue string, to *wire.Redirect) (nodeAt, error) {
	at := nodeAt{to.Addr(), endpoint.Fingerprint(to.Node)}
	if to.Queue != queue {
		return nodeAt{}, protocolError("redirect for queue %.80q in response to queue %.80q", to.Queue, queue)
	}
	if role, _ := c.trust().Role(at.node); role != endpoint.RoleNode {
		if c.o.Members == nil {
			return nodeAt{}, &wire.Error{Code: wire.Untrusted, Detail: fmt.Sprintf("The node is %v at %s", at.node, at.addr)}
		}
		c.o.Members.Learn(0, []Member{{at.node, at.addr}}) // the list may be on its way
	}
	if known := c.leaders.learn(queue, at, to.Term); to.Term > 0 && to.Term < known {
		return nodeAt{}, &wire.Error{Code: wire.LedElsewhere, Detail: fmt.Sprintf(
			"The redirect to %s has term %d, but term %d is already known", at.addr, to.Term, known)}
	}
	return at, nil
}

// leaderLost reports whether a stream ended because its queue lost or changed its leader. It may then be reopened.
func leaderLost(err error) bool {
	return retry.Is(err, retry.LeaderMoved|retry.ForwardBroken|retry.NoLeader)
}
