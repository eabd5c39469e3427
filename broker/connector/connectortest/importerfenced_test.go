//go:build full

package connectortest_test

import (
	"slices"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// takeLocked adds the messages "taken" and "later". Another instance takes the first from under a connection.
func (m *memory) takeLocked(connection int) {
	first := uint64(len(m.log) + 1)
	m.missed = map[int]uint64{connection: first}
	for i, body := range []string{"taken", "later"} {
		m.putLocked(driver.Received{Message: driver.Message{Body: []byte(body)}, Partition: "p", Position: first + uint64(i)})
	}
}

// holdPauses keeps a connector in its first pause until the returned channel is closed.
func (r *rig) holdPauses(o *connector.Options) chan<- struct{} {
	resume := make(chan struct{})
	o.Jitter = func() float64 {
		select {
		case <-resume:
		case <-r.Ctx.Done():
		}
		return 0
	}
	return resume
}

func (u *run) untilStored(body string) {
	u.r.T.Helper()
	u.untilTrue("stored", func() bool { _, got := u.r.peek(); return slices.Contains(got, body) })
}

// Another instance takes the producer id and a message. The source learns that from the queue only in the first case.
func TestRemoteSourceConnectsAgainAfterAnotherNodeRanIt(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*run, *memory){
		"fenced": func(u *run, m *memory) {
			m.add("p", 2, "b")
			u.untilTrue("settled", m.allSettled)
		},
		"stream lost": func(u *run, m *memory) {
			u.r.Stop(0)
			m.add("p", 2, "b")
			u.r.Start(0)
		},
		"queue full": func(u *run, m *memory) {
			u.r.change(control.QueueSpec{Limits: control.QueueLimits{Messages: 1}})
			m.add("p", 2, "b")
			u.until("refused", func(s connector.Status) bool { return s.Reason == "QueueFull" || s.Messages > 1 })
			u.r.change(control.QueueSpec{})
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r, m := newRig(t), newMemory()
			m.add("p", 1, "a")
			o := r.through(m, memorySpec("source", "none"))
			o.Probe = time.Hour // the source should not find out while it is idle
			resume := r.holdPauses(&o)
			u := r.run(o)
			u.untilTrue("settled", m.allSettled)
			list, _ := r.peek()
			meanwhile(u, m)
			var reader int
			m.set(func() { reader = m.reader })
			other := r.Producer(r.Client(), "q", client.ProducerOptions{Want: wire.Stored(wire.Flushed), ID: list[0].Producer})
			defer other.Close(r.Ctx)
			m.set(func() { m.takeLocked(reader) })
			close(resume)
			u.untilStored("later")
			u.stop()
			r.has("a", "b", "taken", "later")
		})
	}
}

// The first instance asks for its progress before the second starts, but positions the shared reader after it.
func TestRemoteSourceFencesAnotherInstanceBeforeItReceives(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		stalled, goOn := make(chan struct{}), make(chan struct{})
		m.stream = "p"
		m.onPositioned = func(connection int) {
			if connection == 1 {
				close(stalled)
				<-goOn
			}
		}
		m.onFirstRead = func(connection int) {
			if connection == 1 {
				m.takeLocked(2)
			}
		}
		m.add("p", 1, "a")
		o := r.through(m, memorySpec("source", "none"))
		slow := o
		resume := r.holdPauses(&slow)
		first := r.run(slow)
		<-stalled
		second := r.run(o)
		second.untilTrue("settled", m.allSettled)
		close(goOn)
		second.untilStored("later")
		close(resume)
		first.stop()
		second.stop()
		r.has("a", "taken", "later")
	})
}
