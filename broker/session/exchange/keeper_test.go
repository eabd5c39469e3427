package exchange

import (
	"context"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// absentRouter returns a router that reaches no queue, and a message for a queue whose node is down.
func absentRouter(t *testing.T, note func() bool) (*Router, *Message) {
	state := control.NewState()
	create := control.Mutation{
		Verb: control.Create, Kind: control.KindQueue, Name: "q", At: 1, Queue: new(control.QueueSpec),
	}
	if res := state.Apply(1, control.Command{Mutation: &create}); res.Err != nil {
		t.Fatal(res.Err)
	}
	r := NewRouter(Options{
		Read: func(f func(*control.State)) { f(state) },
		Down: func(string) bool { return true },
		Note: func(context.Context, control.CopyNote) bool { return note() },
		Dial: func(context.Context) (*client.Client, error) {
			return nil, &wire.Error{Code: wire.NoQuorum}
		},
		AwaitQueue:   func(context.Context, uint64) error { return nil },
		OwnUIDs:      func() uint64 { return math.MaxUint64 },
		KeptMax:      KeptMax,
		ReportMissed: func(context.Context, uint64) bool { return false },
	})
	t.Cleanup(r.Close)
	q := &destination{name: "q", uid: 1, exclusiveTo: "absent"}
	return r, &Message{router: r, began: time.Now(), queues: []*destination{q}}
}

func sendAndWait(m *Message) []wire.Copy {
	answer := make(chan []wire.Copy, 1)
	m.Send(nil, func(copies []wire.Copy) { answer <- copies })
	return <-answer
}

func TestCopyIsConfirmedOnlyAfterItsNote(t *testing.T) {
	for want, answer := range map[wire.Want]wire.Type{
		{}: wire.TypeEvidence, wire.Stored(wire.Written): wire.TypeIndeterminate,
	} {
		synctest.Test(t, func(t *testing.T) {
			var notes atomic.Int32
			r, m := absentRouter(t, func() bool { return notes.Add(1) >= 10 })
			m.message.Want = want
			copies := sendAndWait(m)
			if len(copies) != 1 || copies[0].Answer != answer || copies[0].Evidence.Replicas > 0 || notes.Load() != 10 {
				t.Errorf("after %d attempts at the note, the results are %v", notes.Load(), copies)
			}
			began := time.Now()
			sendAndWait(&Message{router: r, queues: m.queues})
			if time.Since(began) > 0 || notes.Load() != 10 {
				t.Errorf("the next copy has waited for %v", time.Since(began))
			}
		})
	}
}

func TestCopyWithoutANoteIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, m := absentRouter(t, func() bool { return false })
		if copies := sendAndWait(m); len(copies) != 1 || copies[0].Answer != wire.TypeRefused {
			t.Errorf("the results are %v", copies)
		}
	})
}

// A body stays in memory until the last of its queues is given up.
func TestSharedBodyCountsUntilItsLastCopyEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const body, perCopy = 40 << 20, wire.InlineMax + keptOverhead
		r, _ := absentRouter(t, func() bool { return true })
		k := &r.keeper
		k.running = true // the test takes the steps of run
		keep := func(uids ...uint64) *Message {
			m := &Message{router: r, message: client.Message{Bytes: make([]byte, body)}, results: make([]wire.Copy, len(uids))}
			for i, uid := range uids {
				m.queues = append(m.queues, &destination{uid: uid, exclusiveTo: "absent"})
				k.absenceLocked(uid).noted = true
				k.add(messageCopy{m, i})
			}
			return m
		}
		want := func(copies int) {
			t.Helper()
			if bytes := min(copies, 1)*(body-wire.InlineMax) + copies*perCopy; k.bytes != bytes {
				t.Fatalf("%d copies count %d bytes, want %d", copies, k.bytes, bytes)
			}
		}
		m := keep(1, 2, 3)
		want(3)
		k.settle(messageCopy{m, 0}, &client.Result{Outcome: client.OK})
		want(2)
		k.skip(2)
		want(1)
		k.settle(messageCopy{m, 1}, &client.Result{Outcome: client.Refused})
		k.settle(messageCopy{m, 2}, &client.Result{Outcome: client.OK})
		want(0)
		keep(4, 5, 6)
		keep(7)
		if k.bytes > KeptMax {
			t.Errorf("the node keeps %d bytes", k.bytes)
		}
	})
}
