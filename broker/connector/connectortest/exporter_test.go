//go:build full

package connectortest_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/wait"
)

func (u *run) untilMoved(n uint64) connector.Status {
	u.r.T.Helper()
	return u.until("moved", func(s connector.Status) bool { return s.Messages >= n })
}

func holdAll(driver.Sent) error { return errHold }

func (m *memory) holds(n int) func() bool {
	return func() bool { return m.is(func() bool { return len(m.held) >= n }) }
}

// release confirms the held messages, and all later ones.
func (m *memory) release() {
	var held []func(error)
	m.set(func() { held, m.held, m.onSend = m.held, nil, nil })
	for _, done := range held {
		done(nil)
	}
}

func TestRemoteSinkKeepsOrderHeadersAndLargeBodies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		want := append(numbered(1, 1500), "", strings.Repeat("x", wire.InlineMax+1), strings.Repeat("y", 1<<20))
		r.publish(want...)
		headers := wire.Headers{{Key: "a", Value: "b"}}
		if _, err := r.Client().PublishMessage(r.Ctx, "q", client.Message{Bytes: []byte("h"), Headers: headers}); err != nil {
			t.Fatal(err)
		}
		u := r.run(r.through(m, memorySpec("sink", "duplicates")))
		s := u.untilMoved(uint64(len(want) + 1))
		u.stop()
		r.same(m.bodies(), append(want, "h"))
		r.has()
		if got := m.sent[len(want)].Headers; !slices.Equal(got, headers) || s.Evidence != "stored:flushed" {
			t.Errorf("%q, %+v", got, s)
		}
	})
}

func TestRemoteSinkAcceptsOnlyWhatIsConfirmed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		r.publish("same", "same", "same", "same", "same")
		m.onSend = holdAll
		u := r.run(r.through(m, memorySpec("sink", "duplicates", "window", "3")))
		u.untilTrue("sent", m.holds(3))
		if r.has("same", "same", "same", "same", "same"); len(m.bodies()) != 3 {
			t.Fatalf("%d messages in a window of 3", len(m.bodies()))
		}
		var held []func(error)
		m.set(func() { held, m.held, m.onSend = m.held, nil, nil })
		held[1](nil)
		u.untilMoved(3)
		r.has("same", "same")
		held[0](errors.New("broken"))
		held[2](errors.New("broken"))
		u.untilMoved(5)
		u.stop()
		r.has()
		ids := make(map[string]int)
		for _, s := range m.sent {
			ids[s.ID]++
		}
		if len(ids) != 5 || ids[m.sent[0].ID] != 2 || ids[m.sent[1].ID] != 1 || ids[m.sent[2].ID] != 2 {
			t.Errorf("%v", ids)
		}
	})
}

func TestRemoteSinkBoundsTheBytesInFlight(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		r.publish(strings.Repeat("x", 16<<20), "next")
		m.onSend = holdAll
		u := r.run(r.through(m, memorySpec("sink", "duplicates")))
		u.untilTrue("sent", m.holds(1))
		if wait.Sleep(r.Ctx, 50*time.Millisecond); m.holds(2)() {
			t.Error("a message was sent beyond 16 MiB")
		}
		m.release()
		u.untilMoved(2)
		u.stop()
	})
}

func TestRemoteSinkStopsAtAnUnfitMessageOrRejectsIt(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		r.MakeQueue("dead", control.QueueSpec{})
		r.change(control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 2}})
		m.onSend = func(s driver.Sent) error {
			if string(s.Body) == "bad" {
				return &driver.UnfitError{Err: errors.New("too bad")}
			}
			return nil
		}
		r.publish("a")
		u := r.run(r.through(m, memorySpec("sink", "duplicates")))
		u.untilMoved(1)
		r.publish("bad", "b")
		first := u.untilWhy(control.Degraded, "MessageUnfit")
		u.untilRetried(4)
		if s := u.untilWhy(control.Degraded, "MessageUnfit"); s.Message != first.Message {
			t.Errorf("%q, after %q", s.Message, first.Message)
		}
		u.stop()
		r.has("bad", "b")

		u = r.run(r.through(m, memorySpec("sink", "duplicates,unfit")))
		u.until("dropped", func(s connector.Status) bool { return s.Rejected == 1 && s.Messages == 1 })
		u.stop()
		r.has()

		r.change(control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "dead"}})
		o := r.through(m, memorySpec("sink", "duplicates"))
		o.Queue = func() connector.QueueInfo { return connector.QueueInfo{DeadLetters: true} }
		r.publish("bad", "c")
		u = r.run(o)
		u.untilMoved(1)
		r.same(r.drain("dead", 1), []string{"bad"})
		u.stop()
		r.same(m.bodies(), []string{"a", "b", "c"})
	})
}

func TestRemoteSinkSaysThatLaterMessagesMayHavePassedAnUnfitOne(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		unfit := &driver.UnfitError{Err: errors.New("too bad")}
		m.onSend = func(driver.Sent) error { return errHold }
		r.publish("bad", "b")
		u := r.run(r.through(m, memorySpec("sink", "duplicates")))
		u.untilTrue("both are in flight", func() bool { return m.is(func() bool { return len(m.held) == 2 }) })
		m.set(func() { m.onSend = func(driver.Sent) error { return unfit } })
		m.held[0](unfit)
		m.held[1](nil)
		if s := u.untilWhy(control.Degraded, "MessageUnfit"); !strings.Contains(s.Message, "later messages") {
			t.Errorf("%d messages have passed, and the status says %q", s.Messages, s.Message)
		}
		u.stop()
		r.has("bad")
	})
}

func TestRemoteSinkSendsOnceDespiteAnAckTimeout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		r.change(control.QueueSpec{Delivery: control.DeliveryPolicy{AckTimeout: control.Duration(time.Second)}})
		r.publish("a", "b")
		m.onSend = holdAll
		u := r.run(r.through(m, memorySpec("sink", "duplicates")))
		u.untilTrue("sent", m.holds(2))
		wait.Sleep(r.Ctx, 1500*time.Millisecond)
		m.release()
		u.untilMoved(2)
		u.stop()
		r.same(sorted(m.bodies()), []string{"a", "b"})
		r.has()
	})
}

func TestRemoteSinkStopsWhileItsSpecIsOverstated(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		strong := m.found
		weak := driver.Guarantee{Evidence: wire.Replicated(2, wire.Written), Losses: []string{driver.LossUncleanElection}}
		m.found = weak
		r.publish("a")
		u := r.run(r.through(m, memorySpec("sink", "duplicates")))
		s := u.untilWhy(control.Degraded, "EvidenceOverstated")
		if !strings.Contains(s.Message, `write evidence: "replicated:2" and loss: "duplicates,power-cut,unclean-election"`) ||
			s.Evidence != "replicated:2" || s.Losses != "duplicates,power-cut,unclean-election" || len(m.bodies()) > 0 {
			t.Errorf("%+v", s)
		}
		m.set(func() { m.found = strong })
		u.untilMoved(1)
		m.set(func() { m.found = weak }) // only a probe can notice this
		u.untilWhy(control.Degraded, "EvidenceOverstated")
		r.publish("b")
		u.untilRetried(2)
		u.stop()
		r.has("b")
	})
}
