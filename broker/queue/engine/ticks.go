package engine

import (
	"encoding/binary"
	"fmt"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

const (
	// tickCommandMax is the longest encoding of a Tick without extension fields. One with them is less than twice as
	// long.
	tickCommandMax = 1 + 2*binary.MaxVarintLen64
	// GroupItemBytes is the size of an item that a queue's group may add to each proposal.
	GroupItemBytes = 24
	// BatchBytesMax limits the size of a Batch, as raftstore.Batch.Size counts it. It leaves space for a Tick, and for
	// that item.
	BatchBytesMax = raftstore.MaxBatchBytes - 2*tickCommandMax - GroupItemBytes
)

// tickNeed says whether a proposal gets a Tick as its first item.
type tickNeed uint8

const (
	tickIfDue  tickNeed = iota // if the queue has deadlines, or has had no Tick for stampEvery
	tickAlways                 // a command counts from the queue time
	tickNever                  // the commands must come before any deadline fires
)

// reached reports whether the commands of a cluster version may be written. Such a command in the log proves a version,
// even if this node has yet to learn of it.
func (r *proposer) reached(version uint32) bool {
	return version <= control.MinClusterVersion || r.logged.Load() >= version || r.version() >= version
}

// checkVersion refuses a command that the cluster version does not allow.
func (r *proposer) checkVersion(c *queue.Command) *wire.Error {
	version := c.ClusterVersion()
	if r.reached(version) {
		return nil
	}
	return &wire.Error{Code: wire.NeedsUpgrade, Detail: fmt.Sprintf(
		"Cluster version %d is needed for this request; the cluster is at version %d", version, r.version())}
}

// noteLogged is called on the shard with the cluster version that an applied command or a snapshot needs.
func (r *proposer) noteLogged(version uint32) {
	if version > r.logged.Load() {
		r.logged.Store(version)
	}
}

// stamped returns the items of a proposal, after a Tick if it needs one. The Tick is part of the proposal, so the
// commands never reach the log without it.
//
// A proposal needs one if a command has a duration, or if the queue has an ack timeout, a backoff, a time to live or a
// waiting receive. Other proposals get one every stampEvery.
func (r *proposer) stamped(p *proposal, items []raftstore.Item) []raftstore.Item {
	ordersDeaths := r.spec.Load().Delivery.KeepsDeadLetters()
	first := ordersDeaths && !r.ordersDeaths.Load() // a death before that Tick counts as one from before the upgrade
	if p.need == tickNever || (p.need == tickIfDue && !first && !r.time.due(p.began)) {
		return items
	}
	tick := queue.Command{Kind: queue.Tick, OrdersDeaths: ordersDeaths}
	tick.Time, tick.Wall, tick.Assumed = r.time.stamp()
	tick.Compared = tick.Assumed != 0 && r.spec.Load().KeepsHistory() && r.time.compared.Load()
	p.tick = tick.Time
	item := raftstore.Item{Command: tick.Append(make([]byte, 0, tickCommandMax))}
	return append(append(make([]raftstore.Item, 0, 1+len(items)), item), items...)
}

// lost tells the clock that a proposal will not be applied, or not as this node's.
func (r *proposer) lost(p *proposal) {
	if p.tick != 0 {
		r.time.resolved(p.tick, true)
	}
}

// notEarly lengthens a duration in milliseconds, unless it is 0. A duration counts from a Tick, whose time is rounded
// down, so it could otherwise end up to a millisecond early.
func notEarly(ms uint64) uint64 {
	if ms == 0 {
		return 0
	}
	return max(ms, ms+1)
}

// millis rounds a duration up to milliseconds. A negative one is 0.
func millis(d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return uint64((d-1)/time.Millisecond) + 1
}

// checkDuration refuses a duration in milliseconds above wire.DurationMax.
func checkDuration(name string, ms uint64) *wire.Error {
	if ms <= wire.DurationMax {
		return nil
	}
	return &wire.Error{
		Code: wire.OutOfRange, Detail: fmt.Sprintf("The %s is %d ms; the limit is %d ms", name, ms, uint64(wire.DurationMax)),
	}
}

// timeWatch is the part of the state that the clock and the deadline timer follow.
type timeWatch struct {
	timing timing
	next   deadline
}

// watchTime passes changes of the state to the leader's clock and deadline timer.
func (m *Machine) watchTime() {
	q := m.q
	q.arriving.Store(m.leading && q.state.AwaitsRestored())
	if !m.leading || !q.clock.ticked.Load() {
		return
	}
	now := timeWatch{timing: timing{
		exact: q.state.Timed(), leased: q.state.Leased(), ackTimeout: q.state.Policy().AckTimeout,
	}}
	if at, ok := q.state.NextDeadline(); ok {
		now.next = deadline{set: true, at: at, passed: at <= q.state.Time()}
	}
	if now.timing != m.watched.timing {
		q.clock.setPolicy(now.timing)
	}
	if now.next != m.watched.next {
		q.timer.set(now.next)
	}
	m.watched = now
}
