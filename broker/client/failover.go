package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"weida/broker/endpoint/liveness"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// A node that does not answer may be dead, or only slow. The client therefore asks another node, the witness. If the
// witness reports that its own link to the silent node is down, the client closes the connection. The streams then end
// as they would at the idle timeout, and the witness redirects them to the new leaders.

const (
	// witnessWait is how long one witness has to connect, and then to report. It may be cut off itself.
	witnessWait = time.Second
	// witnessPause is the pause after a round in which no witness has reported.
	witnessPause = 500 * time.Millisecond
	// cutOffWait is how long a node that may be cut off has to open a stream.
	cutOffWait = 250 * time.Millisecond
)

var errNodeDown = errors.New("the node does not answer, and another node reports that it is down")

// closeWhenDown closes l if its node is found to be down. It returns when the connection has ended.
func (c *Client) closeWhenDown(l *link) {
	conn, overNetwork := l.conn.(liveness.Conn)
	for overNetwork && l.conn.Context().Err() == nil {
		stalled, cancel := liveness.AwaitStall(l.conn.Context(), conn)
		if stalled.Err() == nil && c.confirmDown(stalled, l) {
			c.leave(l)
			c.absent.add(l.addr, 0, errNodeDown)
			l.conn.Refuse(uint64(wire.ConnectionLost), errNodeDown.Error())
		}
		cancel()
	}
}

// confirmDown asks the other nodes in turn, until one reports that the node of a silent link is down, or ctx ends.
func (c *Client) confirmDown(ctx context.Context, silent *link) bool {
	// A restarted node answers only a packet that is larger than a keep-alive with a stateless reset.
	c.open.Go(func() { silent.reportsDown(ctx, silent) })
	for {
		asked := []string{silent.addr}
		for _, witness := range c.otherLinks(silent) {
			asked = append(asked, witness.addr)
			if witness.reportsDownSoon(ctx, silent) {
				c.replaceHome(silent, witness)
				return true
			}
		}
		addrs, _ := c.addresses(ctx) // the next round resolves the names again
		for _, turn := range c.turns(addrs) {
			if !slices.Contains(asked, addrs[turn]) && ctx.Err() == nil && c.askNewWitness(ctx, addrs[turn], silent) {
				return true
			}
		}
		if !wait.Sleep(ctx, witnessPause) {
			return false
		}
	}
}

// askNewWitness dials a witness. The client keeps the connection only if the silent node is down.
func (c *Client) askNewWitness(ctx context.Context, addr string, silent *link) bool {
	witness, err := c.dial(ctx, addr, c.trust(), witnessWait)
	if err != nil {
		return false
	}
	if !witness.reportsDownSoon(ctx, silent) {
		witness.conn.Close()
		return false
	}
	if known := c.liveLink(witness.conn.Peer()); known != nil {
		witness.conn.Close()
		witness = known
	} else if !c.addLink(witness) {
		return false
	}
	c.replaceHome(silent, witness)
	return true
}

// otherLinks returns the connections to other nodes than l's.
func (c *Client) otherLinks(l *link) (list []*link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for node, other := range c.links {
		if node != l.conn.Peer() {
			list = append(list, other)
		}
	}
	return list
}

// replaceHome makes next the home connection, if that is old.
func (c *Client) replaceHome(old, next *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.home == old && c.links[next.conn.Peer()] == next {
		c.home = next
	}
}

func (l *link) reportsDownSoon(ctx context.Context, silent *link) bool {
	ctx, cancel := context.WithTimeout(ctx, witnessWait)
	defer cancel()
	return l.reportsDown(ctx, silent)
}

// reportsDown waits for l's node to report that the node of silent is down. It returns false when ctx ends, and at any
// other answer. Its stream is one of the spare slots.
func (l *link) reportsDown(ctx context.Context, silent *link) bool {
	stream, err := l.conn.OpenStreamSync(ctx)
	if err != nil {
		return false
	}
	defer abandon(stream)
	defer context.AfterFunc(ctx, func() { abandon(stream) })()
	if _, err := stream.Write(l.encodeFirst(ctx, &wire.WatchNode{Node: silent.conn.Peer()})); err != nil {
		return false
	}
	f, _ := wire.NewReader(stream).Next() // f is nil after an error
	_, down := f.(*wire.Done)
	return down && ctx.Err() == nil
}

// negotiateUnlessCutOff opens a stream on l. A leader that has just stepped down without a successor may be cut off
// from the other nodes, and would then wait for a leader in vain. It gets only cutOffWait, if there is another node to
// ask.
func (c *Client) negotiateUnlessCutOff(ctx context.Context, queue string, l *link, first wire.Frame) (*opened, error) {
	if !c.leaders.justSteppedDown(queue, l.conn.Peer()) {
		return l.negotiate(ctx, first)
	}
	if addrs, _ := c.addresses(ctx); len(addrs) < 2 {
		return l.negotiate(ctx, first)
	}
	soon, cancel := context.WithTimeout(ctx, cutOffWait)
	defer cancel()
	o, err := l.negotiate(soon, first)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = &wire.Error{Code: wire.LeaderChanged, Detail: "The node at " + l.addr + " has named no new leader yet"}
	}
	return o, err
}
