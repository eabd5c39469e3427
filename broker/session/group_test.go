package session

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/fsync"
	"weida/raftstore"
	"weida/segment"
)

// scriptedGroup is a raftstore.Group that the test drives, with a queue and a server on top. Entries are appended,
// committed, applied and flushed when the test says so.
type scriptedGroup struct {
	raftstore.Group // nil; no test needs its other methods

	t      testingT
	server *Server
	queues fakeQueues
	q      *engine.Queue
	m      *engine.Machine

	version atomic.Uint32 // of the cluster
	// stopsAtRead makes the replica stop just before a body is read. The function ends its rounds, as a real Stop does.
	stopsAtRead atomic.Pointer[func()]

	mu    sync.Mutex
	asked []*raftstore.Batch // guarded by mu
	term  raftstore.Term
	log   []logEntry
	marks raftstore.Marks
	body  uint64
	full  error // what Propose says
}

// testingT is a test, or one run of a random one.
type testingT interface {
	Helper()
	Fatal(...any)
	Fatalf(string, ...any)
	Context() context.Context
}

type logEntry struct {
	term  raftstore.Term
	items []raftstore.Item
}

// newScriptedGroup returns a queue that this node does not lead yet.
func newScriptedGroup(t testingT, replicas int) *scriptedGroup {
	t.Helper()
	return newScriptedGroupWith(t, control.QueueSpec{Replicas: replicas}, testClock{})
}

// newQueue is a queue that no reconciler watches.
func newQueue(name string, id raftstore.GroupID, spec control.QueueSpec, clock engine.Clock) *engine.Queue {
	return engine.New(queueOptions(name, id, spec, clock))
}

func queueOptions(name string, id raftstore.GroupID, spec control.QueueSpec, clock engine.Clock) engine.Options {
	return engine.Options{
		Name: name, ID: id, Spec: spec, Log: slog.New(slog.DiscardHandler), Clock: clock, Changed: func(uint64) {},
	}
}

func newScriptedGroupWith(t testingT, spec control.QueueSpec, clock engine.Clock) *scriptedGroup {
	t.Helper()
	d := &scriptedGroup{t: t}
	d.version.Store(control.MaxClusterVersion)
	o := queueOptions("demo", 9, spec, clock)
	o.ClusterVersion = d.version.Load
	d.q = engine.New(o)
	d.m = engine.NewMachine(d.q)
	d.m.Attach(d)
	d.q.SetReady()
	d.queues.current = d.q
	d.queues.local.Store(d.q)
	d.server = NewServer(Options{
		Log: slog.New(slog.DiscardHandler), MessageMax: 1 << 20, Queues: &d.queues, Router: secondNode{unknown: true},
		ClusterVersion: d.version.Load,
	})
	return d
}

func (d *scriptedGroup) Propose(b *raftstore.Batch) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full != nil {
		return d.full
	}
	d.asked = append(d.asked, b)
	return nil
}

func (d *scriptedGroup) NewKeptBody(int64, *raftstore.KeptBody) (raftstore.BodyWriter, error) {
	return nil, raftstore.ErrFull
}

func (d *scriptedGroup) OpenBody(segment.Commit) (raftstore.BodyReader, error) {
	if endRounds := d.stopsAtRead.Load(); endRounds != nil {
		(*endRounds)()
		d.q.Stop()
		return nil, fsync.ErrClosed
	}
	return emptyBody{}, nil
}

// emptyBody stands in for every body, because a scriptedGroup stores none.
type emptyBody struct{ raftstore.BodyReader }

func (emptyBody) Length() int64 { return 0 }

func (emptyBody) Bytes() []byte { return []byte{} }

func (emptyBody) Close() error { return nil }

func (d *scriptedGroup) ReleaseRun(raftstore.BodyRef, uint64) {}

func (d *scriptedGroup) Confirm(done func(error)) error {
	done(nil)
	return nil
}

func (d *scriptedGroup) Reconfigure(raftstore.Change) error { return nil }

func (d *scriptedGroup) Status() raftstore.Status { return raftstore.Status{Marks: d.marks} }

func (d *scriptedGroup) Stop() {}

func (d *scriptedGroup) leads(term raftstore.Term) { d.role(raftstore.LeaderRole, term, 1) }

func (d *scriptedGroup) follows(term raftstore.Term, leader raftstore.NodeID) {
	d.role(raftstore.Follower, term, leader)
}

func (d *scriptedGroup) role(r raftstore.Role, t raftstore.Term, l raftstore.NodeID) {
	d.term = t
	d.m.Role(r, t, raftstore.Leader{Node: l})
}

// last is the index of the last entry.
func (d *scriptedGroup) last() raftstore.Index { return raftstore.Index(len(d.log)) }

// append makes an entry of each batch that was proposed, and says how many.
func (d *scriptedGroup) append() (n int) {
	d.mu.Lock()
	asked := d.asked
	d.asked = nil
	d.mu.Unlock()
	for _, b := range asked {
		e := logEntry{term: d.term}
		for _, item := range b.Items {
			if item.HasBody {
				d.body++
				item.Body = segment.Commit{
					Ref: segment.BodyRef{Term: d.term, Seq: d.body}, Length: int64(len(item.Inline)),
				}
			}
			item.Command = slices.Clone(item.Command)
			item.Inline = nil
			e.items = append(e.items, item)
		}
		d.log = append(d.log, e)
		d.m.Appended(b.Tag, d.term, d.last())
		if b.Free != nil {
			b.Free()
		}
	}
	return len(asked)
}

// replace is another leader's log: everything from i on is gone, and that leader's entry takes index i.
func (d *scriptedGroup) replace(i raftstore.Index, term raftstore.Term, c queue.Command) {
	d.body++
	d.log = append(d.log[:i-1:i-1], logEntry{term, []raftstore.Item{{
		Command: c.Append(nil), HasBody: c.Kind == queue.Publish,
		Body: segment.Commit{Ref: segment.BodyRef{Term: term, Seq: d.body}, Length: 1},
	}}})
}

// commit commits and applies up to i.
func (d *scriptedGroup) commit(i raftstore.Index) {
	d.marks.Committed, d.marks.Written = max(d.marks.Committed, i), d.last()
	for d.marks.Applied < i {
		d.marks.Applied++
		e := d.log[d.marks.Applied-1]
		d.m.Apply(e.term, d.marks.Applied, e.items)
	}
	d.moved()
}

// held sets the index that n replicas have flushed, for each n from 1. It commits nothing.
func (d *scriptedGroup) held(list ...raftstore.Index) {
	d.marks.Held = [raftstore.MaxVoters]raftstore.Index{}
	copy(d.marks.Held[:], list)
	if len(list) > 0 {
		d.marks.Flushed = max(d.marks.Flushed, list[0])
	}
}

func (d *scriptedGroup) moved() {
	d.marks.Term = d.term
	d.m.Moved(d.marks)
}

// noStream is a stream that can only be stopped.
type noStream struct{ channel.Stream }

func (noStream) CancelRead(quic.StreamErrorCode)  {}
func (noStream) SetReadDeadline(time.Time) error  { return nil }
func (noStream) SetWriteDeadline(time.Time) error { return nil }

// producer opens a producer without a stream; its responses stay in its outbox.
func (d *scriptedGroup) producer(id string, want wire.Want) *testProducer {
	s := &session{server: d.server, caller: caller{throttle: newThrottle()}}
	p := &producer{
		session: s, queue: d.q, term: d.q.Leadership().Local, out: newOutbox(), batchBuffer: new(batchBuffer),
		stream: noStream{},
	}
	p.reading, p.stopBodies = context.WithCancel(d.t.Context())
	var err *wire.Error
	if p.engine, err = d.q.NewProducer(p.term, want, p); err == nil && id != "" {
		_, _, err = p.engine.Register(d.t.Context(), engine.Claim{ID: id}, d.ask)
	}
	if err != nil {
		d.t.Fatal(err)
	}
	return &testProducer{p, d}
}

// ask commits a command at once.
func (d *scriptedGroup) ask(_ context.Context, c queue.Command) (effect queue.Effect, refused *wire.Error) {
	if err := d.q.Propose(c, func(e queue.Effect, err *wire.Error) { effect, refused = e, err }); err != nil {
		d.t.Fatal(err)
	}
	d.append()
	d.commit(d.last())
	return effect, refused
}

type testProducer struct {
	*producer
	d *scriptedGroup
}

// publish sends messages as one batch.
func (p *testProducer) publish(list ...wire.Publish) {
	p.d.t.Helper()
	for i := range list {
		list[i].Body, list[i].Low = []byte("x"), 1
		p.producer.publish(p.d.t.Context(), &list[i])
	}
	p.propose(p.d.t.Context())
}

// answers returns the frames since the last call.
func (p *testProducer) answers() (list []wire.Frame) {
	p.d.t.Helper()
	p.out.mu.Lock()
	p.out.closeEvidence()
	b := p.out.buf
	p.out.buf = nil
	p.out.mu.Unlock()
	for len(b) > 0 {
		f, n, err := wire.Parse(b)
		if err != nil {
			p.d.t.Fatal(err)
		}
		list, b = append(list, f), b[n:]
	}
	return list
}

// one is the only frame since the last call.
func one[T wire.Frame](p *testProducer) T {
	p.d.t.Helper()
	list := p.answers()
	var none T
	if len(list) != 1 {
		p.d.t.Fatalf("%d answers: %+v", len(list), list)
	}
	f, ok := list[0].(T)
	if !ok {
		p.d.t.Fatalf("answered with %T %+v, want a %T", list[0], list[0], none)
	}
	return f
}

// nothing expects no answer.
func (p *testProducer) nothing() {
	p.d.t.Helper()
	if list := p.answers(); len(list) > 0 {
		p.d.t.Fatalf("answered with %T %+v", list[0], list[0])
	}
}

// fakeQueues is a registry with one queue, whose replica on this node may be an older one.
type fakeQueues struct {
	current *engine.Queue
	local   atomic.Pointer[engine.Queue]
}

func (f *fakeQueues) Local(name string) (*engine.Queue, *wire.Error) {
	if name != f.current.Name() {
		return nil, &wire.Error{Code: wire.UnknownQueue}
	}
	return f.local.Load(), nil
}

func (f *fakeQueues) Current(name string) (raftstore.GroupID, bool) {
	return f.current.ID(), name == f.current.Name()
}

func (*fakeQueues) Opening(string) <-chan struct{} { return nil }
func (*fakeQueues) CatchUp(context.Context) bool   { return true }

// secondNode is a Router that knows one other node, number 2, which has the queue "far".
type secondNode struct{ unknown bool }

var second = NodeAddress{Fingerprint: endpoint.Fingerprint{2}, Host: "n2.example", Port: 7443}

func (r secondNode) Node(id raftstore.NodeID) (NodeAddress, bool) {
	return second, !r.unknown && id == 2
}

func (r secondNode) Queue(name string) (NodeAddress, bool) {
	return second, !r.unknown && name == "far"
}
func (secondNode) Member(endpoint.Fingerprint) bool { return false }

type testClock struct{}

func (testClock) Now() time.Time { return time.Now() }

func (testClock) AfterFunc(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }
