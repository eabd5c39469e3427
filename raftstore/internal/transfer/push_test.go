package transfer

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/fixture"
	"weida/segment"
)

// pushRig pushes bodies to fake members.
type pushRig struct {
	t      *testing.T
	net    *streamNet
	pool   base.Pool
	pusher *pusher
	mu     sync.Mutex
	got    map[base.NodeID][]byte
}

func newPushRig(t *testing.T) *pushRig {
	p := &pushRig{t: t, got: map[base.NodeID][]byte{}}
	p.net = &streamNet{t: t, to: map[base.NodeID]func(base.NodeID, []byte, io.Reader) error{}}
	p.net.stalled = map[base.NodeID]bool{}
	for to := base.NodeID(2); to <= 5; to++ {
		p.net.to[to] = func(_ base.NodeID, head []byte, r io.Reader) error {
			h, err := codec.ParseStreamHead(head)
			if err != nil || h.To != base.ReplicaID(to*10) || h.Ref != fixture.Ref(3, 1) {
				t.Errorf("head %+v, %v", h, err)
			}
			b, err := io.ReadAll(codec.NewStreamReader(r, h.Length))
			if err == nil {
				p.mu.Lock()
				p.got[to] = b
				p.mu.Unlock()
			}
			return err
		}
	}
	p.pusher = &pusher{transport: p.net, pool: &p.pool}
	return p
}

func (p *pushRig) begin(n int64, need int, nodes ...base.NodeID) *Push {
	to := &Targets{Self: 10, Need: need}
	for _, m := range nodes {
		to.Members = append(to.Members, base.Member{Replica: base.ReplicaID(m * 10), Node: m})
	}
	return p.pusher.begin(1, fixture.Ref(3, 1), n, to)
}

func (p *pushRig) run() {
	for p.pool.RunInline() {
	}
}

func TestPush(t *testing.T) {
	const n = 3 << 20
	body := fixture.Body(fixture.Ref(3, 1), n)
	p := newPushRig(t)
	x := p.begin(n, 1, 2, 3)
	for chunk := range slices.Chunk(body, 50_000) {
		x.Write(chunk)
	}
	x.Finish(segment.DigestOf(body))
	p.run()
	if !bytes.Equal(p.got[2], body) || !bytes.Equal(p.got[3], body) || len(p.pusher.list) != 0 {
		t.Fatalf("got %d and %d bytes, %d pushes left", len(p.got[2]), len(p.got[3]), len(p.pusher.list))
	}
	if p.begin(n, 1) != nil || p.pusher.begin(1, fixture.Ref(3, 1), n, nil) != nil {
		t.Fatal("a push to nobody")
	}
	var none *Push
	none.Write(body)
	none.Finish(segment.Digest{})
	none.Abort()
	for range nodePushesMax {
		p.begin(n, 1, 2)
	}
	if p.begin(n, 1, 2) != nil {
		t.Fatal("no bound for one node")
	}
	if x := p.begin(n, 1, 2, 3); len(x.targets) != 1 || x.targets[0].to != 3 {
		t.Fatal("a busy node is not left out alone")
	}
	for to := base.NodeID(4); p.begin(n, 1, to) != nil; to++ {
		if len(p.pusher.list) > pushesMax {
			t.Fatal("no bound")
		}
	}
	p.pusher.cancelGroup(1)
	if len(p.pusher.list) != 0 || len(p.pusher.streams) != 0 {
		t.Fatal("pushes of a group that leads no more")
	}
	p.pusher.close()
	if p.begin(n, 1, 2) != nil {
		t.Fatal("a push after close")
	}
}

// A series of bodies waits for a majority, but not for a stalled member, which gets no more than its share of pushes.
func TestPushSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPushRig(t)
		gate := make(chan struct{})
		p.net.stalled[3], p.net.slow = true, map[base.NodeID]chan struct{}{2: gate}
		running := base.Pool{Limit: workersMax}
		p.pusher.pool = &running
		spawnPool(t, &running, func() { p.pusher.close() })
		body := make([]byte, segment.InlineMax+1)
		var pushed atomic.Int64
		go func() {
			for range 2 * pushesMax {
				x := p.begin(int64(len(body)), 1, 2, 3)
				x.Write(body)
				x.Finish(segment.DigestOf(body))
				if x != nil && x.targets[0].to == 2 {
					pushed.Add(1)
				}
			}
		}()
		if synctest.Wait(); pushed.Load() != pushesAhead+1 {
			t.Errorf("%d bodies were pushed before any was confirmed", pushed.Load())
		}
		close(gate)
		if synctest.Wait(); pushed.Load() != 2*pushesMax || len(p.pusher.all()) != nodePushesMax {
			t.Errorf("%d bodies were pushed to the fast member, and %d pushes are left", pushed.Load(), len(p.pusher.all()))
		}
	})
}

// A stream that fails at any chunk ends without blocking the writer.
func TestPushCut(t *testing.T) {
	const n = 500_000
	body := fixture.Body(fixture.Ref(3, 1), n)
	for at := int64(1); at < n; at += 60_000 {
		p := newPushRig(t)
		p.net.cutAt = at
		x := p.begin(n, 2, 2, 3)
		for chunk := range slices.Chunk(body, 50_000) {
			x.Write(chunk)
			p.run()
		}
		x.Finish(segment.DigestOf(body))
		p.run()
		if len(p.got) != 0 || len(p.pusher.list) != 0 {
			t.Fatalf("cut at %d: got %d, %d pushes left", at, len(p.got), len(p.pusher.list))
		}
	}
}

// The writer is paced by a majority. A member that lags far is dropped after a time, which bounds the queued bytes.
func TestPushPace(t *testing.T) {
	const n = 20 << 20
	p := newPushRig(t)
	p.net.stalled[3] = true
	var running base.Pool
	running.Limit = 8
	p.pusher.pool = &running
	spawnPool(t, &running, func() { p.pusher.close() })
	x := p.begin(n, 1, 2, 3)
	done := make(chan struct{})
	go func() {
		defer close(done)
		chunk := make([]byte, 64<<10)
		for range n / len(chunk) {
			x.Write(chunk)
			x.mu.Lock()
			if a, b := x.targets[0].bytes, x.targets[1].bytes; max(a, b) > pushLagMax || min(a, b) > pushWindow {
				t.Errorf("%d and %d bytes wait", a, b)
			}
			x.mu.Unlock()
		}
	}()
	for waiting := true; waiting; {
		x.mu.Lock()
		late := x.targets[1].delays && !x.targets[0].running
		x.mu.Unlock()
		select {
		case <-done:
			waiting = false
		default:
			if late {
				p.pusher.tick()
			}
			runtime.Gosched()
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.targets[0].ended || !x.targets[1].ended {
		t.Fatal("the wrong member was left")
	}
}

// A member that keeps lagging by one chunk, without stalling, delays the writer for at most pushWaitTicks.
func TestPushWaitLimit(t *testing.T) {
	p := newPushRig(t)
	x := p.begin(1<<30, 1, 2, 3)
	slow := x.targets[1]
	ticks := 0
	for slow.bytes = pushLagMax + 1; !x.pacedLocked(); ticks++ {
		slow.bytes = pushLagMax
		if !x.pacedLocked() {
			t.Fatal("waits for a member that is within the window")
		}
		p.pusher.tick()
		slow.bytes = pushLagMax + 1
	}
	if ticks != pushWaitTicks+1 {
		t.Fatalf("waited %d ticks", ticks)
	}
	slow.bytes = 0
	if x.targets[0].bytes = pushLagMax + 1; x.pacedLocked() {
		t.Fatal("one member's delay counted as the other's")
	}
	p.pusher.close()
}

// The writer waits for a slightly slower member, which then has the body when its entry arrives.
func TestPushWaits(t *testing.T) {
	const n = 20 << 20
	p := newPushRig(t)
	p.net.slow = map[base.NodeID]chan struct{}{3: make(chan struct{})}
	var running base.Pool
	running.Limit = 8
	p.pusher.pool = &running
	spawnPool(t, &running, func() { p.pusher.close() })
	x := p.begin(n, 1, 2, 3)
	go func() {
		chunk := make([]byte, 64<<10)
		for range n / len(chunk) {
			x.Write(chunk)
		}
		x.Finish(segment.DigestOf(make([]byte, n)))
	}()
	for range n/(64<<10) + 1 {
		p.net.slow[3] <- struct{}{}
	}
	for len(p.pusher.all()) > 0 {
		runtime.Gosched()
	}
	if p.net.opened.Load() != 2 || p.net.took.Load() != 2 {
		t.Fatalf("%d streams, %d taken", p.net.opened.Load(), p.net.took.Load())
	}
}

// When all members stall, the writer continues after pushStallTicks.
func TestPushStall(t *testing.T) {
	p := newPushRig(t)
	p.net.stalled[2], p.net.stalled[3] = true, true
	var running base.Pool
	running.Limit = 8
	p.pusher.pool = &running
	spawnPool(t, &running, func() { p.pusher.close() })
	x := p.begin(4<<20, 1, 2, 3)
	done := make(chan struct{})
	go func() {
		defer close(done)
		chunk := make([]byte, 64<<10)
		for range 64 {
			x.Write(chunk)
		}
	}()
	for {
		select {
		case <-done:
			return
		default:
			p.pusher.tick()
		}
	}
}

// In a stepped host the writer runs the jobs itself.
func TestPushStepped(t *testing.T) {
	p := newPushRig(t)
	p.net.refuse = fmt.Errorf("refused: %w", errNet)
	x := p.begin(4<<20, 1, 2, 3)
	chunk := make([]byte, 64<<10)
	for range 64 {
		x.Write(chunk)
	}
	x.Finish(segment.Digest{})
	p.run()
	if len(p.pusher.list) != 0 {
		t.Fatal("the push does not end")
	}
}
