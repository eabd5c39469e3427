//go:build full

package connectortest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func loseAcks(int) error { return errors.New("the acknowledgement was lost") }

func TestRemoteSourceKeepsOrderHeadersAndLargeBodies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		headers := wire.Headers{{Key: "content-type", Value: "a/b"}, {Key: driver.HeaderKey, Value: "\x00\xff"}}
		var want []string
		for _, size := range []int{0, 1, wire.InlineMax, wire.InlineMax + 1, 2, 1 << 20, 3} {
			want = append(want, strings.Repeat("x", size))
			m.put(driver.Received{Message: driver.Message{Body: []byte(want[len(want)-1]), Headers: headers}})
		}
		u := r.run(r.through(m, memorySpec("source", "duplicates", "window", "3")))
		s := u.untilTrue("settled", m.allSettled)
		u.stop()
		list, got := r.peek()
		r.same(got, want)
		for _, d := range list {
			if !slices.Equal(d.Headers, headers) {
				t.Errorf("headers %q", d.Headers)
			}
		}
		if s.Messages != 7 || s.Bytes != uint64(len(strings.Join(want, ""))) || s.Basis != "It is a test." {
			t.Errorf("%+v", s)
		}
		if m.options.Name != "weida-c1-connector-7" || m.options.Window != 3 || m.options.Credentials.TLS == nil {
			t.Errorf("%+v", m.options)
		}
	})
}

func TestRemoteSourceStoresEachPositionOnceAcrossRestarts(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m, random := newRig(t), newMemory(), rand.New(rand.NewPCG(1, 2))
		want, positions := make(map[string][]string), make(map[string]uint64)
		for range 2400 {
			p := []string{"dense", "dense", "gaps", strings.Repeat("long ", 30)}[random.IntN(4)]
			if positions[p]++; p == "gaps" {
				positions[p] += []uint64{0, 1, 1022, 1023, 1 << 40, 7}[min(random.IntN(200), 5)]
			}
			want[p] = append(want[p], fmt.Sprint(p, "/", positions[p]))
			m.add(p, positions[p], fmt.Sprint(p, "/", positions[p]))
		}
		m.onAck = func(n int) error {
			if random.IntN(12) == 0 {
				return loseAcks(n)
			}
			return nil
		}
		o := r.through(m, memorySpec("source", "none"))
		for i := 0; !m.allSettled(); i++ {
			u := r.run(o)
			u.until("moving", func(s connector.Status) bool { return s.Messages > 150 || m.allSettled() })
			if i == 1 {
				r.Restart(0)
			}
			u.stop()
		}
		m.set(func() { clear(m.settled); m.onAck = nil }) // repeats from far below what the queue remembers
		u := r.run(o)
		if s := u.untilTrue("settled", m.allSettled); s.Messages != 0 || s.Duplicates != 2400 {
			t.Errorf("%+v", s)
		}
		u.stop()
		_, all := r.peek()
		for p := range want {
			r.same(slices.DeleteFunc(slices.Clone(all), func(b string) bool { return !strings.HasPrefix(b, p) }), want[p])
		}
	})
}

func TestRemoteSourceDropsARepeatWithinAConnection(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		m.fill("p", 1, 5)
		m.fill("p", 3, 5)
		u := r.run(r.through(m, memorySpec("source", "none")))
		if s := u.untilTrue("settled", m.allSettled); s.Messages != 7 || s.Duplicates != 3 {
			t.Errorf("%+v", s)
		}
		u.stop()
		r.has(numbered(1, 7)...)
	})
}

// The queue refuses the second message for its size, and has space for the ones after it.
func TestRemoteSourceNeverSkipsARefusedMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		spec := memorySpec("source", "none")
		spec.Queue = r.limited(control.QueueSpec{Limits: control.QueueLimits{Bytes: 60_000}})
		want := []string{strings.Repeat("a", 40_000), strings.Repeat("b", 40_000)}
		m.add("p", 1, want[0])
		m.add("p", 2, want[1])
		want = append(want, m.fill("p", 3, 20)...)
		want = append(want, m.fill("p", 5000, 5)...)
		for range 2 {
			u := r.run(r.through(m, spec))
			u.untilWhy(control.Degraded, "QueueFull")
			u.stop()
		}
		if slices.Contains(m.settled[1:], true) {
			t.Fatal("a message after the refused one was acknowledged")
		}
		got := r.drain(r.queue, 1)
		u := r.run(r.through(m, spec))
		u.untilTrue("settled", m.allSettled)
		u.stop()
		_, rest := r.peek()
		r.same(sorted(append(got, rest...)), sorted(want))
	})
}

func TestRemoteSourceKeepsItsConnectionWhileTheQueueIsFullOrAway(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		spec := memorySpec("source", "duplicates")
		spec.Queue = r.limited(control.QueueSpec{Limits: control.QueueLimits{Messages: 10}})
		want := m.fill("", 1, 30)
		u := r.run(r.through(m, spec))
		first := u.untilWhy(control.Degraded, "QueueFull")
		if s := u.untilRetried(3); s.Phase != control.Degraded || s.Message != first.Message || s.Messages != 10 {
			t.Errorf("%+v, after %+v", s, first)
		}
		r.same(sorted(r.drain(r.queue, 30)), sorted(want))
		u.untilTrue("settled", m.allSettled)
		u.untilWhy(control.Ready, "")
		r.Stop(0)
		want = m.fill("", 31, 5)
		r.Start(0)
		u.untilTrue("settled", m.allSettled)
		u.stop()
		r.has(want...)
		if m.opens != 1 {
			t.Errorf("%d connections", m.opens)
		}
	})
}

// An older copy of the node's directory stands for a power cut that takes confirmed messages.
func TestRemoteSourceReadsAgainWhatAPowerCutTook(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		m.stream = "p"
		spec := memorySpec("source", "power-cut")
		spec.Evidence, spec.Queue = "stored:written", r.limited(control.QueueSpec{Durability: control.Written})
		want := m.fill("p", 1, 10)
		u := r.run(r.through(m, spec))
		u.untilTrue("settled", m.allSettled)
		r.Stop(0)
		older := t.TempDir()
		r.Check(os.CopyFS(older, os.DirFS(r.Configs[0].Dir)))
		r.Start(0)
		want = append(want, m.fill("p", 11, 10)...)
		u.untilTrue("settled", m.allSettled)
		r.Stop(0)
		r.Configs[0].Dir = older
		r.Start(0)
		u.untilTrue("read again", func() bool { _, got := r.peek(); return len(got) >= 20 })
		want = append(want, m.fill("p", 21, 5)...)
		u.untilTrue("settled", m.allSettled)
		u.stop()
		r.has(want...)
	})
}

func TestRemoteSourceStopsAtAnUnfitMessageOrRejectsIt(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for _, partition := range []string{"", "p"} {
			r, m := newRig(t), newMemory()
			spec := memorySpec("source", "duplicates")
			spec.Queue = r.limited(control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 100}})
			m.add(partition, 1, strings.Repeat("x", 100))
			m.add(partition, 2, strings.Repeat("x", 101))
			m.put(driver.Received{Partition: partition, Position: 3, Unfit: errors.New("odd")})
			unfit := driver.Message{Headers: wire.Headers{{Key: "a b"}}}
			m.put(driver.Received{Partition: partition, Position: 4, Message: unfit})
			inMicroseconds := driver.Message{Headers: wire.Headers{{Key: "x-opt-delivery-time", Value: "1800000000000000"}}}
			m.put(driver.Received{Partition: partition, Position: 5, Message: inMicroseconds})
			m.add(partition, 6, "last")
			u := r.run(r.through(m, spec))
			if s := u.untilWhy(control.Degraded, "MessageUnfit"); !strings.Contains(s.Message, "101 bytes") {
				t.Error(s.Message)
			}
			u.untilRetried(3)
			u.untilTrue("the first is settled", func() bool { return m.is(func() bool { return m.settled[0] }) })
			u.stop()
			r.has(strings.Repeat("x", 100))
			if !slices.Equal(m.settled, []bool{true, false, false, false, false, false}) || (partition == "" && m.opens != 1) {
				t.Errorf("settled %v in %d connections", m.settled, m.opens)
			}
			spec.Loss = "duplicates,unfit"
			var reports []string
			o := r.through(m, spec)
			o.Rejected = func(where, why string) { reports = append(reports, where+": "+why) }
			u = r.run(o)
			u.untilTrue("settled", m.allSettled)
			u.stop()
			r.has(strings.Repeat("x", 100), "last")
			want := map[string]string{"": "the next message: odd", "p": `position 3 of "p": odd`}[partition]
			if len(reports) != 4 || reports[1] != want {
				t.Errorf("the rejections were reported as %q", reports)
			}
			if len(m.rejected) != 4 || m.rejected[1] != "3: odd" || u.Status().Rejected != 4 {
				t.Errorf("%q, %+v", m.rejected, u.Status())
			}
		}
	})
}

func TestRemoteSourceStopsAtAReplacedMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		m.add("p", 1, "first")
		u := r.run(r.through(m, memorySpec("source", "none")))
		u.untilTrue("settled", m.allSettled)
		u.stop()
		m.add("p", 1, "another")
		u = r.run(r.through(m, memorySpec("source", "none")))
		u.untilWhy(control.Degraded, "PositionLost")
		u.stop()
		if r.has("first"); m.settled[1] {
			t.Error("the other message was acknowledged")
		}
	})
}

func TestRemoteSourceWithoutPositionsMustNameDuplicates(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		m.add("", 0, "a")
		u := r.run(r.through(m, memorySpec("source", "none")))
		if s := u.untilWhy(control.Degraded, "EvidenceOverstated"); !strings.Contains(s.Message, `loss: "duplicates"`) {
			t.Error(s.Message)
		}
		u.stop()
		r.has()
	})
}

func TestRemoteForgetRetiresTheProducersOfAnEarlierProcess(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		m.add("p", 1, "a")
		o := r.through(m, memorySpec("source", "none"))
		u := r.run(o)
		u.untilTrue("settled", m.allSettled)
		u.stop()
		list, _ := r.peek()
		other := strings.Replace(list[0].Producer, "connector-7", "connector-77", 1)
		ids, cl := []string{"connector-7", list[0].Producer, other}, r.Client()
		p, err := cl.Producer(r.Ctx, "q", client.ProducerOptions{Want: wire.Stored(wire.Written), ID: other})
		if err == nil {
			err = p.Close(r.Ctx)
		}
		r.Check(err)
		o.Producers = func(context.Context) ([]string, error) { return ids, nil }
		r.Check(connector.New(o).Forget(r.Ctx))
		for _, q := range r.Nodes[0].Registry().Queues {
			u.untilTrue("only the other producer is left", func() bool {
				live, _ := r.Nodes[0].Live(q.Metadata.UID)
				return live.Producers == 1
			})
		}
	})
}
