package amqp

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
)

// A publisher without confirms is stalled if it goes on sending when a limit's debt is used up. Its system drops what
// it has not sent if the connection then ends, and the publisher does not learn of that. This file tells the operator.

const (
	// stallAftermath is how long a connection still counts as stalled after its last such wait.
	stallAftermath = 5 * time.Second
	// overrunKept is how long the status names a client or a quota after its last overrun.
	overrunKept = time.Hour
)

// stall says whether a connection is stalled. The zero value is not.
type stall struct {
	until atomic.Int64 // in nanoseconds since 1970
}

func (s *stall) begin() { s.until.Store(math.MaxInt64) }

func (s *stall) end() { s.until.Store(time.Now().Add(stallAftermath).UnixNano()) }

func (s *stall) clear() { s.until.Store(0) }

func (s *stall) holds() bool { return time.Now().UnixNano() < s.until.Load() }

// overruns counts the recent overruns of a node. The zero value is empty.
type overruns struct {
	mu     sync.Mutex
	counts map[overrunOf]overrunCount // guarded by mu
}

// overrunOf has either a client or a quota.
type overrunOf struct{ client, quota string }

type overrunCount struct {
	n    uint64
	last time.Time
}

func (o *overruns) add(of overrunOf) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.counts == nil {
		o.counts = make(map[overrunOf]overrunCount)
	}
	o.counts[of] = overrunCount{o.counts[of].n + 1, time.Now()}
}

func (o *overruns) recent() (list []status.Overrun) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.counts, func(_ overrunOf, c overrunCount) bool { return time.Since(c.last) > overrunKept })
	for of, c := range o.counts {
		if of.quota != "" {
			list = append(list, status.Overrun{Quota: of.quota, Dropped: c.n})
		} else {
			list = append(list, status.Overrun{Client: of.client, Ended: c.n})
		}
	}
	return list
}

// Overruns returns the clients that are stalled, and the recent overruns. A nil Server has none.
func (s *Server) Overruns() []status.Overrun {
	if s == nil {
		return nil
	}
	list, stalled := s.overruns.recent(), make(map[string]int)
	for _, c := range s.openConnections() {
		if c.stall.holds() {
			stalled[c.user]++
		}
	}
	for client, n := range stalled {
		list = append(list, status.Overrun{Client: client, Stalled: n})
	}
	slices.SortStableFunc(list, func(a, b status.Overrun) int {
		return cmp.Or(cmp.Compare(a.Quota, b.Quota), cmp.Compare(a.Client, b.Client))
	})
	return list
}

// reportOverrun is called with the error that has ended the reading of a connection.
func (c *connection) reportOverrun(err error) {
	if errors.Is(err, io.EOF) && c.ctx.Err() == nil && !c.input.hasGone() { // all that the client wrote has arrived
		return
	}
	if !c.stall.holds() && !c.wasCutOff() {
		return
	}
	c.server.overruns.add(overrunOf{client: c.user})
	c.server.counters.unconfirmedRefused.Add(1)
	if c.server.overrunLog.due() {
		c.server.o.Log.Warn("an AMQP connection without confirms has ended while a limit kept its input waiting; its "+
			"last messages may be lost", "client", c.user, "from", c.remoteAddr())
	}
}

// wasCutOff reports whether the input of a connection that has waited ends within a message without confirms. A client
// that exits with unread frames, such as connection.blocked, drops what it has not sent.
func (c *connection) wasCutOff() bool {
	if c.ctx.Err() != nil || !c.hasWaited() {
		return false
	}
	c.turn.Lock()
	defer c.turn.Unlock()
	return slices.ContainsFunc(c.openChannels(), func(ch *channel) bool {
		return ch.publishing.partial.method != nil && ch.publishing.getsNoAnswers()
	})
}
