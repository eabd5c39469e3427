package transfer

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/fixture"
	"weida/segment"
	"weida/wal"
)

// receiverRig is a receiver on a real log, with the events that it delivered.
type receiverRig struct {
	*Receiver
	t    *testing.T
	disk *memfs.FS
	came []Event
	lost int // BodyLost events
	full bool
}

func newReceiverRig(t *testing.T) *receiverRig {
	disk, log, _ := fetchLog(t)
	l := &receiverRig{t: t, disk: disk}
	l.Receiver = New(Options{Spend: func(int64) {}}).NewReceiver(log, 2, func(p Event) bool {
		if l.full {
			return false
		}
		if p.Kind == BodyLost {
			l.lost++
		} else {
			l.came = append(l.came, p)
		}
		return true
	})
	return l
}

// leftovers lists the files of bodies and snapshots that the log did not have at the start.
func (l *receiverRig) leftovers() (list []string) {
	for _, f := range l.disk.Files() {
		named := strings.HasSuffix(f, "0002-0000000000000006.body")
		if strings.HasSuffix(f, ".body") && !named || strings.HasSuffix(f, ".tmp") {
			list = append(list, f)
		}
	}
	return list
}

func (l *receiverRig) clean() {
	l.t.Helper()
	if list := l.leftovers(); len(list) > 0 {
		l.t.Fatalf("leftover files: %v", list)
	}
	if l.limit.bodies.used+l.limit.snapshots.used+l.limit.deep.used != 0 || len(l.bodies) != 0 || l.snapshot != nil {
		l.t.Fatalf("%d and %d slots in use, %d bodies", l.limit.bodies.used, l.limit.snapshots.used, len(l.bodies))
	}
}

func stream(content []byte) []byte {
	sum := segment.DigestOf(content)
	return append(bytes.Clone(content), sum[:]...)
}

// bodyHead is the head of a stream with body 3.1 of n bytes.
func bodyHead(n int) *codec.StreamHead {
	return &codec.StreamHead{Kind: codec.BodyStream, Group: 1, From: 1, To: 2, Ref: fixture.Ref(3, 1), Length: int64(n)}
}

func TestReceiveBody(t *testing.T) {
	l := newReceiverRig(t)
	const n = 200_000
	body := fixture.Body(fixture.Ref(3, 1), n)
	whole := stream(body)
	// A stream that is cut at or within any chunk leaves no file, and the same body can be sent again.
	for at := 0; at < len(whole); at += chunkBytes / 2 {
		for _, end := range []error{nil, errNet} {
			r := io.Reader(bytes.NewReader(whole[:at]))
			if end != nil {
				r = io.MultiReader(r, iotest.ErrReader(end))
			}
			if err := l.Receive(1, bodyHead(n), r); !errors.Is(err, codec.ErrStreamLength) && !errors.Is(err, errNet) {
				t.Fatalf("cut at %d: %v", at, err)
			}
			l.clean()
		}
	}
	bad := bytes.Clone(whole)
	bad[1000] ^= 1
	if err := l.Receive(1, bodyHead(n), bytes.NewReader(bad)); !errors.Is(err, codec.ErrStreamDigest) {
		t.Fatalf("changed: %v", err)
	}
	l.clean()
	if len(l.came) != 0 || l.lost == 0 {
		t.Fatal("something came that was not whole")
	}
	other := bodyHead(n)
	other.To = 3
	if err := l.Receive(1, other, bytes.NewReader(whole)); !errors.Is(err, ErrNoReplica) {
		t.Fatalf("for another replica: %v", err)
	}
	l.full = true
	if err := l.Receive(1, bodyHead(n), bytes.NewReader(whole)); !errors.Is(err, errNotAccepting) {
		t.Fatalf("the replica has ended: %v", err)
	}
	l.clean()
	l.full = false
	if err := l.Receive(1, bodyHead(n), bytes.NewReader(whole)); err != nil {
		t.Fatal(err)
	}
	f := l.came[0].File
	if f.Ref() != fixture.Ref(3, 1) || f.Digest() != segment.DigestOf(body) {
		t.Fatalf("came %+v", f)
	}
	// A second copy is refused, and does not touch the first.
	if err := l.Receive(1, bodyHead(n), bytes.NewReader(whole)); err == nil {
		t.Fatal("received twice")
	}
	c := segment.Commit{Ref: f.Ref(), Length: n, Digest: f.Digest(), Large: true}
	a := &wal.Append{Entries: []segment.Entry{*fixture.Entry(2, 3, c)}, Large: []*wal.BodyFile{f}}
	if err := l.log.Append(a); err != nil {
		t.Fatal(err)
	}
	r, err := l.log.OpenBody(c)
	if err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	if _, err := r.WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), body) {
		t.Fatalf("%d bytes, %v", got.Len(), err)
	}
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
}

// A body is not received twice at once. Aborting it deletes its file even while a read is blocked.
func TestReceiveAborted(t *testing.T) {
	for _, how := range []string{"close", "term"} {
		l := newReceiverRig(t)
		const n = 200_000
		whole := stream(fixture.Body(fixture.Ref(3, 1), n))
		done := false
		r := io.MultiReader(bytes.NewReader(whole[:70_000]), readerFunc(func(p []byte) (int, error) {
			if done {
				return copy(p, whole[70_000:]), nil
			}
			done = true
			if err := l.Receive(1, bodyHead(n), bytes.NewReader(whole)); !errors.Is(err, errDuplicate) {
				t.Fatalf("received twice at a time: %v", err)
			}
			if !l.Receiving(fixture.Ref(3, 1)) {
				t.Fatal("not receiving")
			}
			if len(l.leftovers()) != 1 {
				t.Fatal("no file under way")
			}
			var err error
			if how == "close" {
				err = l.Close()
			} else {
				if err = l.AbortBodiesBefore(3); err != nil || len(l.leftovers()) != 1 {
					t.Fatalf("a body of the present term was dropped, %v", err)
				}
				err = l.AbortBodiesBefore(4)
			}
			if err != nil || len(l.leftovers()) != 0 {
				t.Fatalf("%v, left %v", err, l.leftovers())
			}
			return copy(p, whole[70_000:]), nil
		}))
		if err := l.Receive(1, bodyHead(n), r); !errors.Is(err, errNotAccepting) {
			t.Fatalf("received after it was given up: %v", err)
		}
		l.clean()
		err := l.Receive(1, bodyHead(n), bytes.NewReader(whole))
		if how == "close" {
			if !errors.Is(err, errNotAccepting) {
				t.Fatalf("received after close: %v", err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := l.came[0].File.Abort(); err != nil {
			t.Fatal(err)
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestReceiveLimits(t *testing.T) {
	l := newReceiverRig(t)
	l.limit.bodies.max = 0
	if err := l.Receive(1, bodyHead(100_000), bytes.NewReader(nil)); !errors.Is(err, errReceiveLimit) {
		t.Fatalf("no bound: %v", err)
	}
	l.limit.bodies.max = 1
	l.disk.SetCapacity(l.disk.Used() + 50_000)
	whole := stream(fixture.Body(fixture.Ref(3, 1), 200_000))
	if err := l.Receive(1, bodyHead(200_000), bytes.NewReader(whole)); !errors.Is(err, fsync.ErrDiskFull) {
		t.Fatalf("full disk: %v", err)
	}
	l.clean()
	l.disk.SetCapacity(0)
}

// sampleSnapshot returns a snapshot with five members and three runs.
func sampleSnapshot(t *testing.T) []byte {
	var head codec.SnapshotHead
	for id := base.ReplicaID(1); id <= 5; id++ {
		head.Conf.Voters = append(head.Conf.Voters, id)
		head.Members = append(head.Members, base.Member{Replica: id, Node: base.NodeID(id)})
	}
	var b bytes.Buffer
	_, err := codec.WriteSnapshot(&b, &head, fixture.Snapshot{
		State: bytes.Repeat([]byte("machine"), 30_000),
		Runs:  []fixture.Run{{First: fixture.Ref(1, 4), N: 3}, {First: fixture.Ref(2, 1), N: 1 << 40}},
		Large: []segment.Commit{{Ref: fixture.Ref(2, 500), Length: 1 << 30, Large: true}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// A snapshot stream that is cut or changed anywhere leaves no file. A complete one reports its members and runs.
func TestReceiveSnapshot(t *testing.T) {
	l := newReceiverRig(t)
	content := sampleSnapshot(t)
	whole := stream(content)
	h := &codec.StreamHead{
		Kind: codec.SnapshotStream, Group: 1, From: 1, To: 2, Term: 4, Mark: wal.Mark{Term: 3, Index: 77},
		Length: int64(len(content)),
	}
	for at := 0; at < len(whole); at += 1 + at/10 {
		if err := l.Receive(1, h, bytes.NewReader(whole[:at])); !errors.Is(err, codec.ErrStreamLength) {
			t.Fatalf("cut at %d: %v", at, err)
		}
		l.clean()
		bad := bytes.Clone(whole)
		bad[at] ^= 4
		err := l.Receive(1, h, bytes.NewReader(bad))
		if !errors.Is(err, codec.ErrStreamDigest) && !errors.Is(err, codec.ErrSnapshot) {
			t.Fatalf("changed at %d: %v", at, err)
		}
		l.clean()
	}
	if !l.BeginLocalSnapshot() {
		t.Fatal("no snapshot of its own although none arrives")
	}
	if err := l.Receive(1, h, bytes.NewReader(whole)); !errors.Is(err, errNotAccepting) {
		t.Fatalf("beside one of its own: %v", err)
	}
	l.EndLocalSnapshot()
	if err := l.Receive(1, h, bytes.NewReader(whole)); err != nil {
		t.Fatal(err)
	}
	if l.BeginLocalSnapshot() {
		t.Fatal("a snapshot of its own beside one that arrives")
	}
	s := l.came[0].Snapshot
	if s.Mark != h.Mark || s.Sender != 1 || s.Term != 4 || s.Runs.Len() != 3 || len(s.Head.Members) != 5 {
		t.Fatalf("came %+v", s)
	}
	if _, err := l.log.OpenSnapshot(); !errors.Is(err, wal.ErrAbsent) {
		t.Fatalf("it counts before it is committed: %v", err)
	}
	if err := s.Writer.Abort(); err != nil {
		t.Fatal(err)
	}
	if err := l.Receive(1, h, bytes.NewReader(whole)); !errors.Is(err, errNotAccepting) {
		t.Fatalf("two snapshots at a time: %v", err)
	}
	l.ReleaseSnapshot()
	l.clean()
}

// The queue limits each kind of event that a peer can cause at will.
func TestEventQueueIsBounded(t *testing.T) {
	for _, kind := range []EventKind{FrameReceived, BodyLost, SnapshotObsolete} {
		var b EventQueue
		for range queueEventsMax {
			if taken, _ := b.Put(Event{Kind: kind}); !taken {
				t.Fatalf("kind %d: refused too early", kind)
			}
		}
		if taken, _ := b.Put(Event{Kind: kind}); taken {
			t.Errorf("kind %d is not bounded", kind)
		}
		n := len(b.Take(nil))
		if taken, _ := b.Put(Event{Kind: kind}); n != queueEventsMax || !taken {
			t.Errorf("kind %d: %d taken, and no space after it", kind, n)
		}
	}
}

// Deep snapshots that are being installed leave the slots of small ones free, and have a limit of their own.
func TestDeepSnapshotsDelayNoSmallOne(t *testing.T) {
	service, content := New(Options{}), sampleSnapshot(t)
	head := &codec.StreamHead{
		Kind: codec.SnapshotStream, Group: 1, From: 1, To: 2, Term: 4, Mark: wal.Mark{Term: 3, Index: 77},
		Length: int64(len(content)),
	}
	for i := range receiveDeepMax + 1 {
		_, log, _ := fetchLog(t)
		r := service.NewReceiver(log, 2, func(e Event) bool {
			t.Cleanup(func() { _ = e.Snapshot.Writer.Abort() }) // the log cannot close before
			return true
		})
		err := r.Receive(1, head, bytes.NewReader(stream(content)))
		if (i == receiveDeepMax) != errors.Is(err, errReceiveLimit) || service.limit.snapshots.used != 0 {
			t.Errorf("snapshot %d: %v; %d slots of small ones are in use", i, err, service.limit.snapshots.used)
		}
	}
}
