package pool

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/memfs"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// The simulator runs replicated pools. These tests have a pool with one owner, whose rounds and flushes they step.
type node struct {
	*Pool
	t       testing.TB
	disk    *memfs.FS
	flusher *fsync.Flusher
	host    *raftstore.Host
	own     *engine.Queue
	// released counts the bodies that the pool has released since the start.
	released uint64
	wanted   bool     // a request has found each open member
	later    []func() // of Options.Later
}

func (n *node) Attach(g raftstore.Group) { n.Pool.Attach(countingGroup{g, &n.released}) }

type countingGroup struct {
	raftstore.Group
	released *uint64
}

func (g countingGroup) Release(ref raftstore.BodyRef) { g.ReleaseRun(ref, 1) }

func (g countingGroup) ReleaseRun(first raftstore.BodyRef, n uint64) {
	*g.released += n
	g.Group.ReleaseRun(first, n)
}

type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

func (systemClock) AfterFunc(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }

func newQueue(uid uint64, name string) *engine.Queue {
	return engine.New(engine.Options{
		Name: name, ID: raftstore.GroupID(uid), Log: slog.New(slog.DiscardHandler), Clock: systemClock{},
		Changed: func(uint64) {},
	})
}

func start(t testing.TB, disk *memfs.FS) *node {
	n := &node{t: t, disk: disk, own: newQueue(2, "pool")}
	root, err := disk.OpenDir("/")
	n.check(err)
	n.flusher = fsync.NewFlusher(fsync.Options{Root: root, Strategy: fsync.Files})
	store, err := wal.OpenStore(disk, "/data", wal.Options{Flusher: n.flusher, Boot: segment.Boot(disk.BootID())})
	n.check(err)
	n.host = raftstore.NewHost(raftstore.HostOptions{Store: store, Shards: 1})
	own := engine.NewMachine(n.own)
	n.Pool = New(Options{
		Own: own, Opened: func(*engine.Queue) {}, MayClose: func(*engine.Queue) bool { return !n.wanted },
		Closed: func(*engine.Queue) {}, Left: func(uint64) {}, Changed: func(uint64) {}, LeaderChanged: func() {},
		Later: func(f func()) { n.later = append(n.later, f) }, RolesAtOnce: 2,
		Open: func(uid uint64, name string) Machine { return engine.NewMachineBeside(newQueue(uid, name), own) },
	})
	_, err = n.host.OpenOwner(n.own.ID(), n, raftstore.OwnerOptions{Create: true})
	n.check(err)
	n.settle()
	return n
}

func (n *node) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// write runs rounds without a flush.
func (n *node) write() {
	for n.host.Step() {
	}
}

func (n *node) settle() {
	for n.write(); n.flusher.Step(); n.write() {
	}
}

func (n *node) cutPower() *node {
	n.disk.PowerCut(memfs.KeepNone, nil)
	return start(n.t, n.disk)
}

// join makes queues members. The version of the registry is the queue's uid.
func (n *node) join(uids ...uint64) {
	n.t.Helper()
	for _, want := range []bool{false, true} {
		for _, uid := range uids {
			if done, err := n.Join(uid, fmt.Sprint("q", uid), uid, false); done != want || err != nil {
				n.t.Fatalf("the join of %d gives %v and %v", uid, done, err)
			}
		}
		n.settle()
	}
}

func (n *node) closeIdle() {
	n.CloseIdle()
	n.CloseIdle()
}

func (n *node) snapshot() []byte {
	var b bytes.Buffer
	_, err := n.Snapshot().WriteTo(&b)
	n.check(err)
	return b.Bytes()
}

// producer counts the answers to its messages.
type producer struct {
	*engine.Producer
	seq       uint64
	confirmed atomic.Uint64
	others    atomic.Uint64
}

func (p *producer) Evidence(f wire.EvidenceFrame, _ int64)    { p.confirmed.Add(f.Count) }
func (p *producer) Below(engine.Message, *wire.Below)         { p.others.Add(1) }
func (p *producer) Refused(engine.Message, *wire.Error)       { p.others.Add(1) }
func (p *producer) Indeterminate(engine.Message, *wire.Error) { p.others.Add(1) }
func (*producer) Repeat(engine.Message)                       {}
func (*producer) Flush()                                      {}
func (*producer) Explain(err error) (*wire.Error, bool)       { return engine.Refusal(err), false }
func (*producer) ProducerMoved()                              {}
func (*producer) ProducerFenced()                             {}

func (n *node) producer(uid uint64) *producer {
	q := n.Use(uid)
	q.SetSpec(control.QueueSpec{}.WithDefaults(), false)
	n.Serve(uid)
	p := new(producer)
	if term := q.Leadership().Local; term != nil {
		p.Producer, _ = q.NewProducer(term, wire.Stored(wire.Flushed), p)
	}
	return p
}

// publish reports whether the pool has had room for the messages.
func (p *producer) publish(bodies ...string) bool {
	b := engine.Batch{Free: func() {}}
	for k, body := range bodies {
		f := &wire.Publish{Seq: p.seq + 1 + uint64(k), Body: []byte(body)}
		m, refused := p.Admit(f, math.MaxInt32)
		if refused != nil {
			panic(refused)
		}
		b.Messages = append(b.Messages, m)
		b.Items = append(b.Items, p.Item(f, f.Body))
	}
	p.seq += uint64(len(bodies))
	return p.TryPublish(b)
}

func (n *node) wantBodies(uid uint64, want ...string) {
	n.t.Helper()
	q := n.Use(uid)
	messages, _, _ := q.Peek(0, len(want)+1)
	var bodies []string
	for _, m := range messages {
		_, r, err := q.OpenMessage(m)
		n.check(err)
		body, err := io.ReadAll(r)
		n.check(errors.Join(err, r.Close()))
		bodies = append(bodies, string(body))
	}
	if !slices.Equal(bodies, want) {
		n.t.Errorf("queue %d has %q, want %q", uid, bodies, want)
	}
}

func TestQueuesShareAnEntryAndKeepTheirMessages(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10, 11)
	a, b, before := n.producer(10), n.producer(11), n.own.Group().Status().Marks.Written
	a.publish("a1")
	b.publish("b1", "b2")
	a.publish("a2")
	n.write()
	if a.confirmed.Load()+b.confirmed.Load() > 0 {
		t.Error("messages are confirmed before their flush")
	}
	n.settle()
	entries := n.own.Group().Status().Marks.Written - before
	if entries != 1 || a.confirmed.Load() != 2 || b.confirmed.Load() != 2 {
		t.Errorf("%d entries have confirmed %d and %d messages", entries, a.confirmed.Load(), b.confirmed.Load())
	}
	n = n.cutPower()
	n.wantBodies(10, "a1", "a2")
	n.wantBodies(11, "b1", "b2")
}

func TestSnapshotIsTheSameWhicheverMembersAreOpen(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10, 11, 12)
	n.producer(10).publish("a")
	n.Use(11)
	n.settle()
	open := n.snapshot()
	n.closeIdle()
	if !n.IsClosed(10) || !n.IsClosed(11) || !bytes.Equal(open, n.snapshot()) {
		t.Fatal("a member is open, or closing has changed the snapshot")
	}
	other := start(t, memfs.New())
	other.join(9, 10)
	left := other.Use(9)
	other.check(other.Restore(raftstore.PlainSnapshot(open)))
	if !bytes.Equal(open, other.snapshot()) || !other.IsClosed(10) || left.Enter() {
		t.Errorf("the restored pool has the members %v", other.Members())
	}
	for _, damaged := range [][]byte{nil, open[:len(open)-1], append([]byte{2}, open[1:]...), append(open, 5, 0, 0)} {
		if other.Restore(raftstore.PlainSnapshot(damaged)) == nil {
			t.Errorf("%x is restored", damaged)
		}
	}
}

func TestMemberThatARequestHasFoundStaysOpen(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10)
	p := n.producer(10)
	n.wanted = true
	n.closeIdle()
	p.publish("a")
	n.settle()
	if n.IsClosed(10) || p.confirmed.Load() != 1 {
		t.Errorf("%d messages are confirmed", p.confirmed.Load())
	}
}

func TestClosedMemberListsItsBodies(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10, 11)
	a, b := n.producer(10), n.producer(11)
	for range 300 {
		a.publish("a", "a")
		b.publish("b")
	}
	n.settle()
	open := maps.Collect(n.Snapshot().Bodies)
	n.closeIdle()
	if closed := maps.Collect(n.Snapshot().Bodies); !n.IsClosed(10) || len(open) < 600 || !maps.Equal(open, closed) {
		t.Errorf("the open members have %d runs, and the closed ones %d", len(open), len(closed))
	}
}

func TestPreviewSumsTheMembers(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10, 11, 12)
	for _, uid := range n.Members() {
		n.producer(uid).publish("a", "b")
	}
	n.settle()
	var fromSnapshot previewer
	fromSnapshot.queues = make(map[uint64]*engine.Preview)
	n.check(fromSnapshot.restore(n.snapshot()))
	if len(fromSnapshot.queues) != 4 {
		t.Errorf("the snapshot has the queues %v", fromSnapshot.queues)
	}
	_, err := n.Leave(11, 20)
	n.check(err)
	n.settle()
	n.disk.PowerCut(memfs.KeepNone, nil)
	root, err := n.disk.OpenDir("/")
	n.check(err)
	flusher := fsync.NewFlusher(fsync.Options{Root: root, Strategy: fsync.Files})
	store, err := wal.OpenStore(n.disk, "/data", wal.Options{Flusher: flusher, Boot: segment.Boot(n.disk.BootID())})
	n.check(err)
	log, err := store.OpenLog(n.own.ID())
	n.check(err)
	if got, err := PreviewOf(&raftstore.LogReader{Log: log}); got != (Preview{Messages: 4}) || err != nil {
		t.Errorf("%+v: %v", got, err)
	}
}

// A log must show whether it is that of a pool.
func TestFormatsDifferFromThoseOfAQueue(t *testing.T) {
	for k := range 256 {
		if _, err := queue.Decode([]byte{byte(k)}); isCommand([]byte{byte(k)}) && err == nil {
			t.Errorf("%#x begins a command of both", k)
		}
	}
	var r queue.Restorer
	if r.Write(append([]byte{snapshotFormat}, emptyState.encoded[1:]...)) == nil {
		t.Error("a queue takes the format of a pool's snapshot")
	}
}

func TestMemberStaysOpenWhileItIsNeeded(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10, 11, 12, 13)
	delayed := n.producer(10)
	f := &wire.Publish{Seq: 1, Delay: 3_600_000}
	m, _ := delayed.Admit(f, 1)
	delayed.TryPublish(engine.Batch{Messages: []engine.Message{m}, Items: []raftstore.Item{delayed.Item(f, nil)}})
	n.Use(11).Enter()
	n.settle()
	n.producer(12).publish("written")
	n.write()
	n.producer(13).publish("proposed")
	n.closeIdle()
	if closed := slices.DeleteFunc(n.Members(), func(uid uint64) bool { return !n.IsClosed(uid) }); len(closed) > 0 {
		t.Errorf("%v are closed", closed)
	}
	n.settle()
	n.closeIdle()
	if n.IsClosed(10) || n.IsClosed(11) || !n.IsClosed(12) || !n.IsClosed(13) {
		t.Error("after the flush, not exactly the idle members are closed")
	}
}

func TestMemberProposesOnlyWhenItIsServed(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10)
	if err := n.Use(10).Group().Propose(new(raftstore.Batch)); !engine.IsNotLeader(err) {
		t.Errorf("the proposal gives %v", err)
	}
}

func TestOwnerReportsAJoinAndALeaveAfterTheirFlush(t *testing.T) {
	n := start(t, memfs.New())
	for _, change := range []func() (bool, error){
		func() (bool, error) { return n.Join(10, "q", 10, false) },
		func() (bool, error) { return n.Leave(10, 20) },
	} {
		for k, step := range []func(){func() {}, n.write, n.settle} {
			step()
			if done, err := change(); done != (k == 2) || err != nil {
				t.Fatalf("step %d gives %v and %v", k, done, err)
			}
		}
	}
}

func TestLeaveReleasesOnlyTheBodiesOfItsQueue(t *testing.T) {
	for _, closed := range []bool{false, true} {
		n := start(t, memfs.New())
		n.join(10, 11)
		leaving := n.producer(10)
		leaving.publish("a1", "a2")
		n.producer(11).publish("b")
		n.settle()
		if closed {
			n.closeIdle()
		}
		_, err := n.Leave(10, 20)
		n.check(err)
		leaving.publish("late")
		n.settle()
		want := map[bool]uint64{false: 3, true: 2}[closed] // a closed queue refuses the late message
		if leaving.confirmed.Load() != 2 || leaving.others.Load() != 1 || n.released != want || n.Use(10) != nil {
			t.Errorf("closed %v: %d confirmed, %d other answers, and %d released", closed, leaving.confirmed.Load(),
				leaving.others.Load(), n.released)
		}
		n = n.cutPower()
		if n.released != want {
			t.Errorf("closed %v: the replay releases %d", closed, n.released)
		}
		n.wantBodies(11, "b")
	}
}

func TestJoinFromBeforeALeaveIsVoid(t *testing.T) {
	n := start(t, memfs.New())
	_, err := n.Leave(10, 20)
	n.check(err)
	clear(n.changing) // as if another leader had proposed that
	for _, uid := range []uint64{10, 11} {
		_, err = n.Join(uid, "q", 15, false)
		n.check(err)
	}
	n.settle()
	_, err = n.Join(11, "q", 20, false)
	n.check(err)
	n.settle()
	if !slices.Equal(n.Members(), []uint64{11}) {
		t.Errorf("the members are %v", n.Members())
	}
}

func TestEachMemberReportsALoss(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10, 11)
	n.Use(10)
	n.Lost(raftstore.Mark{Term: 1, Index: 2}, raftstore.LossTerms)
	for uid, wasReady := range map[uint64]bool{12: true, 13: false} {
		_, err := n.Join(uid, "q", 20, wasReady)
		n.check(err)
	}
	n.settle()
	for uid, want := range map[uint64]uint64{10: 1, 11: 1, 12: 1, 13: 0} {
		if count, _ := n.Use(uid).Losses(); count != want {
			t.Errorf("queue %d has %d events, want %d", uid, count, want)
		}
	}
}

func TestFloodsLeaveRoomForAQuietQueue(t *testing.T) {
	n := start(t, memfs.New())
	floods := []uint64{10, 11, 12, 13, 14, 15}
	n.join(append(floods, 20)...)
	for _, uid := range floods {
		p, taken := n.producer(uid), 0
		for p.publish("flood") {
			taken++
		}
		if taken == 0 || taken > shareItems {
			t.Errorf("the inbox takes %d messages of queue %d", taken, uid)
		}
	}
	quiet := n.producer(20)
	if !quiet.publish("quiet") || quiet.publish("beyond the inbox") {
		t.Error("the full inbox has not taken exactly the first message")
	}
	progress := n.Use(20).Progress()
	n.settle()
	select {
	case <-progress:
		n.wantBodies(20, "quiet")
	default:
		t.Error("the refused producer is not told of room")
	}
}

func TestHeadFitsBesideAFullBatch(t *testing.T) {
	head := command{kind: kindHead, uid: math.MaxUint64, items: math.MaxUint32}
	if item := (raftstore.Item{Command: head.encode()}); item.Size() > engine.GroupItemBytes {
		t.Errorf("a head has %d bytes", item.Size())
	}
}

func TestClosingBesidePublishersLosesNothing(t *testing.T) {
	n := start(t, memfs.New())
	n.join(10)
	var closers sync.WaitGroup
	var ended atomic.Bool
	for range 2 {
		closers.Go(func() {
			for !ended.Load() {
				n.CloseIdle()
				runtime.Gosched()
			}
		})
	}
	var confirmed []string
	for k := 0; len(confirmed) < 300; k++ {
		if p := n.producer(10); p.Producer != nil {
			p.publish(fmt.Sprint(k))
			n.settle()
			if p.confirmed.Load() == 1 {
				confirmed = append(confirmed, fmt.Sprint(k))
			}
		}
		runtime.Gosched()
	}
	ended.Store(true)
	closers.Wait()
	n.wantBodies(10, confirmed...)
}

// BenchmarkClosedMembers reports the memory of a closed member that has had a message, and the time to restore it.
func BenchmarkClosedMembers(b *testing.B) {
	const members = 100_000
	n := start(b, memfs.New())
	for uid := uint64(10); uid < 10+members; uid += 1000 {
		var uids []uint64
		for k := range uint64(1000) {
			uids = append(uids, uid+k)
		}
		n.join(uids...)
		for _, uid := range uids {
			n.producer(uid).publish("m")
		}
		n.settle()
		n.closeIdle()
	}
	state := raftstore.PlainSnapshot(n.snapshot())
	liveHeap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	var heap float64
	for b.Loop() {
		b.StopTimer()
		other, before := start(b, memfs.New()), liveHeap()
		b.StartTimer()
		other.check(other.Restore(state))
		b.StopTimer()
		heap = liveHeap() - before
		runtime.KeepAlive(other)
		b.StartTimer()
	}
	b.ReportMetric(heap/members, "heap-B/member")
	b.ReportMetric(float64(len(state))/members, "snapshot-B/member")
}

// countingMachine counts the copies of its state.
type countingMachine struct {
	Machine
	copies *int
}

func (m countingMachine) Snapshot() raftstore.BodySource {
	*m.copies++
	return m.Machine.Snapshot()
}

func TestSnapshotCopiesAMemberOnlyWhenItIsReadOrChanges(t *testing.T) {
	n := start(t, memfs.New())
	copies, open := 0, n.o.Open
	n.o.Open = func(uid uint64, name string) Machine { return countingMachine{open(uid, name), &copies} }
	n.join(3, 4, 5)
	first, second := n.producer(3), n.producer(4)
	n.producer(5).publish("a")
	first.publish("b")
	n.settle()
	want := n.snapshot()
	wantCopies := func(when string, want int) {
		t.Helper()
		if copies != want {
			t.Errorf("%s, %d states are copied, want %d", when, copies, want)
		}
		copies = 0
	}
	wantCopies("for the first snapshot", 3)

	first.publish("c")
	n.settle()
	if bytes.Equal(n.snapshot(), want) {
		t.Error("a snapshot lacks the change since the one before")
	}
	wantCopies("after a change of one member", 1)

	second.publish("d")
	n.settle()
	unread := n.Snapshot()
	wantCopies("before a snapshot is read", 0)
	second.publish("e")
	n.settle()
	var b bytes.Buffer
	_, err := unread.WriteTo(&b)
	n.check(err)
	restored := start(t, memfs.New())
	n.check(restored.Restore(raftstore.PlainSnapshot(b.Bytes())))
	if got := restored.Use(4).Counts().In; got != 1 {
		t.Errorf("a snapshot that is read after the next message has %d messages, want 1", got)
	}
}

func TestMembersLearnOfANewRoleInSteps(t *testing.T) {
	n := start(t, memfs.New())
	n.join(3, 4, 5, 6, 7)
	var queues []*engine.Queue
	var last *producer
	for _, uid := range n.Members() {
		last = n.producer(uid)
		queues = append(queues, n.Use(uid))
	}
	n.settle()
	leaders := func() (count int) {
		for _, q := range queues {
			if q.Leadership().Local != nil {
				count++
			}
		}
		return count
	}
	n.Role(raftstore.Follower, 5, raftstore.Leader{Node: 9})
	if leaders() != 3 {
		t.Fatalf("after the first step, %d members lead, want 3", leaders())
	}
	last.publish("a")
	n.settle()
	if last.others.Load() != 1 || queues[4].Counts().In != 0 {
		t.Error("a member that has not been told of the new leader still stores a message")
	}
	if n.Use(6).Leadership().Leader.Node != 9 {
		t.Error("a request finds a member that does not know the new leader")
	}
	for k := 0; k < len(n.later); k++ {
		n.later[k]()
	}
	if leaders() != 0 {
		t.Errorf("after all steps, %d members lead", leaders())
	}
}
