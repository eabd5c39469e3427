package staging

import (
	"slices"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/segment"
)

const (
	// firstRequestTicks is how long a missing body may take to arrive unrequested.
	firstRequestTicks = 1
	// retryTicks is how long a request for an inline body may go unanswered before the next node is asked.
	retryTicks = 3
	// retryLargeTicks is the same for a large body, whose stream must begin within that time.
	retryLargeTicks = 20
	// inFlightBytes limits the inline bytes that are requested and have not arrived.
	inFlightBytes = 1 << 20
	// queuedTicks is added to the wait for an inline body while other bodies are arriving. It may be queued after them.
	queuedTicks = 6
	// requestsMax limits the unanswered requests, so that they fit the responder's queue.
	requestsMax = 8
	// inFlightMax limits the bodies that are requested and have not arrived, by claim.weight.
	inFlightMax = requestsMax * codec.RefsMax
	// looseBytes is the size assumed for a body of unknown length, until some have arrived.
	looseBytes = 16 << 10
	// looseClaimsMin is the least result of LooseWindow.
	looseClaimsMin = 64
)

// claim records that a body is needed, and how far the search for it has come.
type claim struct {
	index      segment.Index // the lowest entry that needs the body, or the snapshot
	body       segment.Commit
	loose      bool   // see codec.Want.Loose
	repeatedAt uint64 // tick

	asked    []base.NodeID // every node that was asked
	lacking  []base.NodeID // those without a readable copy, since the last sign that a node may have one
	members  []base.NodeID // the nodes to choose from at the last request
	inFlight bool          // the last request has no response yet
	expected bool          // it was never requested, and the leader is believed to send it
	request  int           // the value of Area.requests at the last request
	due      uint64        // tick of the next request
	turn     int           // number of requests so far; selects the next node
	left     int           // nodes not yet asked in this pass over all nodes
}

// tryNext schedules a request to the next node: at once, or after a pause if a whole pass has failed.
func (c *claim) tryNext(now uint64) {
	c.inFlight, c.expected, c.due = false, false, now
	if c.left == 0 && len(c.asked) > 0 {
		c.due += retryTicks
	}
}

// weight returns what a claim counts against inFlightMax. A large body counts more, because each needs a stream.
func (c *claim) weight() int {
	if c.body.Large {
		return requestsMax
	}
	return 1
}

// trusts reports whether an item is a loose inline body from a node that was asked for it.
func (c *claim) trusts(it *item) bool {
	return c.loose && it.Inline && !c.body.Large && slices.Contains(c.asked, it.from)
}

// cost returns the inline bytes that a response may bring.
func (a *Area) cost(c *claim) int64 {
	switch {
	case c.body.Large:
		return 0
	case c.loose:
		return a.looseSize
	}
	return c.body.Length
}

// looseArrived updates the assumed size of loose bodies. It rises at once, and falls over some dozen bodies.
func (a *Area) looseArrived(size int64) { a.looseSize = max(size, a.looseSize-a.looseSize/32, 1) }

// LooseWindow returns how many loose bodies should be claimed, so that the next requests are ready when responses come.
func (a *Area) LooseWindow() int {
	return int(min(max(2*inFlightBytes/a.looseSize, looseClaimsMin), inFlightMax))
}

// Request is a list of at most codec.RefsMax bodies to ask one node for.
type Request struct {
	To    base.NodeID
	Wants []codec.Want
}

// Requests returns the requests that are due and marks them as sent. Each body is requested from the leader first, then
// from the other nodes in turn. leader is 0 if unknown. others must have a stable order and may include the leader.
func (a *Area) Requests(leader base.NodeID, others []base.NodeID) (list []Request) {
	nodes := slices.DeleteFunc(slices.Clone(others), func(n base.NodeID) bool { return n == leader })
	if leader != 0 {
		nodes = slices.Insert(nodes, 0, leader)
	}
	a.position.behind = false
	count, bytes, requests := a.inFlight()
	// Refilling the window after every few bodies would use up the requests with short ones.
	if requests >= requestsMax || requests > 1 && bytes > inFlightBytes*3/4 {
		return nil
	}
	added := 0
	for it := range a.claimed.all {
		if len(nodes) == 0 || count >= inFlightMax || bytes >= inFlightBytes {
			break
		}
		c := it.claim
		if it.Arrived() || a.waits(c) || c.body.Large && a.o.Streaming(it.ref) {
			continue
		}
		if added%codec.RefsMax == 0 {
			if requests++; requests > requestsMax {
				break
			}
			a.requests++
		}
		to := c.ask(nodes, a.tick)
		c.request = a.requests
		added++
		count += c.weight()
		bytes += a.cost(c)
		i := slices.IndexFunc(list, func(r Request) bool { return r.To == to && len(r.Wants) < codec.RefsMax })
		if i < 0 {
			i, list = len(list), append(list, Request{To: to})
		}
		list[i].Wants = append(list[i].Wants, codec.Want{Index: c.index, Body: c.body, Loose: c.loose})
	}
	return list
}

// ask records a request and returns the node whose turn it is.
func (c *claim) ask(nodes []base.NodeID, now uint64) base.NodeID {
	to := nodes[c.turn%len(nodes)]
	if c.turn++; c.left == 0 {
		c.left = len(nodes)
	}
	c.left--
	if c.inFlight || !slices.Equal(c.members, nodes) { // a silent or removed node may have given the body to the others
		c.lacking, c.members = nil, nodes
	}
	c.inFlight, c.expected, c.due = true, false, now+retryTicks
	if c.body.Large {
		c.due = now + retryLargeTicks
	}
	if !slices.Contains(c.asked, to) {
		c.asked = append(c.asked, to)
	}
	return to
}

// waits reports whether it is too early to request a body.
func (a *Area) waits(c *claim) bool {
	if (c.expected || c.inFlight && !c.body.Large) && a.o.Budget.receiving() {
		return a.tick < c.due+queuedTicks
	}
	return a.tick < c.due
}

// inFlight sums up the requests that are neither answered nor timed out.
func (a *Area) inFlight() (count int, bytes int64, requests int) {
	last := 0
	for it := range a.claimed.all {
		c := it.claim
		if !c.inFlight || it.Arrived() || !a.waits(c) {
			continue
		}
		count += c.weight()
		bytes += a.cost(c)
		if c.request != last && !c.body.Large {
			last = c.request
			requests++
		}
	}
	return count, bytes, requests
}
