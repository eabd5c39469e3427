package client

import (
	"context"
	"errors"
	"time"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// A client with Options.Members asks each node that it connects to for the members, and keeps that stream open for
// changes. It also keeps one connection while it is idle, so that it hears of new members before the old ones are gone.

const (
	// firstListWait is how long Dial waits for the first list of members.
	firstListWait = 2 * time.Second
	// idleRedialMin and idleRedialMax bound the pause before a client without a connection dials by itself.
	idleRedialMin = 500 * time.Millisecond
	idleRedialMax = 15 * time.Second
)

// trust returns the keys that a node may prove.
func (c *Client) trust() *endpoint.Trust { return c.o.Members.Trust(c.o.Trust) }

// startLearning waits for l's first list, so that even a short-lived process stores it, and keeps the client connected.
func (c *Client) startLearning(ctx context.Context, l *link) {
	ctx, cancel := context.WithTimeout(ctx, firstListWait)
	defer cancel()
	wait.For(ctx, l.listed.Done())
	c.open.Go(c.stayConnected)
}

// watchMembers learns from l's node until the connection ends. It stops at any other frame, such as an error.
// Its stream is one of the spare slots, and does not keep a retired link open.
func (c *Client) watchMembers(l *link) {
	defer l.markListed()
	stream, err := l.conn.OpenStreamSync(c.ctx)
	if err != nil {
		return
	}
	defer abandon(stream)
	if _, err := stream.Write(wire.Append(nil, &wire.OpenMembers{})); err != nil {
		return
	}
	var list []Member
	for r := wire.NewReader(stream); len(list) <= wire.MembersMax; {
		f, _ := r.Next() // f is nil after an error, which the link's other streams report
		switch f := f.(type) {
		case *wire.Member:
			list = append(list, Member{f.Node, f.Addr()})
		case *wire.MembersEnd:
			c.o.Members.Learn(f.Version, list)
			list = nil
			l.markListed()
		default:
			return
		}
	}
}

// stayConnected dials whenever the client has had no connection for a while, until the client closes.
func (c *Client) stayConnected() {
	for pause := idleRedialMin; ; pause = min(2*pause, idleRedialMax) {
		for l := c.anyLink(); l != nil; l = c.anyLink() {
			since := time.Now()
			<-l.conn.Context().Done() // Close ends every connection
			// A node that turns the key away ends the connection at once, and the pauses then keep growing.
			if time.Since(since) > time.Second {
				pause = idleRedialMin
			}
		}
		if !wait.Sleep(c.ctx, pause/2+time.Duration(c.o.Jitter()*float64(pause/2))) {
			return
		}
		c.redial(min(pause, leaderTry))
	}
}

// redial tries each address once, until the client has a connection. It starts after the address that answered last,
// which may be that of a node that turns the key away.
func (c *Client) redial(each time.Duration) {
	addrs, _ := c.addresses(c.ctx) // a later round resolves the names again
	from := c.lastTurn() + 1
	for k := 0; k < len(addrs) && c.anyLink() == nil; k++ {
		if _, err := c.connectAt(c.ctx, addrs, (from+k)%len(addrs), each, nil); errors.Is(err, ErrClosed) {
			return
		}
	}
}

// anyLink returns a connection that has not ended, or nil.
func (c *Client) anyLink() *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.links {
		if l.conn.Context().Err() == nil {
			return l
		}
	}
	return nil
}

// otherKey makes the error of a node with an unknown key retryable if the client learns members. The node may have
// replaced a member, and another node can then tell its key.
func (c *Client) otherKey(addr string, err error) error {
	if _, ok := errors.AsType[*endpoint.UntrustedError](err); ok && c.o.Members != nil {
		return &endpoint.UnreachableError{Addr: addr, Err: err}
	}
	return err
}
