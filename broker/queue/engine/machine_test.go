package engine

import (
	"log/slog"
	"runtime"
	"testing"
	"time"
	"weak"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// fakeGroup records proposals and does nothing with them.
type fakeGroup struct {
	raftstore.Group
	batches []*raftstore.Batch
}

func (g *fakeGroup) Propose(b *raftstore.Batch) error {
	g.batches = append(g.batches, b)
	return nil
}

// fakeClock has one timer, which the test fires.
type fakeClock struct {
	wait time.Duration
	fire func() // nil if no timer is set
}

func (*fakeClock) Now() time.Time { return time.Time{} }

func (c *fakeClock) AfterFunc(d time.Duration, f func()) func() bool {
	c.wait, c.fire = d, f
	return func() bool { c.fire = nil; return true }
}

// unreadStream is a consumer's stream whose deliveries nobody writes.
type unreadStream struct {
	ConsumerStream
	events, settles int
}

func (s *unreadStream) Event(queue.Effect) int { s.events++; return s.events }

func (s *unreadStream) Settled(wire.Settled) { s.settles++ }

func (*unreadStream) Revoked() bool { return false }

func (*unreadStream) From() string { return "" }

func (*unreadStream) HoldEvents(bool) {}

// countingStream is a producer's stream that counts answers.
type countingStream struct {
	ProducerStream
	answers uint64
}

func (s *countingStream) Evidence(f wire.EvidenceFrame, _ int64) { s.answers += f.Count }

func (s *countingStream) Below(Message, *wire.Below) { s.answers++ }

func (s *countingStream) Indeterminate(Message, *wire.Error) { s.answers++ }

func (*countingStream) Flush() {}

func (*countingStream) ProducerMoved() {}

// rig is a machine that serves its queue in term 1.
type rig struct {
	*Machine
	group fakeGroup
	clock fakeClock
}

func newRig(role raftstore.Role) *rig {
	r := new(rig)
	r.Machine = NewMachine(New(Options{
		Spec: control.QueueSpec{Replicas: 3}, Log: slog.New(slog.DiscardHandler), Clock: &r.clock, Changed: func(uint64) {},
	}))
	r.Attach(&r.group)
	r.Role(role, 1, raftstore.Leader{})
	return r
}

func (r *rig) apply(i raftstore.Index, commands ...queue.Command) {
	for _, c := range commands {
		r.Apply(1, i, []raftstore.Item{{Command: c.Append(nil)}})
	}
}

// fill stores enough messages for four rounds of assignments.
func (r *rig) fill() {
	for seq := range uint64(4 * queue.AssignMax) {
		r.q.state.Apply(queue.Command{Kind: queue.Publish, Body: queue.Ref{Term: 1, Seq: seq + 1}}, nil)
	}
}

var attachAll = queue.Command{Kind: queue.Attach, Subscription: "s", Session: 1, Limit: 1 << 40}

// The next assignments wait until the last ones are flushed, so unlimited credit does not monopolize the shard.
func TestAssignmentsContinueOncePerFlush(t *testing.T) {
	r := newRig(raftstore.Owner)
	r.fill()
	r.apply(1, attachAll)
	proposed := func(flushed raftstore.Index, want int) {
		t.Helper()
		if r.continueAssigning(flushed); len(r.group.batches) != want {
			t.Errorf("%d proposals when %d is flushed, want %d", len(r.group.batches), flushed, want)
		}
	}
	proposed(1, 0) // the attached consumer belongs to an earlier incarnation
	r.q.SetReady()
	proposed(1, 1)
	proposed(9, 1) // the Continue has no entry yet
	r.apply(10, queue.Continue())
	proposed(9, 1)
	proposed(10, 2)
	r.apply(11, queue.Continue())
	r.apply(12, queue.Continue())
	proposed(12, 2) // everything is assigned
}

// While deliveries pile up for a consumer, the next assignments are delayed but still happen.
func TestAssignmentsWaitForABackloggedConsumer(t *testing.T) {
	r := newRig(raftstore.Owner)
	r.q.SetReady()
	r.q.streams.addConsumer(1, new(unreadStream))
	r.fill()
	r.apply(1, attachAll, queue.Continue())
	if r.continueAssigning(1); len(r.group.batches) != 0 || r.clock.wait != backlogDelay {
		t.Fatalf("%d proposals at once, and a timer of %v", len(r.group.batches), r.clock.wait)
	}
	if r.clock.fire(); len(r.group.batches) != 1 {
		t.Errorf("%d proposals after the delay", len(r.group.batches))
	}
}

// An idle queue keeps no reference to a departed consumer whose settle it has answered.
func TestDepartedConsumerIsForgotten(t *testing.T) {
	r := newRig(raftstore.Owner)
	stream := new(unreadStream)
	c, refused := r.q.NewConsumer(r.q.Leadership().Local, "s", stream)
	if refused != nil || c.Attach(0) != nil {
		t.Fatal("the consumer was refused")
	}
	r.Appended(r.group.batches[0].Tag, 1, 1)
	r.Apply(1, 1, r.group.batches[0].Items)
	r.apply(2, queue.Command{Kind: queue.Settle, Subscription: "s", Session: c.session, Offset: 7, Verb: queue.Accept})
	if r.Moved(raftstore.Marks{Applied: 2, Flushed: 2}); stream.settles != 1 {
		t.Fatalf("%d settles were answered", stream.settles)
	}
	c.Close()
	gone := weak.Make(stream)
	if runtime.GC(); gone.Value() != nil {
		t.Error("the queue still holds the departed consumer")
	}
	runtime.KeepAlive(r)
}

func TestSettleListShrinks(t *testing.T) {
	list := make([]pendingSettle, 5*reusedMax)
	if list = dropFirst(list, 1); len(list) != 5*reusedMax-1 {
		t.Fatalf("%d are left", len(list))
	}
	if list = dropFirst(list, len(list)); list != nil {
		t.Errorf("an empty list keeps a capacity of %d", cap(list))
	}
	if cap(dropFirst(make([]pendingSettle, 3), 3)) == 0 {
		t.Error("a short list is allocated again for each settle")
	}
}

// Once its messages are answered, by evidence or by the end of the term, a machine keeps no proposal and no timer.
func TestAnsweredProposalsAreReleased(t *testing.T) {
	for name, finish := range map[string]func(*rig){
		"evidence": func(r *rig) {
			r.Apply(1, 2, r.group.batches[1].Items)
			r.Moved(raftstore.Marks{Committed: 2, Applied: 2, Held: [raftstore.MaxVoters]raftstore.Index{2, 2, 2}})
		},
		"step down": func(r *rig) { r.Role(raftstore.Follower, 2, raftstore.Leader{}) },
	} {
		r, stream := newRig(raftstore.LeaderRole), new(countingStream)
		p, refused := r.q.NewProducer(r.q.Leadership().Local, wire.Replicated(3, wire.Flushed), stream)
		for i := 0; i < 2 && refused == nil; i++ {
			f := &wire.Publish{Seq: uint64(i + 1)}
			var m Message
			m, refused = p.Admit(f, 1)
			item := raftstore.Item{Command: p.Command(f), HasBody: true}
			item.Body.Ref = raftstore.BodyRef{Term: 1, Seq: f.Seq}
			p.Publish(t.Context(), Batch{Messages: []Message{m}, Items: []raftstore.Item{item}})
			r.Appended(r.group.batches[i].Tag, 1, raftstore.Index(i+1))
		}
		if refused != nil {
			t.Fatal(refused)
		}
		r.Apply(1, 1, r.group.batches[0].Items)
		r.Moved(raftstore.Marks{Committed: 1, Applied: 1, Held: [raftstore.MaxVoters]raftstore.Index{1, 1}})
		if stream.answers != 0 || r.clock.wait != WantTimeout {
			t.Fatalf("%s: %d answers and a timer of %v with two of three replicas", name, stream.answers, r.clock.wait)
		}
		if finish(r); stream.answers != 2 || len(r.appended)+len(r.waiting.proposals) > 0 || r.clock.fire != nil {
			t.Errorf("%s: %d answers; %d appended and %d waiting proposals are kept; a timer is set: %v",
				name, stream.answers, len(r.appended), len(r.waiting.proposals), r.clock.fire != nil)
		}
	}
}

func TestClosedProducerReleasesItsID(t *testing.T) {
	var table holders
	p, key := new(Producer), holderKey{id: "svc"}
	h := table.acquire(key)
	table.set(h, p)
	table.release(h, p)
	if holder := table.current(key); holder != nil || len(table.byID) != 0 {
		t.Errorf("the id is still held; %d records", len(table.byID))
	}
}

// The mover lets the target forget the sequences that an EndMove has removed, so no power cut may undo one.
func TestEndOfAMoveIsFlushedInAWrittenQueue(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	n.q.SetSpec(control.QueueSpec{Durability: control.Written}, false)
	for kind, written := range map[queue.Kind]bool{queue.EndMove: false, queue.AbortMove: true} {
		check(t, n.q.Propose(queue.Command{Kind: kind, Seq: 1}, func(queue.Effect, *wire.Error) {}))
		if got := n.group.inbox[len(n.group.inbox)-1].Written; got != written {
			t.Errorf("command %d may be acknowledged before its flush: %v", kind, got)
		}
	}
}
