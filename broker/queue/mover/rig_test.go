package mover

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"log/slog"
	"testing"
	"time"

	"weida/broker/api/capacity"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/raftstore"
	"weida/segment"
)

// moveWorld is a registry and queues whose commands are applied at once. A target's real state detects duplicates.
type moveWorld struct {
	*testing.T
	registry *control.State
	clock    manualClock
	queues   map[uint64]*worldQueue // by uid
	// fault is called before and after each command and publish. If it returns true, the call fails there.
	fault func() bool
	wants []wire.Want // of each Open
	by    string      // the sender of each apply
	// snapshots restores a queue from its snapshot after each command of its mover.
	snapshots bool

	// These apply to the message large. openErr does so also if it has headers.
	nodeRefusesLarge bool
	openErr, readErr error
}

// worldQueue is a queue of a moveWorld, and the Port of its movers.
type worldQueue struct {
	*engine.Queue
	state  *queue.State // of the Queue, whose machine applies nothing
	w      *moveWorld
	bodies [][]byte // by Ref.Seq - 1
	open   int      // readers of bodies
	down   bool     // it answers no mover
}

func newMoveWorld(t *testing.T) *moveWorld {
	w := &moveWorld{T: t, registry: control.NewState(), queues: map[uint64]*worldQueue{}}
	w.fault = func() bool { return false }
	w.control(control.Command{Raise: &control.Raise{To: control.MinClusterVersion}})
	return w
}

func (w *moveWorld) control(c control.Command) control.Result {
	w.Helper()
	res := w.registry.Apply(w.registry.Version()+1, c)
	if res.Err != nil {
		w.Fatal(res.Err)
	}
	return res
}

// apply creates or changes a queue.
func (w *moveWorld) apply(name string, spec control.QueueSpec) *worldQueue {
	w.Helper()
	k := w.control(control.Command{Mutation: &control.Mutation{
		Verb: control.Apply, Kind: control.KindQueue, Name: name, Queue: &spec, At: 1, By: w.by,
	}}).Queue
	q := w.queues[k.Metadata.UID]
	if q == nil {
		q = &worldQueue{w: w}
		q.start(name, raftstore.GroupID(k.Metadata.UID))
		w.queues[k.Metadata.UID] = q
	}
	q.SetSpec(k.Spec, false)
	q.do(queue.Command{Kind: queue.Configure, MaxMessages: spec.Limits.Messages, MaxBytes: spec.Limits.Bytes})
	q.do(queue.Command{Kind: queue.SetPolicy, Policy: &queue.Policy{DeadLetter: spec.Delivery.KeepsDeadLetters()}})
	return q
}

// start gives q an empty engine.Queue.
func (q *worldQueue) start(name string, id raftstore.GroupID) {
	q.Queue = engine.New(engine.Options{
		Name: name, ID: id, Log: slog.New(slog.DiscardHandler), Clock: &q.w.clock,
		ClusterVersion: q.w.registry.ClusterVersion,
	})
	engine.NewMachine(q.Queue).Attach(worldBodies{q: q})
	q.Read(func(s *queue.State) { q.state = s })
}

// restore replaces the state by that of a snapshot.
func (q *worldQueue) restore(snapshot []byte) {
	q.w.Helper()
	if err := engine.NewMachine(q.Queue).Restore(raftstore.PlainSnapshot(snapshot)); err != nil {
		q.w.Fatal(err)
	}
	q.Read(func(s *queue.State) { q.state = s })
}

// manualClock moves only when a test sets it. A mover needs no timers.
type manualClock struct{ now time.Time }

func (c *manualClock) Now() time.Time { return c.now }

func (*manualClock) AfterFunc(time.Duration, func()) func() bool { return func() bool { return true } }

func (w *moveWorld) remove(q *worldQueue) {
	w.control(control.Command{Mutation: &control.Mutation{
		Verb: control.Delete, Kind: control.KindQueue, Name: q.Name(), At: 1,
	}})
	w.control(control.Command{Remove: &control.Remove{Kind: control.KindQueue, UID: q.uid()}})
	delete(w.queues, q.uid())
}

func deadLettersTo(name string) control.QueueSpec {
	return control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: name}}
}

func holding(messages uint64) control.QueueSpec {
	return control.QueueSpec{Limits: control.QueueLimits{Messages: messages}}
}

func (q *worldQueue) uid() uint64 { return uint64(q.ID()) }

// do applies a command and returns its first effect.
func (q *worldQueue) do(c queue.Command) queue.Effect {
	return append(q.state.Apply(c, nil), queue.Effect{})[0]
}

// store applies a publish.
func (q *worldQueue) store(c queue.Command, headers wire.Headers, payload []byte) queue.Effect {
	body := append(headers.Append(nil), payload...)
	q.bodies = append(q.bodies, body)
	digest := sha256.Sum256(body)
	c.Body, c.Digest = queue.Ref{Term: 1, Seq: uint64(len(q.bodies))}, [16]byte(digest[:])
	c.Length, c.HeaderBytes = int64(len(body)), uint32(len(body)-len(payload))
	return q.do(c)
}

// publish stores messages with the same headers, as an admin.
func (q *worldQueue) publish(headers wire.Headers, payloads ...string) {
	for _, p := range payloads {
		q.store(queue.Command{Kind: queue.Publish, TrustedOrigin: len(headers) > 0}, headers, []byte(p))
	}
}

// reject publishes messages, and rejects all ready ones.
func (q *worldQueue) reject(payloads ...string) {
	q.publish(nil, payloads...)
	q.settle(queue.Reject)
}

// settle delivers and settles every ready message.
func (q *worldQueue) settle(verb queue.Verb) {
	for q.Counts().Ready > 0 {
		q.settleSome(verb)
	}
}

func (q *worldQueue) settleSome(verb queue.Verb) {
	for _, e := range q.state.Apply(queue.Command{Kind: queue.Attach, Subscription: "s", Session: 1, Limit: 1000}, nil) {
		if e.Kind == queue.Assigned {
			q.do(queue.Command{
				Kind: queue.Settle, Subscription: "s", Session: 1, Offset: e.Offset, Attempt: e.Attempt, Term: 1, Verb: verb,
			})
		}
	}
	q.do(queue.Command{Kind: queue.Unsubscribe, Subscription: "s"})
}

// contents returns the payloads and the headers of the present messages.
func (q *worldQueue) contents() (payloads []string, headers []wire.Headers) {
	messages, _, _ := q.Peek(0, 10_000)
	for _, m := range messages {
		body := q.bodies[m.Ref.Seq-1]
		h, err := wire.ParseHeaders(body[:m.HeaderBytes])
		if err != nil {
			q.w.Fatal(err)
		}
		payloads, headers = append(payloads, string(body[m.HeaderBytes:])), append(headers, h)
	}
	return payloads, headers
}

// run steps a mover until it is idle or has to wait, and reports whether it is idle.
func (q *worldQueue) run(m *Mover) bool {
	for range 1000 {
		wait, idle := m.Step(q.w.Context())
		if q.open != 0 {
			q.w.Fatalf("%d bodies are open", q.open)
		}
		if idle || wait > 0 {
			return idle
		}
	}
	panic("the mover makes no progress")
}

// move runs a new mover, as a new leader does.
func (q *worldQueue) move() bool { return q.run(New(q.Queue, q)) }

var errFault = &wire.Error{Code: wire.LeaderChanged}

func (q *worldQueue) Ask(_ context.Context, c queue.Command) (queue.Effect, *wire.Error) {
	if q.w.fault() {
		return queue.Effect{}, errFault
	}
	c, err := queue.Decode(c.Append(nil))
	if err != nil {
		q.w.Fatal(err)
	}
	if v := c.ClusterVersion(); v > q.w.registry.ClusterVersion() {
		q.w.Fatalf("%+v needs cluster version %d", c, v)
	}
	e := q.do(c)
	if q.w.snapshots {
		snapshot := q.state.Snapshot()
		q.restore(snapshot)
		if !bytes.Equal(q.state.Snapshot(), snapshot) {
			q.w.Fatalf("the snapshot after %+v changes when it is restored", c)
		}
	}
	if !q.w.fault() {
		return e, nil
	}
	return queue.Effect{}, errFault
}

func (q *worldQueue) Registry(f func(*control.State)) { f(q.w.registry) }

// The registry of a world is always current. No requester is full, and a skip is noted at once.
func (*worldQueue) AwaitRoutes(string)                                      {}
func (*worldQueue) CatchUp(context.Context) bool                            { return true }
func (*worldQueue) RequesterIsFull(context.Context, control.Exclusive) bool { return false }
func (*worldQueue) Skip(uint64) bool                                        { return true }

func (q *worldQueue) Open(_ context.Context, t Target) (Stream, *wire.Error) {
	q.w.wants = append(q.w.wants, t.Want)
	target := q.w.queues[t.UID]
	if target == nil {
		return nil, &wire.Error{Code: wire.QueueDeleted}
	}
	if target.down {
		return nil, &wire.Error{Code: wire.NoQuorum}
	}
	return &worldStream{target: target, claim: target.do(queue.Command{Kind: queue.Claim, Producer: t.Producer})}, nil
}

// worldBodies is the group of a worldQueue.
type worldBodies struct {
	raftstore.Group
	q *worldQueue
}

func (g worldBodies) OpenBody(c segment.Commit) (raftstore.BodyReader, error) {
	body := g.q.bodies[c.Ref.Seq-1]
	if bytes.HasSuffix(body, []byte(large)) && g.q.w.openErr != nil {
		return nil, g.q.w.openErr
	}
	g.q.open++
	return worldBody{bytes.NewReader(body), g.q}, nil
}

type worldBody struct {
	*bytes.Reader
	q *worldQueue
}

func (b worldBody) Read(p []byte) (int, error) {
	if b.Size() == int64(len(large)) && b.q.w.readErr != nil {
		return 0, b.q.w.readErr
	}
	return b.Reader.Read(p)
}

func (b worldBody) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, struct{ io.Reader }{b}) }

func (worldBody) Bytes() []byte   { return nil }
func (b worldBody) Length() int64 { return b.Size() }
func (b worldBody) Close() error  { b.q.open--; return nil }

type worldStream struct {
	target  *worldQueue
	claim   queue.Effect
	results []*wire.Error
	last    uint64 // the highest sequence that was sent
}

func (s *worldStream) Next() uint64 { return s.claim.Next }
func (s *worldStream) Low() uint64  { return s.claim.Low }
func (s *worldStream) Close()       {}

func (s *worldStream) Send(_ context.Context, m Message) {
	s.results = append(s.results, s.send(m))
}

func (s *worldStream) send(m Message) *wire.Error {
	w := s.target.w
	if m.Seq <= s.last {
		w.Fatalf("sequence %d follows %d on one stream", m.Seq, s.last)
	}
	s.last = m.Seq
	payload, err := io.ReadAll(m.Body)
	if err != nil {
		return &wire.Error{Code: wire.BodyBroken}
	}
	if int64(len(payload)) != m.Length || m.Headers.Validate() != nil {
		w.Fatalf("%d bytes of %d, headers %v: %v", len(payload), m.Length, m.Headers, err)
	}
	if w.fault() || s.target.down {
		return errFault
	}
	if most := s.target.Spec().Limits.MessageBytes; (most != 0 && uint64(m.Length) > most) ||
		(w.nodeRefusesLarge && string(payload) == large) {
		return &wire.Error{Code: wire.TooLarge}
	}
	c := queue.Command{Kind: queue.PublishClaimed, Slot: s.claim.Slot, Epoch: s.claim.Epoch, Seq: m.Seq, Low: m.Low}
	switch e := s.target.store(c, m.Headers, payload); {
	case w.fault():
		return errFault
	case e.Kind == queue.Refused:
		return &wire.Error{Code: refusalCodes[e.Reason]}
	}
	return nil
}

func (s *worldStream) Flush(context.Context) (results []*wire.Error) {
	results, s.results = s.results, nil
	return results
}

func (s *worldStream) Room(context.Context) (messages, bytes uint64, _ *wire.Error) {
	c := s.target.Counts()
	return c.Present(), c.Bytes - c.Present()*queue.MessageCost, nil
}

func (s *worldStream) BodyBytes(context.Context) (uint64, bool) { return s.target.BodyBytes(), true }

func (s *worldStream) ReadHistory(context.Context, *capacity.Contents) *wire.Error {
	return &wire.Error{Code: wire.NoHistory}
}

// deposed returns a copy of the queue that keeps the state and the spec that it has now.
func (q *worldQueue) deposed() *worldQueue {
	old := *q
	old.start(q.Name(), q.ID())
	old.restore(q.state.Snapshot())
	old.SetSpec(q.Spec(), false)
	return &old
}

// deposedPort is the port of a leader that can still reach the target, but commits nothing.
type deposedPort struct{ *worldQueue }

func (deposedPort) Ask(context.Context, queue.Command) (queue.Effect, *wire.Error) {
	return queue.Effect{}, errFault
}

// refusalCodes has the refusals that a target of a moveWorld can give.
var refusalCodes = map[queue.Reason]wire.Code{
	queue.SeqRetired: wire.SequenceRetired, queue.SeqConflict: wire.SequenceConflict, queue.Fenced: wire.ProducerFenced,
	queue.Full: wire.QueueFull, queue.TooLong: wire.QueueFull,
}
