package rig

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/inprocess"
	"weida/segment"
)

// Frames is one node with the queues "demo" and "other", to which a test speaks in frames.
type Frames struct {
	*inprocess.Cluster
	conns []*endpoint.Conn
}

func NewFrames(t *testing.T, options ...inprocess.Option) *Frames {
	t.Helper()
	r := &Frames{Cluster: inprocess.Start(t, 1, append(options, inprocess.Seedless)...)}
	r.MakeQueue("demo", control.QueueSpec{})
	r.MakeQueue("other", control.QueueSpec{})
	return r
}

// NewFaultyFrames is NewFrames on a file system that a test can make fail.
func NewFaultyFrames(t *testing.T) (*Frames, *faultfs.FS) {
	t.Helper()
	files := faultfs.New(fsync.OS())
	return NewFrames(t, func(c *broker.Config) { OnFiles(c, files) }), files
}

// Replica returns the node's open queue with a name, or nil.
func (r *Frames) Replica(name string) *engine.Queue { return ReplicaOf(r.Nodes[0], name) }

// Segments matches the files of demo's log.
func (r *Frames) Segments() string { return filepath.Join(r.GroupDir(0, "demo"), "*.seg") }

// HangUp closes all connections, so that the node need not wait for its clients when it stops.
func (r *Frames) HangUp() {
	for _, c := range r.conns {
		c.Close()
	}
	r.conns = nil
}

func (r *Frames) Close() {
	r.T.Helper()
	r.HangUp()
	r.Stop(0)
}

func (r *Frames) Reopen() {
	r.T.Helper()
	r.Close()
	r.Start(0)
}

// Conn returns a connection to the first node that ends with the test.
func (r *Frames) Conn() *endpoint.Conn { return r.ConnTo(0) }

func (r *Frames) ConnTo(node int) *endpoint.Conn {
	r.T.Helper()
	o := endpoint.DialOptions{Identity: r.Key, Trust: r.Trust}
	c, err := endpoint.Dial(r.Ctx, r.Configs[node].Listen, o)
	for err != nil && r.Ctx.Err() == nil { // a handshake can time out on a slow machine
		c, err = endpoint.Dial(r.Ctx, r.Configs[node].Listen, o)
	}
	r.Check(err)
	r.T.Cleanup(c.Close)
	r.conns = append(r.conns, c)
	return c
}

// Ask opens a stream on a new connection, and sends frames on it.
func (r *Frames) Ask(frames ...wire.Frame) *Line {
	r.T.Helper()
	return r.OpenLine(r.Conn(), frames...)
}

// Line is one stream as a client sees it.
type Line struct {
	*Frames
	Conn   *endpoint.Conn
	Stream *quic.Stream
	In     *wire.Reader
	Opened *wire.Opened
}

// OpenLine opens a stream and sends frames on it.
func (r *Frames) OpenLine(conn *endpoint.Conn, frames ...wire.Frame) *Line {
	r.T.Helper()
	stream, err := conn.OpenStreamSync(r.Ctx)
	r.Check(err)
	r.Check(stream.SetDeadline(time.Now().Add(inprocess.Timeout)))
	l := &Line{Frames: r, Conn: conn, Stream: stream, In: wire.NewReader(stream)}
	l.Send(frames...)
	return l
}

func (l *Line) Send(frames ...wire.Frame) {
	l.T.Helper()
	var b []byte
	for _, f := range frames {
		b = wire.Append(b, f)
	}
	if _, err := l.Stream.Write(b); err != nil {
		l.T.Fatal(err)
	}
}

// Next returns the next frame; its bytes are valid until the one after it.
func (l *Line) Next() wire.Frame {
	l.T.Helper()
	f, err := l.In.Next()
	if err != nil {
		l.T.Fatalf("instead of a frame: %v", err)
	}
	return f
}

// Frame returns the next frame, which must be a T.
func Frame[T wire.Frame](l *Line) T {
	l.T.Helper()
	f := l.Next()
	want, ok := f.(T)
	if !ok {
		l.T.Fatalf("got %T %+v, want a %T", f, f, want)
	}
	return want
}

// End expects an ERROR frame with that code.
func (l *Line) End(code wire.Code) {
	l.T.Helper()
	if got := Frame[*wire.ErrorFrame](l); got.Code != code {
		l.T.Errorf("ended with %v (%s), want %v", got.Code, got.Detail, code)
	}
}

// Refused expects REFUSED of that sequence.
func (l *Line) Refused(seq uint64, code wire.Code) {
	l.T.Helper()
	if got := Frame[*wire.Refused](l); got.Seq != seq || got.Code != code {
		l.T.Errorf("refused %d with %v (%s), want %d with %v", got.Seq, got.Code, got.Detail, seq, code)
	}
}

// Admitted expects OPENED.
func (l *Line) Admitted() *Line {
	l.T.Helper()
	l.Opened = Frame[*wire.Opened](l)
	return l
}

// DemoProducer opens a stream that publishes to demo.
func (r *Frames) DemoProducer(want wire.Want) *Line {
	r.T.Helper()
	return r.Ask(&wire.OpenProducer{Queue: "demo", Want: want}).Admitted()
}

// DemoConsumer opens a stream that consumes from demo.
func (r *Frames) DemoConsumer(subscription string, credit uint64) *Line {
	r.T.Helper()
	return r.Ask(&wire.OpenConsumer{Queue: "demo", Subscription: subscription, Credit: credit}).Admitted()
}

// Put publishes one small message that must be confirmed.
func (l *Line) Put(seq uint64, body string) *wire.EvidenceFrame {
	l.T.Helper()
	l.Send(&wire.Publish{Seq: seq, Low: 1, Body: []byte(body)})
	e := Frame[*wire.EvidenceFrame](l)
	if e.First != seq || e.Count != 1 {
		l.T.Fatalf("evidence of %d and %d more, want of %d", e.First, e.Count-1, seq)
	}
	return e
}

// Get expects a delivery of a small message.
func (l *Line) Get(offset, attempt uint64, body string) *wire.Deliver {
	l.T.Helper()
	d := *Frame[*wire.Deliver](l)
	if d.Offset != offset || d.Attempt != attempt || string(d.Body) != body || d.Digest != segment.DigestOf([]byte(body)) {
		l.T.Fatalf("delivered %d attempt %d: %.40q; want %d attempt %d: %.40q", d.Offset, d.Attempt, d.Body,
			offset, attempt, body)
	}
	return &d
}

// Settle settles a delivery and expects the answer.
func (l *Line) Settle(d *wire.Deliver, verb wire.Verb, want wire.Code) {
	l.T.Helper()
	l.Send(&wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: verb})
	if got := Frame[*wire.Settled](l); got.Offset != d.Offset || got.Attempt != d.Attempt || got.Code != want {
		l.T.Fatalf("settled %d attempt %d: %v, want %d attempt %d: %v", got.Offset, got.Attempt, got.Code,
			d.Offset, d.Attempt, want)
	}
}

// Deletes deletes demo without draining, and waits until it has left the registry. Clients keep their connections.
func (r *Frames) Deletes() {
	r.T.Helper()
	r.Change(Remove("demo", 0))
	r.AwaitGone("demo")
}

// Named opens a stream of a producer with an id.
func (r *Frames) Named(id string) *Line {
	r.T.Helper()
	return r.Ask(&wire.OpenProducer{Queue: "demo", Producer: id, Want: wire.Stored(wire.Flushed)}).Admitted()
}

// Say publishes one message of a producer with an id.
func (l *Line) Say(seq, low uint64, body string) {
	l.Send(&wire.Publish{Seq: seq, Low: low, Body: []byte(body)})
}

// StoredAt expects evidence that the sequence is stored at that offset.
func (l *Line) StoredAt(seq, offset uint64) *wire.EvidenceFrame {
	l.T.Helper()
	e := Frame[*wire.EvidenceFrame](l)
	if e.First != seq || e.Count != 1 || e.Offset != offset || !e.Evidence.Covers(wire.Stored(wire.Flushed)) {
		l.T.Fatalf("evidence %+v, want sequence %d at offset %d", e, seq, offset)
	}
	return e
}

// Instance opens a stream of the producer svc for an instance, and leaves the answer unread.
func (r *Frames) Instance(instance, resume uint64) *Line {
	r.T.Helper()
	return r.Ask(&wire.OpenProducer{
		Queue: "demo", Producer: "svc", Want: wire.Stored(wire.Flushed), Instance: instance, Resume: resume,
	})
}

// CloseBroken is close for a node whose storage failed: it says so.
func (r *Frames) CloseBroken() {
	r.T.Helper()
	r.HangUp()
	if err := r.Nodes[0].Close(); err == nil || !strings.Contains(err.Error(), "input/output error") {
		r.T.Errorf("a node with a failed flush closed with %v", err)
	}
	r.Nodes[0] = nil
}

// Crash restarts the node on the directory as a kill -9 would leave it now. fault may inject a fault before the node
// opens.
func (r *Frames) Crash(fault func()) {
	r.T.Helper()
	dir := r.Configs[0].Dir + ".copy"
	CopyDir(r.T, r.Configs[0].Dir, dir)
	r.Close()
	r.Check(os.RemoveAll(r.Configs[0].Dir))
	Move(r.T, dir, r.Configs[0].Dir)
	fault()
	r.Start(0)
}

func (r *Frames) Subscriptions() (n int) {
	r.Replica("demo").Read(func(s *queue.State) { n = s.Subscriptions() })
	return n
}
