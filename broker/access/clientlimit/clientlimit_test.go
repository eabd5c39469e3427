package clientlimit

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/control"
)

// rig is a table with one client, whose limits the test changes.
type rig struct {
	*Account
	t      *testing.T
	table  *Table
	limits control.ClientLimits
}

func run(t *testing.T, limits control.ClientLimits, test func(*rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, limits: limits}
		r.table = NewTable(func(string) (control.ClientLimits, bool) { return r.limits, true })
		r.Account = r.table.Of("shop")
		test(r)
	})
}

func (r *rig) set(limits control.ClientLimits) {
	r.limits = limits
	r.table.update()
}

func (r *rig) publish(c Cost) {
	if err := r.Publish(r.t.Context(), c); err != nil {
		r.t.Error(err)
	}
}

// takes fails the test unless f takes the time, or up to pauseMin more.
func (r *rig) takes(want time.Duration, f func()) {
	r.t.Helper()
	began := time.Now()
	f()
	if got := time.Since(began); got < want-time.Millisecond || got > want+pauseMin {
		r.t.Errorf("it took %v, want %v", got, want)
	}
}

func TestCounts(t *testing.T) {
	run(t, control.ClientLimits{}, func(r *rig) {
		for range 3 {
			if r.AddConnection() != nil || r.AddConsumer() != nil {
				t.Error("a client without limits was refused")
			}
		}
		r.set(control.ClientLimits{Connections: 2, Consumers: 4})
		r.RemoveConnection()
		if no := r.AddConnection(); no == nil || *no != (Refusal{"shop", "connections", 2}) {
			t.Errorf("a third connection got %v", no)
		}
		r.RemoveConnection()
		if r.AddConnection() != nil || r.AddConsumer() != nil || r.AddConsumer() == nil {
			t.Error("the limits do not admit exactly what fits")
		}
		if u := r.table.Uses()[0]; u.Connections != 2 || u.Consumers != 4 || u.RefusedConnections+u.RefusedConsumers != 2 {
			t.Errorf("%+v", u)
		}
	})
}

func TestPublishersShareTheRate(t *testing.T) {
	run(t, control.ClientLimits{MessagesPerSecond: 1000}, func(r *rig) {
		r.takes(10*time.Second, func() {
			var publishers sync.WaitGroup
			for range 11 {
				publishers.Go(func() {
					for range 1000 {
						r.publish(Message(7))
					}
				})
			}
			publishers.Wait()
		})
		u := r.table.Uses()[0]
		if u.Messages != 11_000 || u.Bytes != 77_000 || u.MessagesPerSecond != 1000 || u.SlowedSeconds < 9.9 {
			t.Errorf("%+v", u)
		}
	})
}

func TestLaterPublishesPayForALargeBodyAndForCopies(t *testing.T) {
	run(t, control.ClientLimits{BytesPerSecond: 100}, func(r *rig) {
		r.takes(0, func() { r.publish(Message(1000)) })
		r.takes(10*time.Second, func() { r.publish(Message(1000)) })
		time.AfterFunc(time.Second, func() { r.ChargeCopies(Message(100), 6) })
		r.takes(15*time.Second, func() { r.publish(Message(100)) })
	})
}

func TestAChangeReachesThoseThatWait(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"removed": func(r *rig) { r.set(control.ClientLimits{}) },
		"raised":  func(r *rig) { r.set(control.ClientLimits{BytesPerSecond: 1 << 40}) },
		"lifted":  func(r *rig) { r.table.LiftRates() },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, control.ClientLimits{BytesPerSecond: 1}, func(r *rig) {
				r.publish(Message(1000))
				time.AfterFunc(time.Second/2, func() { change(r) })
				r.takes(time.Second/2, func() { r.publish(Message(1)) })
			})
		})
	}
}

// A publish that gives up or is refused neither costs the client anything, nor lets another pass early.
func TestAbandonedWaitsChangeNothing(t *testing.T) {
	run(t, control.ClientLimits{MessagesPerSecond: 10}, func(r *rig) {
		r.publish(Message(0).Times(109))
		go func() {
			for range 5 {
				r.takes(0, func() {
					no, _ := errors.AsType[*Refusal](r.PublishWithin(r.t.Context(), Message(0).Times(1000), time.Second))
					if no == nil || no.Field != "messagesPerSecond" {
						t.Errorf("the refusal is %v", no)
					}
				})
				brief, cancel := context.WithTimeout(r.t.Context(), time.Second)
				if err := r.Publish(brief, Message(0).Times(1000)); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("the wait ended with %v", err)
				}
				cancel()
			}
		}()
		synctest.Wait()
		r.takes(10*time.Second, func() { r.publish(Message(0)) })
		r.takes(time.Second/10, func() { r.publish(Message(0)) })
	})
}

func TestNoLimitsCostNoAllocation(t *testing.T) {
	table := NewTable(func(string) (control.ClientLimits, bool) { return control.ClientLimits{}, true })
	allocations := testing.AllocsPerRun(10, func() {
		for _, a := range []*Account{table.Of("shop"), table.Of("")} {
			if a.AddConnection() != nil || !a.TryPublish(Message(1)) {
				t.Error("refused")
			}
			a.RemoveConnection()
		}
	})
	if allocations != 0 || len(table.Uses()) != 0 {
		t.Errorf("%v allocations, and the uses %+v", allocations, table.Uses())
	}
}

func TestDebtIsBoundedAndRepaidByHalfOfTheRate(t *testing.T) {
	run(t, control.ClientLimits{MessagesPerSecond: 10}, func(r *rig) {
		const debtMax = 100*debtOverhead - 1
		borrowAll := func() (n int) {
			for r.Borrow(Message(0), debtMax) {
				n++
			}
			return n
		}
		r.publish(Message(0).Times(10))
		if n := borrowAll(); n != 100 {
			t.Errorf("%d messages were borrowed", n)
		}
		r.takes(10*time.Second, func() {
			for range 50 {
				r.publish(Message(0))
			}
		})
		if n := borrowAll(); n < 50 || n > 52 {
			t.Errorf("%d messages were repaid", n)
		}
		r.set(control.ClientLimits{MessagesPerSecond: 20})
		if n := borrowAll(); n != 100 {
			t.Errorf("%d messages were borrowed at the new rate", n)
		}
	})
}
