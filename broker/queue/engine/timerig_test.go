package engine

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// manualClock is the monotonic clock of all nodes of a test. It moves only in advance.
type manualClock struct {
	now    time.Time
	timers []*manualTimer
}

type manualTimer struct {
	at   time.Time
	fire func()
}

func (c *manualClock) Now() time.Time { return c.now }

func (c *manualClock) AfterFunc(d time.Duration, f func()) func() bool {
	t := &manualTimer{c.now.Add(d), f}
	c.timers = append(c.timers, t)
	return func() bool { return c.remove(t) }
}

func (c *manualClock) remove(t *manualTimer) bool {
	n := len(c.timers)
	c.timers = slices.DeleteFunc(c.timers, func(x *manualTimer) bool { return x == t })
	return len(c.timers) < n
}

// advance lets d pass. It fires the timers in order, and calls after for each.
func (c *manualClock) advance(d time.Duration, after func()) {
	end := c.now.Add(d)
	for len(c.timers) > 0 {
		t := slices.MinFunc(c.timers, func(a, b *manualTimer) int { return a.at.Compare(b.at) })
		if t.at.After(end) {
			break
		}
		c.remove(t)
		c.now = t.at
		t.fire()
		after()
	}
	c.now = end
}

// inboxGroup holds proposals until the test commits or drops them.
type inboxGroup struct {
	raftstore.Group
	inbox  []*raftstore.Batch
	refuse error  // of Propose
	before func() // runs once, inside the next Propose
}

func (g *inboxGroup) Propose(b *raftstore.Batch) error {
	if before := g.before; before != nil {
		g.before = nil
		before()
	}
	if g.refuse == nil {
		g.inbox = append(g.inbox, b)
	}
	return g.refuse
}

func (*inboxGroup) ReleaseRun(raftstore.BodyRef, uint64) {}

type logEntry struct {
	term  raftstore.Term
	items []raftstore.Item
}

// world is the log of one queue and the real time. Its nodes apply the log when the test says so.
type world struct {
	t       *testing.T
	clock   manualClock
	log     []logEntry // entry i is log[i-1]
	term    raftstore.Term
	bodies  uint64
	version uint32
}

func newWorld(t *testing.T) *world {
	return &world{t: t, clock: manualClock{now: time.Unix(1_800_000_000, 0)}, version: control.MinClusterVersion}
}

// node is one replica of the world's queue.
type node struct {
	*Machine
	w       *world
	group   inboxGroup
	skew    time.Duration // of its wall clock
	applied raftstore.Index
	seq     uint64
}

// closedNode returns a replica that has applied nothing.
func (w *world) closedNode(skew time.Duration) *node {
	n := &node{w: w, skew: skew}
	n.Machine = NewMachine(New(Options{
		Log: slog.New(slog.DiscardHandler), Clock: &w.clock, Changed: func(uint64) {},
		ClusterVersion: func() uint32 { return w.version },
		WallClock:      func() time.Time { return w.clock.now.Add(n.skew) },
	}))
	n.Attach(&n.group)
	n.q.SetReady()
	return n
}

// open starts a replica whose disk has the whole log.
func (w *world) open(skew time.Duration) *node {
	n := w.closedNode(skew)
	n.follow()
	return n
}

// follower starts a replica that is in touch with the leader.
func (w *world) follower(skew time.Duration) *node {
	n := w.open(skew)
	n.reconnect()
	return n
}

// owner starts a queue's only replica, with a policy.
func (w *world) owner(policy control.DeliveryPolicy) *node {
	n := w.open(0)
	n.lead(raftstore.Owner)
	n.setPolicy(policy)
	return n
}

// leader starts a replica that leads a Raft group, with a policy.
func (w *world) leader(policy control.DeliveryPolicy) *node {
	n := w.open(0)
	n.lead(raftstore.LeaderRole)
	n.setPolicy(policy)
	return n
}

func (n *node) setPolicy(policy control.DeliveryPolicy) {
	n.w.t.Helper()
	for {
		c, adopted := n.q.SetSpec(control.QueueSpec{Delivery: policy}, false)
		if adopted {
			return
		}
		if err := n.q.Propose(c, func(queue.Effect, *wire.Error) {}); err != nil {
			n.w.t.Fatal(err)
		}
		n.commit()
	}
}

// reconnect gives the replica its first append from a leader.
func (n *node) reconnect() {
	n.LeaderCommitted(raftstore.Index(len(n.w.log)))
	n.Role(raftstore.Follower, n.w.term, raftstore.Leader{Node: 1})
	n.follow()
}

// follow applies the rest of the log.
func (n *node) follow() {
	for _, e := range n.w.log[n.applied:] {
		n.applied++
		n.Apply(e.term, n.applied, e.items)
	}
	i := n.applied
	n.Moved(raftstore.Marks{Term: n.w.term, Written: i, Flushed: i, Committed: i, Applied: i})
}

func (n *node) lead(role raftstore.Role) {
	n.w.t.Helper()
	n.w.term++
	n.Role(role, n.w.term, raftstore.Leader{Node: 1})
	if err := n.q.Start(uint64(n.w.term) << 32); err != nil {
		n.w.t.Fatal(err)
	}
	n.commit()
}

func (n *node) stepDown() { n.Role(raftstore.Follower, n.w.term, raftstore.Leader{}) }

// commitOnce makes one entry of the inbox and applies it.
func (n *node) commitOnce() {
	w, e := n.w, logEntry{term: n.w.term}
	inbox := n.group.inbox
	n.group.inbox = nil
	for _, b := range inbox {
		for _, item := range b.Items {
			if item.HasBody {
				w.bodies++
				item.Body.Ref, item.Body.Length = raftstore.BodyRef{Term: w.term, Seq: w.bodies}, int64(len(item.Inline))
			}
			e.items = append(e.items, item)
		}
		n.Appended(b.Tag, w.term, raftstore.Index(len(w.log)+1))
	}
	w.log = append(w.log, e)
	n.follow()
}

// commit writes entries until the inbox is empty.
func (n *node) commit() {
	for len(n.group.inbox) > 0 {
		n.commitOnce()
	}
}

// drop refuses the proposals of the inbox, as a full disk does.
func (n *node) drop() {
	inbox := n.group.inbox
	n.group.inbox = nil
	for _, b := range inbox {
		n.Dropped(b.Tag, raftstore.Outcome{Kind: raftstore.Refused, Err: raftstore.ErrDiskFull})
	}
}

// run lets time pass while the log commits at once.
func (n *node) run(d time.Duration) {
	n.commit()
	n.w.clock.advance(d, n.commit)
}

// stall lets time pass while the log commits nothing.
func (w *world) stall(d time.Duration) { w.clock.advance(d, func() {}) }

// answers records what a producer is told.
type answers struct {
	ProducerStream
	offsets map[uint64]uint64 // by sequence
}

func (a *answers) Evidence(f wire.EvidenceFrame, _ int64) {
	for i := range f.Count {
		a.offsets[f.First+i] = f.Offset + i
	}
}

func (*answers) Flush()          {}
func (*answers) Repeat(Message)  {}
func (*answers) ProducerMoved()  {}
func (*answers) ProducerFenced() {}

func (n *node) producer() (*Producer, *answers) {
	n.w.t.Helper()
	a := &answers{offsets: make(map[uint64]uint64)}
	p, err := n.q.NewProducer(n.q.Leadership().Local, wire.Stored(wire.Flushed), a)
	if err != nil {
		n.w.t.Fatal(err)
	}
	return p, a
}

// propose puts one batch into the inbox. The frames get the node's next sequences.
func (n *node) propose(frames ...wire.Publish) *answers {
	n.w.t.Helper()
	p, a := n.producer()
	var b Batch
	for _, f := range frames {
		n.seq++
		f.Seq = n.seq
		m, err := p.Admit(&f, 1<<30)
		if err != nil {
			n.w.t.Fatal(err)
		}
		b.Messages, b.Items = append(b.Messages, m), append(b.Items, p.Item(&f, slices.Concat(f.Headers, f.Body)))
	}
	p.Publish(n.w.t.Context(), b)
	return a
}

// publish commits one message with a delay.
func (n *node) publish(delay time.Duration) {
	n.w.t.Helper()
	n.propose(wire.Publish{Delay: millis(delay)})
	n.commit()
}

// recorder is a consumer's stream that notes what it gets, and when.
type recorder struct {
	ConsumerStream
	*Consumer
	clock             *manualClock
	assigned          []queue.Effect
	at                []time.Time // of assigned
	timedOut          []time.Time
	settled, extended []wire.Code
}

func (r *recorder) Event(e queue.Effect) int {
	switch e.Kind {
	case queue.Assigned:
		r.assigned, r.at = append(r.assigned, e), append(r.at, r.clock.now)
	case queue.TimedOut:
		r.timedOut = append(r.timedOut, r.clock.now)
	default:
	}
	return 0
}

func (r *recorder) Settled(f wire.Settled)  { r.settled = append(r.settled, f.Code) }
func (r *recorder) Extended(f wire.Settled) { r.extended = append(r.extended, f.Code) }
func (*recorder) HoldEvents(bool)           {}
func (*recorder) PolicyChanged()            {}
func (*recorder) Revoked() bool             { return false }
func (*recorder) From() string              { return "" }
func (*recorder) PendingSettles() int       { return 0 }

func (n *node) consumer(subscription string, credit uint64) *recorder {
	n.w.t.Helper()
	r := &recorder{clock: &n.w.clock}
	c, refused := n.q.NewConsumer(n.q.Leadership().Local, subscription, r)
	if refused != nil {
		n.w.t.Fatal(refused)
	}
	r.Consumer = c
	c.SetIdentity([32]byte{7})
	if err := c.Attach(credit); err != nil {
		n.w.t.Fatal(err)
	}
	n.commit()
	return r
}

// settle proposes a settle of the consumer's last delivery.
func (r *recorder) settle(verb queue.Verb, delay time.Duration) error {
	e := r.assigned[len(r.assigned)-1]
	return r.Propose(queue.Command{
		Kind: queue.Settle, Offset: e.Offset, Attempt: e.Attempt, Term: e.Term, Verb: verb, Delay: millis(delay),
	})
}

// slack is how late a deadline may be served: its rounding, and tickSpacing.
const slack = 2*time.Millisecond + tickSpacing

// happenedAt fails unless the last of times is at want or up to slack later.
func happenedAt(t *testing.T, what string, times []time.Time, want time.Time) {
	t.Helper()
	if len(times) == 0 {
		t.Fatalf("%s did not happen", what)
	}
	if late := times[len(times)-1].Sub(want); late < 0 || late > slack {
		t.Errorf("%s was %v late", what, late)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
