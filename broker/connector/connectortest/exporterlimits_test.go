//go:build full

package connectortest_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"weida/broker/connector"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

func TestRemoteSinkConnectsAgainIfNothingIsConfirmed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		c := connector.New(r.through(m, memorySpec("sink", "duplicates")))
		m.onSend = holdAll
		r.publish("a")
		u := r.begin(c)
		time.Sleep(time.Minute - time.Second)
		if s := c.Status(); s.Phase == control.Degraded {
			t.Errorf("before the timeout, the status is %+v", s)
		}
		if s := u.untilWhy(control.Degraded, "RemoteUnreachable"); !strings.Contains(s.Message, "confirmed nothing") {
			t.Error(s.Message)
		}
		u.untilTrue("sent again", m.holds(2))
		r.has("a")
		m.release()
		u.untilMoved(1)
		u.stop()
		r.has()
	})
}

func TestRemoteSinkStopsAtABodyAboveItsLimit(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		c := connector.New(r.through(m, memorySpec("sink", "duplicates")))
		r.MakeQueue("q", control.QueueSpec{Compression: "s2"}) // the bodies then cost little time
		tooLarge := strings.Repeat("x", 128<<20+1)
		fits := tooLarge[1:]
		r.publish(fits)
		u := r.begin(c)
		u.untilMoved(1)
		r.publish(tooLarge, "next")
		s := u.untilWhy(control.Degraded, "MessageUnfit")
		if !strings.Contains(s.Message, "134217729 bytes, and a sink takes 134217728") {
			t.Error(s.Message)
		}
		u.stop()
		r.same(m.bodies(), []string{fits})
		r.has(tooLarge, "next")
	})
}

func TestRemoteForgetRemovesASinksSubscriptionAndKeepsItsMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		r.publish("a")
		m.onSend = holdAll
		o := r.through(m, memorySpec("sink", "duplicates"))
		u := r.run(o)
		u.untilTrue("sent", m.holds(1))
		u.end()
		m.held[0](errors.New("closed"))
		u.finished()
		subscriptions := func() int {
			live, _ := r.Nodes[0].Live(r.Nodes[0].Registry().Queues[0].Metadata.UID)
			return int(live.Subscriptions)
		}
		if n := subscriptions(); n != 1 {
			t.Fatalf("%d subscriptions", n)
		}
		for _, queue := range []string{"q", "q", "gone"} {
			o.Spec.Queue = queue
			r.Check(connector.New(o).Forget(r.Ctx))
		}
		u.untilTrue("unsubscribed", func() bool { return subscriptions() == 0 })
		r.same(r.drain("q", 1), []string{"a"})
	})
}
