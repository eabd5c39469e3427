package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"weida/fsync/memfs"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/fixture"
	"weida/raftstore/internal/transfer"
	"weida/segment"
)

// payloads decodes the frames of a payload packet.
func payloads(t testing.TB, p *packet) (list []codec.Payload) {
	t.Helper()
	if p.kind != "payload" {
		return nil
	}
	for _, f := range p.frames {
		one, err := codec.ParsePayload(f.Data)
		if err != nil {
			t.Fatalf("node %d sends what can't be read: %v", p.from, err)
		}
		list = append(list, one)
	}
	return list
}

// without drops the payload frames of one kind that are sent to a node.
func (c *cluster) without(kind codec.PayloadKind, to NodeID) func(*packet) bool {
	return func(p *packet) bool {
		for _, one := range payloads(c.t, p) {
			if one.Kind == kind && p.to == to {
				return true
			}
		}
		return false
	}
}

// until ticks until a condition holds.
func (c *cluster) until(what string, holds func() bool) {
	c.t.Helper()
	for range 200 {
		if holds() {
			return
		}
		c.tick(1)
	}
	c.t.Fatalf("it never comes true: %s", what)
}

// stops shuts all nodes down cleanly.
func (c *cluster) stops() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.up {
			n.rig.stop()
		}
	}
}

// A missing body is requested from the leader, and from the other members if the leader does not respond.
func TestFetchElsewhere(t *testing.T) {
	c, lead := threeNodes(t, 21)
	late, other := c.rest(lead)[0], c.rest(lead)[1]
	asked := map[NodeID]int{}
	c.drop = func(p *packet) bool {
		for _, one := range payloads(t, p) {
			if one.Kind == codec.WantFrame {
				asked[p.to]++
			}
		}
		return p.kind == "payload" && p.from == lead.id && p.to == late.id
	}
	tag := lead.kvs[1].must(put("k", "body"), put("other", strings.Repeat("x", segment.InlineMax)))
	c.settle()
	i := lead.kvs[1].appended(tag)
	c.until("the late one has it", func() bool { return lead.heldBy(i) == 3 })
	if asked[lead.id] == 0 || asked[other.id] == 0 {
		t.Fatalf("asked %v; leads %d, late %d", asked, lead.id, late.id)
	}
	c.drop = nil
	c.tick(4)
	c.same(1, true)
	c.bodies(1)
	c.stops()
}

// A body with the wrong bytes is counted, not stored, and requested from another member.
func TestWrongBytes(t *testing.T) {
	c, lead := threeNodes(t, 22)
	late := c.rest(lead)[0]
	lies := 0
	c.drop = func(p *packet) bool {
		if p.kind != "payload" || p.from != lead.id || p.to != late.id {
			return false
		}
		for i, one := range payloads(t, p) {
			if one.Kind == codec.BodyFrame {
				wrong := bytes.Repeat([]byte("!"), len(one.Bytes))
				p.frames[i].Data = codec.AppendBody(nil, one.Body.Ref, segment.DigestOf(wrong), wrong)
				lies++
			}
		}
		return false
	}
	tag := lead.kvs[1].must(put("k", "the body"))
	c.settle()
	i := lead.kvs[1].appended(tag)
	c.until("the late one has applied it", func() bool { return lead.heldBy(i) == 3 && late.kvs[1].lastI == i })
	if got := late.kvs[1].read("k"); got != "the body" || lies == 0 {
		t.Fatalf("stored %q after %d lies", got, lies)
	}
	if n := c.group(late, 1).bodies.staged.Mismatches(lead.id); n == 0 {
		t.Fatal("wrong bytes are not counted")
	}
	c.drop = nil
	c.tick(4)
	c.same(1, true)
	c.stops()
}

// trimmed proposes and settles on the leader until its log no longer has the entry at i.
func (c *cluster) trimmed(lead *node, i Index) {
	c.t.Helper()
	m := lead.kvs[1]
	big := strings.Repeat("n", 100_000)
	for k := 0; c.group(lead, 1).log.First() <= i; k++ {
		if k > 200 {
			c.t.Fatal("the log is not trimmed")
		}
		m.must(note(fmt.Sprint(big, k)), put("churn", fmt.Sprint(k)))
		c.settle()
	}
}

// A follower that waits for a body which has since been settled and deleted gets a tombstone, and continues with its
// log.
func TestTombstones(t *testing.T) {
	c := newClusterWith(t, 3, 23, HostOptions{Shards: 1, SnapshotBytes: 400_000})
	c.openAll(1, 3)
	lead := c.leader(1)
	c.tick(4)
	late := c.rest(lead)[0]
	m := lead.kvs[1]
	// The late follower gets appends but no bodies, so it waits for the first body.
	c.drop = c.without(codec.BodyFrame, late.id)
	tag := m.must(put("k", "gone before it came"))
	m.must(del("k"))
	c.settle()
	first := m.appended(tag)
	if late.kvs[1].lastI >= first {
		t.Fatal("it applied an entry without its body")
	}
	// The leader deletes the body. The entry that names it is still the late follower's next one.
	hold := c.drop
	c.drop = func(p *packet) bool { return hold(p) || p.to == late.id && p.kind == "raft" }
	c.trimmed(lead, first)
	c.drop = hold
	c.until("it goes on", func() bool { return late.kvs[1].lastI >= first })
	if late.told(SnapshotInstalled) == 0 && c.group(late, 1).log.First() > first {
		t.Fatal("it does not have the entry")
	}
	if late.told(SnapshotInstalled) > 0 {
		t.Fatal("a snapshot was needed to get over the entry")
	}
	c.drop = nil
	c.until("all are equal", func() bool { return late.kvs[1].lastI == m.lastI })
	c.same(1, true)
	c.bodies(1)
	c.stops()
}

// No entry, Raft message, heartbeat or snapshot contains body bytes. An entry has the same size for a body of 16 bytes
// as for one of 64 KiB.
func TestNoPayloadInRaft(t *testing.T) {
	const mark = "MARKED-PAYLOAD-"
	c := newClusterWith(t, 3, 24, HostOptions{Shards: 1, SnapshotBytes: 300_000})
	raftBytes, carried := 0, 0
	c.drop = func(p *packet) bool {
		data := [][]byte{p.data}
		for _, f := range p.frames {
			data = append(data, f.Data)
		}
		for _, b := range data {
			marked := bytes.Contains(b, []byte(mark))
			switch {
			case p.kind == "payload" && marked:
				carried++
			case marked:
				t.Errorf("%s carries a payload", p.kind)
			case p.kind != "payload":
				raftBytes += len(b)
			}
		}
		return false
	}
	c.cutStream = func(s *nodeStream) int {
		if s.head[0] == byte(codec.SnapshotStream) && bytes.Contains(s.b.Bytes(), []byte(mark)) {
			t.Error("a snapshot carries a payload")
		}
		return -1
	}
	c.openAll(1, 3)
	lead := c.leader(1)
	m := lead.kvs[1]
	gone := c.rest(lead)[1]
	size := map[int]int{}
	m.must(note("the first entry has a mark"))
	c.settle()
	for _, n := range []int{16, segment.InlineMax} {
		tag := m.must(put("k", strings.Repeat(mark, n/len(mark)+1)[:n]))
		c.settle()
		e, err := c.group(lead, 1).log.Entries(m.appended(tag), m.appended(tag)+1, 1<<20)
		if err != nil || len(e) != 1 {
			t.Fatal(err)
		}
		size[n] = len(e[0].Data)
	}
	if size[16] != size[segment.InlineMax] || size[16] == 0 {
		t.Fatalf("entries of %v bytes", size)
	}
	c.crash(gone, false, 0)
	m.must(put("live", strings.Repeat(mark, 1000)))
	c.trimmed(lead, m.lastI)
	c.start(gone)
	again := c.open(gone, 1, nil)
	c.until("it is back", func() bool { return again.lastI == m.lastI })
	if again.read("live") != strings.Repeat(mark, 1000) || gone.told(SnapshotInstalled) != 1 {
		t.Fatal("it was not brought up by a snapshot with its live bodies")
	}
	if carried == 0 || raftBytes == 0 {
		t.Fatalf("%d payloads seen, %d bytes of raft", carried, raftBytes)
	}
	c.drop, c.cutStream = nil, nil
	c.same(1, true)
	c.stops()
}

func (n *node) heldBy(i Index) int {
	m := n.kvs[1].now()
	return m.HeldBy(i)
}

// A member whose disk is too full for a snapshot is not sent one after another. It catches up once there is free space.
func TestSnapshotRetriesAreDelayed(t *testing.T) {
	c, lead, gone := needsSnapshot(t, 37)
	c.start(gone)
	m := c.open(gone, 1, nil)
	gone.disk.SetCapacity(gone.disk.Used() + 4<<10)
	c.tick(100)
	if m.lastI == lead.kvs[1].lastI || gone.told(SnapshotInstalled) > 0 {
		t.Fatal("the disk was not full")
	}
	if n := lead.told(SnapshotNotSent) + gone.told(SnapshotRefused); n == 0 || n > 100/snapshotRetryTicks+2 {
		t.Errorf("%d snapshots came to nothing in 100 ticks", n)
	}
	gone.disk.SetCapacity(0)
	c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
	c.isUp(lead, gone)
	c.stops()
}

// large is an item with a body in a file of its own.
func large(key string, w BodyWriter) Item {
	return Item{Command: []byte("p" + key), HasBody: true, Large: w}
}

// bodyFilesOf are a node's files of large bodies.
func bodyFilesOf(n *node) (list []string) {
	for _, f := range n.disk.Files() {
		if strings.HasSuffix(f, ".body") {
			list = append(list, f)
		}
	}
	return list
}

// Each member receives a large body once, before its entry is proposed, and it counts towards Marks.Held.
func TestLargePush(t *testing.T) {
	c, lead := threeNodes(t, 41)
	m := lead.kvs[1]
	w := writeBody(t, m.group, largeBody())
	c.settle()
	for _, n := range c.nodes {
		if len(bodyFilesOf(n)) != 1 {
			t.Fatalf("node %d has %v", n.id, bodyFilesOf(n))
		}
	}
	tag := m.must(put("small", "s"), large("large", w))
	c.settle()
	i := m.appended(tag)
	if n := lead.heldBy(i); n != 3 {
		t.Errorf("%d replicas hold it", n)
	}
	if want := 2 * int64(len(largeBody())+len(Digest{})); c.streamed != want {
		t.Errorf("%d bytes streamed, want %d", c.streamed, want)
	}
	for _, n := range c.nodes {
		c.crash(n, true, memfs.KeepNone)
	}
	for _, n := range c.nodes {
		c.start(n)
		c.open(n, 1, nil)
	}
	c.leader(1)
	c.tick(4)
	for _, n := range c.nodes {
		if n.kvs[1].read("large") != string(largeBody()) {
			t.Errorf("node %d has another body", n.id)
		}
	}
	c.same(1, true)
	c.stops()
}

// A push that is cut at any point leaves no file. The group commits with the other member, and the cut one fetches the
// body when its entry arrives.
func TestLargePushCut(t *testing.T) {
	size := len(largeBody())
	for at := 0; at <= size; at += size / 5 {
		c, lead := threeNodes(t, 42)
		m := lead.kvs[1]
		late := c.rest(lead)[0]
		c.cutStream = func(s *nodeStream) int {
			if s.to != late.id || s.nth > 4 {
				return -1
			}
			return at
		}
		w := writeBody(t, m.group, largeBody())
		c.settle()
		if n := bodyFilesOf(late); len(n) != 0 {
			t.Fatalf("cut at %d: left %v", at, n)
		}
		tag := m.must(large("large", w), put("small", "s"))
		c.settle()
		i := m.appended(tag)
		if n := lead.heldBy(i); n != 2 || m.now().Committed < i {
			t.Fatalf("cut at %d: %d replicas hold it, committed %d", at, n, m.now().Committed)
		}
		c.until("the late one has it", func() bool { return lead.heldBy(i) == 3 })
		c.tick(4)
		if late.kvs[1].read("large") != string(largeBody()) || len(bodyFilesOf(late)) != 1 {
			t.Fatalf("cut at %d: %v", at, bodyFilesOf(late))
		}
		c.same(1, true)
		c.stops()
	}
}

// A body that no entry names is deleted on all nodes once an entry of a later term is committed. A leader's pushes end
// when it steps down.
func TestLargeUnnamed(t *testing.T) {
	c, lead := threeNodes(t, 43)
	m := lead.kvs[1]
	writeBody(t, m.group, largeBody())
	c.settle()
	open, err := m.group.NewBody(int64(len(largeBody())))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := open.Write(largeBody()[:100_000]); err != nil {
		t.Fatal(err)
	}
	c.settle()
	for _, n := range c.rest(lead) {
		c.cut[[2]NodeID{lead.id, n.id}], c.cut[[2]NodeID{n.id, lead.id}] = true, true
		lead.host.PeerDown(n.id)
		n.host.PeerDown(lead.id)
	}
	c.until("another leads", func() bool { n := c.leads(1); return n != nil && n != lead && m.role != LeaderRole })
	if n := lead.host.transfers.Pushes(); n != 0 {
		t.Errorf("%d pushes of a former leader", n)
	}
	clear(c.cut)
	for _, n := range c.rest(lead) {
		c.meet(lead, n)
	}
	next := c.leads(1)
	next.kvs[1].must(note("of the new term"))
	c.tick(30)
	for _, n := range c.rest(lead) {
		if list := bodyFilesOf(n); len(list) != 0 {
			t.Errorf("node %d has %v", n.id, list)
		}
	}
	// On the old leader the bodies belong to their writers, which abort them.
	if _, err := m.propose(large("late", open)); err == nil {
		t.Error("a body of a former leader was taken")
	}
	open.Abort()
	c.same(1, true)
	c.stops()
}

// An unfinished file that a power cut left under a body's name does not count. The entry waits for a complete copy.
func TestLargeLeftover(t *testing.T) {
	for _, keep := range []memfs.Keep{memfs.KeepNone, memfs.KeepRandom, memfs.KeepAll} {
		c, lead := threeNodes(t, 44)
		m := lead.kvs[1]
		late := c.rest(lead)[0]
		w := writeBody(t, m.group, largeBody())
		c.settle()
		if len(bodyFilesOf(late)) != 1 {
			t.Fatal("no file under way")
		}
		dir, err := late.fs.OpenDir(rigDir + "/groups/1")
		if err != nil {
			t.Fatal(err)
		}
		// The file's name survives the power cut, but its content does not.
		if err := errors.Join(late.fl.Flush("directory", dir), dir.Close()); err != nil {
			t.Fatal(err)
		}
		c.crash(late, true, keep)
		c.start(late)
		again := c.open(late, 1, nil)
		c.tick(4)
		tag := m.must(large("large", w))
		c.settle()
		i := m.appended(tag)
		c.until("it counts", func() bool { return lead.heldBy(i) == 3 })
		c.tick(4)
		if again.read("large") != string(largeBody()) {
			t.Fatalf("keep %d: another body", keep)
		}
		c.same(1, true)
		c.stops()
	}
}

// A member that was down while large bodies were written fetches them when it returns.
func TestLargeFetch(t *testing.T) {
	c, lead := threeNodes(t, 45)
	m := lead.kvs[1]
	gone := c.rest(lead)[0]
	c.crash(gone, false, memfs.KeepAll)
	body := bytes.Repeat([]byte("abcdefgh"), 100_000)
	m.must(large("one", writeBody(t, m.group, body)), put("small", "s"))
	m.must(large("two", writeBody(t, m.group, largeBody())))
	c.settle()
	c.start(gone)
	again := c.open(gone, 1, nil)
	c.until("it has all", func() bool { return again.lastI == m.lastI && lead.heldBy(m.lastI) == 3 })
	c.tick(4)
	if again.read("one") != string(body) || again.read("two") != string(largeBody()) {
		t.Fatal("other bodies")
	}
	c.same(1, true)
	c.stops()
}

// A leader that finds a requested body damaged transfers its leadership to a member that has the body.
func TestLeaderWithDamagedBodyTransfers(t *testing.T) {
	c, lead := threeNodes(t, 46)
	m := lead.kvs[1]
	late, other := c.rest(lead)[0], c.rest(lead)[1]
	c.cutStream = func(s *nodeStream) int {
		if s.to == late.id && s.nth <= 2 {
			return 0
		}
		return -1
	}
	hold := true
	c.drop = func(p *packet) bool { // forces the late member to ask the leader again
		return hold && p.kind == "payload" && p.from == late.id && p.to == other.id
	}
	w := writeBody(t, m.group, largeBody())
	c.settle()
	tag := m.must(large("large", w))
	c.settle()
	i := m.appended(tag)
	if err := lead.disk.FlipBit(bodyFilesOf(lead)[0], 150_000, 1); err != nil {
		t.Fatal(err)
	}
	c.until("it steps aside", func() bool { n := c.leads(1); return n == other })
	hold = false
	c.until("the late one has it", func() bool { return late.kvs[1].lastI > i })
	if late.kvs[1].read("large") != string(largeBody()) || late.kvs[1].lastI != other.kvs[1].lastI {
		t.Fatal("another body")
	}
	c.stops()
}

// loneReplicator is a bodyReplicator of replica 11 on node 1, without a replica, a log or a network.
type loneReplicator struct {
	bodyReplicator
	members membership
	wakes   int
	reports []Event
}

func newLoneReplicator() *loneReplicator {
	b := &loneReplicator{members: membership{self: 11, node: 1, conf: newConfig(1, members(3))}}
	b.init(bodyReplicatorOptions{
		group: 1, self: 11, out: &outbox{}, transfers: transfer.New(transfer.Options{}),
		stored: func(segment.Commit) bool { return false },
		wake:   func() { b.wakes++ },
		report: func(e Event) { b.reports = append(b.reports, e) },
	})
	return b
}

// arrive delivers a payload frame and handles it, as a round would.
func (b *loneReplicator) arrive(t *testing.T, from NodeID, frame []byte) {
	t.Helper()
	p, err := codec.ParsePayload(frame)
	if err != nil {
		t.Fatal(err)
	}
	b.deliver(transfer.Event{Kind: transfer.FrameReceived, From: from, Payload: p})
	for _, e := range b.takeEvents() {
		b.receive(&e, &b.members)
	}
}

// A missing body is requested from the leader, and from the other member once the leader reports it absent.
func TestReplicatorRequestsMissingBody(t *testing.T) {
	b := newLoneReplicator()
	c := fixture.Commit(fixture.Ref(2, 1), 10)
	entry := fixture.Entry(5, 2, c)
	requests := func() [2]int {
		b.request(13, &b.members, false)
		return [2]int{len(b.out.to(2).payload), len(b.out.to(3).payload)}
	}
	if b.staged.Ready(entry) || !b.busy(false) {
		t.Fatal("the entry does not wait for its body")
	}
	b.staged.Tick(1)
	if got := requests(); got != [2]int{0, 1} {
		t.Fatalf("requests to nodes 2 and 3: %v, want one to the leader", got)
	}
	b.arrive(t, 3, codec.EncodeAbsent([]BodyRef{c.Ref}))
	if got := requests(); got != [2]int{1, 1} {
		t.Fatalf("requests to nodes 2 and 3: %v, want one to each", got)
	}
	b.arrive(t, 2, codec.AppendBody(nil, c.Ref, c.Digest, fixture.Body(c.Ref, 10)))
	if !b.staged.Ready(entry) {
		t.Fatal("the entry is not ready after its body arrived")
	}
}

// An inline body wakes the shard only while something waits for a body.
func TestReplicatorWakesForExpectedBodies(t *testing.T) {
	b := newLoneReplicator()
	for i, waiting := range []bool{false, true} {
		c := fixture.Commit(fixture.Ref(2, uint64(1+i)), 10)
		b.expect(waiting)
		b.arrive(t, 2, codec.AppendBody(nil, c.Ref, c.Digest, fixture.Body(c.Ref, 10)))
		if b.wakes != i {
			t.Errorf("waiting %v: %d wake-ups, want %d", waiting, b.wakes, i)
		}
	}
}

// The operator learns of a failed snapshot transfer at once, and Raft after snapshotRetryTicks.
func TestReplicatorDelaysSnapshotRetry(t *testing.T) {
	b := newLoneReplicator()
	b.retrySnapshot(12, errLostStream)
	if len(b.reports) != 1 || b.reports[0].Kind != SnapshotNotSent || !b.busy(true) {
		t.Fatalf("reports %v, busy %v", b.reports, b.busy(true))
	}
	if failed := b.tick(snapshotRetryTicks - 1); len(failed) != 0 {
		t.Fatalf("%v returned before the delay", failed)
	}
	if failed := b.tick(1); !slices.Equal(failed, []ReplicaID{12}) || b.busy(true) {
		t.Fatalf("returned %v, busy %v", failed, b.busy(true))
	}
}
