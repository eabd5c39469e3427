//go:build full

package protocol_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/session"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// A consumer that reads nothing cannot hold up a deletion.
func TestDeletionPastAnUnreadingConsumer(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		body := string(rig.Pattern(60 << 10))
		for seq := uint64(1); seq <= 400; seq++ {
			p.Put(seq, body)
		}
		r.DemoConsumer("s", 1000)
		r.Deletes()
	})
}

// A producer that reads no answers cannot hold up a deletion.
func TestDeletionPastAnUnreadingProducer(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		flood(p, func(seq uint64) wire.Frame {
			return &wire.Publish{Seq: seq, Low: 1, Want: wire.Replicated(3, wire.Written)}
		})
		r.Deletes()
	})
}

// A large body that comes as slowly as is allowed cannot hold up a deletion.
func TestDeletionPastASlowBody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		const n = 1 << 30
		s := large(p, 1, n)
		stop := make(chan struct{})
		var feeding sync.WaitGroup
		defer feeding.Wait()
		defer close(stop)
		feeding.Go(func() {
			piece := wire.Append(nil, &wire.BodyHead{Length: n})
			for {
				if _, err := s.Write(piece); err != nil {
					return // nobody reads it any more
				}
				piece = make([]byte, session.BodyPace)
				select {
				case <-stop:
					return
				case <-time.After(time.Second):
				}
			}
		})
		r.Until("the body is being read", func() bool { return r.Nodes[0].Counters().BodyBytes > 0 })
		r.Deletes()
		p.Refused(1, wire.QueueDeleted)
		p.End(wire.QueueDeleted)
	})
}

// Messages whose bodies never come cannot hold up a deletion.
func TestDeletionPastBodiesThatDoNotCome(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t, func(c *broker.Config) { c.MessageMax = 1 << 20 })
		p := r.DemoProducer(wire.Stored(wire.Written))
		var all []wire.Frame
		for seq := uint64(1); seq <= 100; seq++ {
			all = append(all, &wire.Publish{Seq: seq, Low: 1, Large: true, Stream: 4*seq + 2, Length: 2 << 20})
		}
		p.Send(all...)
		p.Refused(1, wire.TooLarge)
		r.Deletes()
	})
}

// A consumer that ends its side and reads nothing gives back what it had. What was not written to it uses no attempt.
func TestLeavingWithDeliveriesUnread(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		body := string(rig.Pattern(60 << 10))
		for seq := uint64(1); seq <= 400; seq++ {
			p.Put(seq, body)
		}
		first := r.DemoConsumer("s", 1000)
		rig.Frame[*wire.Deliver](first)
		r.Until("the first has all", func() bool { return r.Replica("demo").Drained().Unsettled == 400 })
		r.Check(first.Stream.Close())
		r.Until("all are back", func() bool { return r.Replica("demo").Drained().Unsettled == 0 })
		second := r.DemoConsumer("t", 10)
		second.Get(0, 2, body)
		if last, _, _ := r.Replica("demo").Peek(399, 1); last[0].Attempt != 0 {
			t.Errorf("a message that was never written has used %d attempts", last[0].Attempt)
		}
	})
}

// The settle that empties a queue under deletion is answered before its stream is told that the queue is gone.
func TestDrainedAnswersSettles(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		for round := range 10 {
			if round > 0 {
				r.MakeQueue("demo", control.QueueSpec{})
			}
			r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
			c := r.DemoConsumer("s", 1)
			d := c.Get(0, 1, "x")
			r.Change(rig.Remove("demo", time.Hour))
			c.Settle(d, wire.Accept, wire.OK)
			c.End(wire.QueueDeleted)
			r.AwaitGone("demo")
		}
	})
}

// attacker is a client that expects nothing: every stream may end at any moment, but must end.
type attacker struct {
	*rig.Frames
	rnd  *rand.Rand
	conn *endpoint.Conn
}

// stream opens a stream, sends the frames and hands each answer to see until the stream ends or see says so.
func (a *attacker) stream(first []wire.Frame, see func(wire.Frame, io.Writer) bool) {
	stream, err := a.conn.OpenStreamSync(a.Ctx)
	if err != nil {
		return
	}
	defer stream.CancelRead(0)
	defer func() { _ = stream.Close() }()
	_ = stream.SetDeadline(time.Now().Add(inprocess.Timeout))
	var b []byte
	for _, f := range first {
		b = wire.Append(b, f)
	}
	if _, err := stream.Write(b); err != nil {
		return
	}
	r := wire.NewReader(stream)
	for {
		f, err := r.Next()
		if err != nil || !see(f, stream) {
			return
		}
	}
}

// A queue is deleted and recreated under producers, consumers, peeks, purges and retirements. Each incarnation is a
// separate queue, no message has two answers, and every stream ends.
func TestQueueRecreatedUnderLoad(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t, inprocess.AdminRole)
		seed := testseed.First(t)
		stop := make(chan struct{})
		var all sync.WaitGroup
		for k := range 6 {
			a := &attacker{Frames: r, rnd: rand.New(rand.NewPCG(seed, uint64(k))), conn: r.Conn()}
			all.Go(func() {
				for n := 0; ; n++ {
					select {
					case <-stop:
						return
					default:
					}
					switch a.rnd.IntN(6) {
					case 0, 1:
						var frames []wire.Frame
						id := ""
						if a.rnd.IntN(2) == 0 {
							id = fmt.Sprintf("p%d", a.rnd.IntN(3))
						}
						frames = append(frames, &wire.OpenProducer{Queue: "demo", Producer: id, Want: wire.Stored(wire.Flushed)})
						m := 1 + a.rnd.IntN(40)
						for seq := 1; seq <= m; seq++ {
							frames = append(frames, &wire.Publish{Seq: uint64(seq), Low: 1, Body: []byte(fmt.Sprint(k, n, seq))})
						}
						left := m
						a.stream(frames, func(f wire.Frame, _ io.Writer) bool {
							switch f := f.(type) {
							case *wire.EvidenceFrame:
								left -= int(f.Count)
							case *wire.Refused, *wire.Indeterminate:
								left--
							}
							if left < 0 {
								t.Errorf("more answers than messages")
							}
							return left > 0
						})
					case 2, 3:
						count := 0
						a.stream([]wire.Frame{&wire.OpenConsumer{
							Queue: "demo", Subscription: []string{"", "s"}[a.rnd.IntN(2)], Credit: 1 << 40,
						}}, func(f wire.Frame, w io.Writer) bool {
							d, ok := f.(*wire.Deliver)
							if !ok {
								return true
							}
							count++
							_, _ = w.Write(wire.Append(nil, &wire.Settle{
								Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Verb(1 + count%3),
							}))
							return count < 20
						})
					case 4:
						a.stream([]wire.Frame{&wire.OpenPeek{Queue: "demo", Count: 10}}, func(wire.Frame, io.Writer) bool { return true })
					case 5:
						f := []wire.Frame{
							&wire.Purge{Queue: "demo"}, &wire.Retire{Queue: "demo", Producer: "p1"},
							&wire.Unsubscribe{Queue: "demo", Subscription: "s"},
						}[a.rnd.IntN(3)]
						a.stream([]wire.Frame{f}, func(wire.Frame, io.Writer) bool { return true })
					}
				}
			})
		}
		for range 5 {
			r.Change(rig.Remove("demo", time.Duration(rand.IntN(3))*10*time.Millisecond))
			r.AwaitGone("demo")
			r.MakeQueue("demo", control.QueueSpec{})
			time.Sleep(time.Duration(rand.IntN(100)) * time.Millisecond)
		}
		close(stop)
		r.Change(rig.Remove("demo", 0))
		r.AwaitGone("demo")
		done := make(chan struct{})
		go func() { all.Wait(); close(done) }()
		select {
		case <-done:
		case <-r.Ctx.Done():
			t.Fatal("a stream does not end")
		}
	})
}
