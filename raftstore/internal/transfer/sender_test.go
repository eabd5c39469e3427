package transfer

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/fixture"
	"weida/segment"
	"weida/wal"
)

// senderRig is a sender whose jobs run when the test calls run.
type senderRig struct {
	*sender
	t     *testing.T
	net   *streamNet
	pool  base.Pool
	ended map[jobKey][]error
	got   map[base.NodeID][][]byte
	fail  error // of receivers
}

func newSenderRig(t *testing.T, concurrent int, perTick int64) *senderRig {
	c := &senderRig{t: t, ended: map[jobKey][]error{}, got: map[base.NodeID][][]byte{}}
	c.net = &streamNet{t: t, to: map[base.NodeID]func(base.NodeID, []byte, io.Reader) error{}}
	for to := base.NodeID(1); to < 10; to++ {
		c.net.to[to] = func(_ base.NodeID, head []byte, r io.Reader) error {
			h, err := codec.ParseStreamHead(head)
			if err != nil {
				t.Error(err)
			}
			b, err := io.ReadAll(codec.NewStreamReader(r, h.Length))
			if err != nil {
				return err
			}
			c.got[to] = append(c.got[to], b)
			return c.fail
		}
	}
	c.sender = newSender(c.net, c.pool.Submit, concurrent, perTick)
	return c
}

type closer struct {
	io.Reader
	closed *int
}

func (c closer) Close() error {
	*c.closed++
	return nil
}

// job returns the transfer of an n-byte snapshot whose head says announced bytes.
func (c *senderRig) job(to base.NodeID, n, announced int) (t *job, closed *int) {
	closed = new(int)
	key := jobKey{group: 1, to: to}
	return &job{
		key: key,
		open: func() (*codec.StreamHead, io.ReadCloser, error) {
			h := &codec.StreamHead{
				Kind: codec.SnapshotStream, Group: 1, From: 1, To: 2, Term: 4, Mark: wal.Mark{Term: 3, Index: 77},
				Length: int64(announced),
			}
			return h, closer{bytes.NewReader(fixture.Body(fixture.Ref(2, 9), n)), closed}, nil
		},
		done: func(err error) { c.ended[key] = append(c.ended[key], err) },
	}, closed
}

func (c *senderRig) run() {
	for c.pool.RunInline() {
	}
}

func (c *senderRig) endedOnce(to base.NodeID) (err error, ok bool) {
	list := c.ended[jobKey{group: 1, to: to}]
	if len(list) > 1 {
		c.t.Fatalf("told %d times: %v", len(list), list)
	}
	if len(list) == 0 {
		return nil, false
	}
	return list[0], true
}

// Transfers keep to the limits on bytes per tick and on concurrency, and arrive complete.
func TestSenderLimits(t *testing.T) {
	const n, perTick = 300_000, 100_000
	c := newSenderRig(t, 2, perTick)
	for to := base.NodeID(1); to <= 5; to++ {
		tr, _ := c.job(to, n, n)
		if err := c.send(tr); err != nil {
			t.Fatal(err)
		}
		again, _ := c.job(to, n, n)
		if err := c.send(again); !errors.Is(err, errDuplicate) {
			t.Fatalf("twice to one node: %v", err)
		}
	}
	ticks := 0
	for ; c.sending(); ticks++ {
		before := c.net.written.Load()
		c.run()
		if d := c.net.written.Load() - before; d > perTick+2*int64(len(segment.Digest{})) {
			t.Fatalf("%d bytes in a tick of %d", d, perTick)
		}
		if n := int(c.net.opened.Load()) - len(c.ended); n > 2 {
			t.Fatalf("%d transfers at a time", n)
		}
		c.tick()
		if ticks > 100 {
			t.Fatal("transfers do not end")
		}
	}
	if ticks < 5*n/perTick {
		t.Fatalf("%d ticks", ticks)
	}
	for to := base.NodeID(1); to <= 5; to++ {
		if err, ok := c.endedOnce(to); err != nil || !ok {
			t.Fatalf("to %d: %v %v", to, err, ok)
		}
		if len(c.got[to]) != 1 || !bytes.Equal(c.got[to][0], fixture.Body(fixture.Ref(2, 9), n)) {
			t.Fatalf("to %d came something else", to)
		}
	}
}

// A failed transfer is reported once, closes its content and frees its slot.
func TestSenderFailures(t *testing.T) {
	const n = 200_000
	for name, prepare := range map[string]func(*senderRig, *job){
		"no stream": func(c *senderRig, _ *job) { c.net.refuse = errNet },
		"refused":   func(c *senderRig, _ *job) { c.fail = errReceiveLimit },
		"no content": func(_ *senderRig, tr *job) {
			tr.open = func() (*codec.StreamHead, io.ReadCloser, error) { return nil, nil, errNet }
		},
		"too short": func(c *senderRig, tr *job) { o, _ := c.job(1, n-1, n); tr.open = o.open },
		"too long":  func(c *senderRig, tr *job) { o, _ := c.job(1, n+1, n); tr.open = o.open },
	} {
		c := newSenderRig(t, 1, 1<<30)
		tr, _ := c.job(1, n, n)
		prepare(c, tr)
		if err := c.send(tr); err != nil {
			t.Fatal(err)
		}
		c.run()
		if err, ok := c.endedOnce(1); err == nil || !ok || c.sending() {
			t.Fatalf("%s: %v %v", name, err, ok)
		}
		c.net.refuse, c.fail = nil, nil
		next, _ := c.job(2, n, n)
		if err := c.send(next); err != nil {
			t.Fatal(err)
		}
		c.run()
		if err, ok := c.endedOnce(2); err != nil || !ok {
			t.Fatalf("after %s: %v %v", name, err, ok)
		}
	}
	for at := int64(1); at < n+int64(len(segment.Digest{})); at += 30_000 {
		c := newSenderRig(t, 1, 1<<30)
		c.net.cutAt = at
		tr, closed := c.job(1, n, n)
		if err := c.send(tr); err != nil {
			t.Fatal(err)
		}
		c.run()
		if err, ok := c.endedOnce(1); !errors.Is(err, errNet) || !ok || *closed != 1 || len(c.got) != 0 {
			t.Fatalf("cut at %d: %v %v, closed %d", at, err, ok, *closed)
		}
	}
}

// A canceled transfer ends at once, whether it is waiting, between two ticks or not yet opened.
func TestSenderCancel(t *testing.T) {
	const n = 300_000
	c := newSenderRig(t, 1, 100_000)
	first, closed := c.job(1, n, n)
	second, _ := c.job(2, n, n)
	third, _ := c.job(3, n, n)
	for _, tr := range []*job{first, second, third} {
		if err := c.send(tr); err != nil {
			t.Fatal(err)
		}
	}
	c.run()
	c.cancel(func(k jobKey) bool { return k.to != 3 })
	c.run()
	for to := base.NodeID(1); to <= 2; to++ {
		if err, ok := c.endedOnce(to); !errors.Is(err, errCanceled) || !ok {
			t.Fatalf("to %d: %v %v", to, err, ok)
		}
	}
	if *closed != 1 {
		t.Fatal("the content is open")
	}
	again, _ := c.job(1, n, n)
	if err := c.send(again); err != nil {
		t.Fatal(err)
	}
	c.close()
	c.run()
	if err, ok := c.endedOnce(3); !errors.Is(err, errCanceled) || !ok {
		t.Fatalf("%v %v", err, ok)
	}
	if err := c.send(first); !errors.Is(err, errCanceled) {
		t.Fatalf("taken after close: %v", err)
	}
	if len(c.active)+len(c.waiting) != 0 || len(c.got) != 0 {
		t.Fatal("something is left")
	}
}

// A stalled receiver does not keep its slot forever.
func TestSenderStall(t *testing.T) {
	c := newSenderRig(t, 1, 1<<30)
	c.net.stalled = map[base.NodeID]bool{1: true}
	tr, _ := c.job(1, 100_000, 100_000)
	if err := c.send(tr); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.run()
	}()
	for {
		select {
		case <-done:
			if err, ok := c.endedOnce(1); !errors.Is(err, errStalled) || !ok {
				t.Fatalf("%v %v", err, ok)
			}
			return
		default:
			c.tick()
		}
	}
}

// sending reports whether any transfer is active or waiting.
func (s *sender) sending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.active)+len(s.waiting) > 0
}
