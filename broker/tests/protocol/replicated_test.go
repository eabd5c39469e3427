//go:build full

package protocol_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// With real replicas, every node leads a client to the leader. A request is met with three nodes, is met or ends below
// request with two, and is refused in bounded time with one.
func TestReplicatedQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		tr := newTrio(t)
		lead := tr.leader()
		for i := range tr.members { // whichever is asked
			p := tr.Producer(tr.client(i), "far", client.ProducerOptions{
				Want: replicated(3), ID: fmt.Sprint("n", i), // a machine that is busy may have another election
			})
			if p.Offer() != replicated(3) {
				t.Errorf("the offer is %v", p.Offer())
			}
			r, err := p.Publish(tr.Ctx, client.Message{Bytes: []byte("small")})
			if err != nil || r.Outcome != client.OK || r.Evidence != replicated(3) {
				t.Fatalf("by node %d: %+v, %v", i, r, err)
			}
			if err := p.Close(tr.Ctx); err != nil {
				t.Error(err)
			}
		}
		tr.large(lead)
		tr.lose((lead + 1) % 3)
		p := tr.Producer(tr.client(lead), "far", client.ProducerOptions{Want: replicated(2), ID: "two"})
		if r, err := p.Publish(tr.Ctx, client.Message{Bytes: []byte("x")}); err != nil || r.Evidence != replicated(2) {
			t.Errorf("%+v, %v", r, err)
		}
		r, err := p.Publish(tr.Ctx, client.Message{Bytes: []byte("x"), Want: replicated(3), Within: 200 * time.Millisecond})
		if err != nil || r.Outcome != client.BelowRequest || r.Evidence != replicated(2) || r.Err.Code != wire.NotReached {
			t.Errorf("%+v, %v", r, err)
		}
		once := tr.Producer(tr.client(lead), "far", client.ProducerOptions{Want: rig.Flushed})
		tr.lose((lead + 2) % 3)
		// Until the leader notices that it is alone, a message may be on its way for good.
		r, err = once.Publish(tr.Ctx, client.Message{Bytes: []byte("x")})
		if err == nil && r.Outcome != client.Indeterminate && r.Outcome != client.Refused {
			t.Errorf("%+v, %v", r, err)
		}
		_, err = tr.client(lead).Producer(tr.Ctx, "far", client.ProducerOptions{Want: rig.Flushed})
		var refused *wire.Error
		if !errors.As(err, &refused) || refused.Code != wire.NoQuorum {
			t.Errorf("%v", err)
		}
	})
}

// The leadership moves under load, by transfer and by the loss of a node. Every message is confirmed, stored once and
// in order, and delivered, both for a client that follows redirects and for one that knows a single node.
func TestLeadershipMovesUnderLoad(t *testing.T) {
	const messages = 3000
	for name, single := range map[string]bool{"aware": false, "single": true} {
		virtual.Run(t, name, func(t *testing.T) {
			tr := newTrio(t)
			lead := tr.leader()
			other := (lead + 1) % 3
			// The node that is asked stays; the others lead in turn.
			via := tr.options((lead + 2) % 3)
			via.Single = single
			p := tr.Producer(tr.Dial(via), "far", client.ProducerOptions{Want: replicated(2), ID: "p1"})
			k := tr.Consumer(tr.Dial(via), "far", client.ConsumerOptions{Subscription: "s", Credit: 100})
			var got sync.WaitGroup
			got.Go(func() { tr.consume(k, messages) })
			for i := range messages {
				switch i {
				case messages / 3:
					tr.transfer(lead, other)
				case 2 * messages / 3:
					tr.lose(tr.leader())
				}
				if err := p.Send(tr.Ctx, client.Message{Bytes: fmt.Append(nil, i)}, func(r client.Result) {
					if r.Outcome != client.OK || r.Offset != uint64(i) || r.Evidence.Replicas < 2 {
						t.Errorf("message %d: %+v", i, r)
					}
				}); err != nil {
					t.Fatal(err)
				}
			}
			tr.Check(p.Close(tr.Ctx))
			got.Wait()
			k.Close()
		})
	}
}

// transfer moves the leadership.
func (tr *trio) transfer(from, to int) {
	tr.T.Helper()
	q := tr.members[from].q
	tr.Check(q.Group().Reconfigure(raftstore.Change{TransferTo: raftstore.ReplicaID(to + 1)}))
	tr.Until("the leadership has moved", func() bool { return tr.leader() != from })
}

// consume accepts messages until each has come.
func (tr *trio) consume(k *client.Consumer, messages int) {
	attempts := make(map[uint64]uint64)
	for d, err := range k.Deliveries(tr.Ctx) {
		if err != nil {
			tr.T.Error(err)
			return
		}
		b, err := io.ReadAll(d.Body())
		if err != nil || string(b) != fmt.Sprint(d.Offset) || d.Attempt <= attempts[d.Offset] {
			tr.T.Errorf("offset %d, attempt %d after %d: %q, %v", d.Offset, d.Attempt, attempts[d.Offset], b, err)
			return
		}
		attempts[d.Offset] = d.Attempt
		_ = d.Accept(tr.Ctx) // on a stream that was lost it is stale, and the message comes again
		if len(attempts) == messages {
			return
		}
	}
	tr.T.Errorf("%d of %d messages came", len(attempts), messages)
}

// large publishes a large body by way of another node than the leader, and reads it back.
func (tr *trio) large(lead int) {
	tr.T.Helper()
	c := tr.client((lead + 2) % 3)
	p := tr.Producer(c, "far", client.ProducerOptions{Want: replicated(3), ID: "large"})
	body := rig.Pattern(1 << 20)
	r, err := p.Publish(tr.Ctx, client.Message{Body: bytes.NewReader(body), Length: int64(len(body))})
	if err != nil || r.Outcome != client.OK || r.Evidence != replicated(3) {
		tr.T.Fatalf("%+v, %v", r, err)
	}
	for d := range tr.Each(c.Peek(tr.Ctx, "far", client.PeekOptions{From: r.Offset})) {
		if got, err := io.ReadAll(d.Body()); err != nil || !bytes.Equal(got, body) {
			tr.T.Errorf("%d bytes came, %v", len(got), err)
		}
	}
	if err := p.Close(tr.Ctx); err != nil {
		tr.T.Error(err)
	}
}

// A leader that is cut off serves no reads, because the others may have elected a new one.
func TestStaleLeaderShowsNothing(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		tr := newTrio(t)
		p := tr.Producer(tr.client(), "far", client.ProducerOptions{Want: replicated(2), ID: "p1"})
		if r, err := p.Publish(tr.Ctx, client.Message{Bytes: []byte("old")}); err != nil || r.Outcome != client.OK {
			t.Fatalf("%+v, %v", r, err)
		}
		lead := tr.leader()
		stale := tr.client(lead)
		l := tr.members[lead].q.Leadership()
		tr.net.cut(raftstore.NodeID(lead + 1))
		tr.members[lead].post.set(nil) // it hears of nobody else
		for d, err := range stale.Peek(tr.Ctx, "far", client.PeekOptions{}) {
			var refused *wire.Error
			if !errors.As(err, &refused) || refused.Code != wire.LeaderChanged && refused.Code != wire.NoQuorum {
				t.Errorf("it showed %+v, %v", d, err)
			}
		}
		if l.Local != nil {
			<-l.Local.Done()
		}
	})
}

// The leader's log fails in a write or a flush while messages are in flight. A producer with an id learns each outcome
// from the next leader, as when a leader dies.
func TestLeaderWhoseLogFails(t *testing.T) {
	t.Parallel()
	for _, op := range []faultfs.Op{faultfs.OpWrite, faultfs.OpSync, faultfs.OpSyncFS} {
		virtual.Run(t, string(op), func(t *testing.T) {
			tr := newTrio(t)
			p := tr.Producer(tr.client(), "far", client.ProducerOptions{ID: "p", Want: wire.Replicated(2, wire.Flushed)})
			const n = 400
			results := make(chan client.Result, n)
			for i := range n {
				if i == n/4 {
					m := faultfs.Match{Op: op, Path: "*.seg"}
					if op == faultfs.OpSyncFS {
						m.Path = ""
					}
					s := tr.members[tr.leader()]
					s.spoilt = true
					s.files.Fail(m, 1, 1, syscall.EIO)
				}
				tr.Check(p.Send(tr.Ctx, client.Message{Bytes: []byte("x")}, func(r client.Result) { results <- r }))
			}
			for i := range n {
				if r := <-results; r.Outcome != client.OK {
					t.Fatalf("result %d, of message %d: %s, %v", i, r.Seq, r.Outcome, r.Err)
				}
			}
		})
	}
}
